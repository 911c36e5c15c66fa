//! A seeded model test of the links. One client sends, commits, receives, settles and detaches at random, and the model
//! predicts each delivery. The fake broker has no groups, so the simulation tests the queues.

use std::{collections::BTreeMap, sync::Arc, task::Context, time::Duration};

use bytes::Bytes;
use futures_util::task::noop_waker_ref;
use tidemark_devices::{DeviceService, DevicesConfig, TopicTemplate};
use tidemark_server_gateway::fake::FakeBroker;
use tidemark_system::Random;
use tokio::time::{Instant, sleep};

use super::{AmqpConfig, Client, Login, Receiver, Services, Transaction, Unsettled, Wish};
use crate::{
    fault::{INVALID, Outcome},
    message::{Draft, Message},
    router::{OwnNode, Router},
    value::Field,
};

const TOPICS: [&str; 2] = ["news.a", "news.b"];
/// The temporary queue and the temporary topic follow these in [`Trial::addresses`].
const TEMPORARY_QUEUE: usize = 2;
const LARGE_BYTES: usize = 100_000;
const ATTEMPTS: u32 = 10;

pub(super) async fn services(broker: &Arc<FakeBroker>) -> Arc<Services> {
    let (topics, long) = (TopicTemplate::parse("hono.{kind}.{tenant}").unwrap(), Duration::from_secs(600));
    let devices = DevicesConfig { topics, payload_bytes_max: 1, body_bytes_max: 1, ack_timeout: long };
    let config =
        AmqpConfig { rules: Default::default(), connections_max: 1, message_bytes_max: 1 << 20, silence_max: long };
    let (devices, router) =
        (DeviceService::new(broker.clone(), devices), Router::new(broker.clone(), Default::default()));
    Services::new(broker.cluster().await, devices, router, config, Default::default())
}

/// A message. Its number is its place in the order of sending.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Expected {
    number: u64,
    /// The place of its destination in [`Trial::addresses`].
    to: usize,
    is_large: bool,
    failures: u32,
}

type Waiting = BTreeMap<u64, Expected>;

impl Expected {
    fn is_even(&self) -> bool {
        self.number.is_multiple_of(2)
    }

    fn body(&self) -> Vec<u8> {
        self.number.to_le_bytes().repeat(if self.is_large { LARGE_BYTES / 8 } else { 1 })
    }

    fn encode(&self) -> Bytes {
        let body = self.body();
        let mut draft = Draft { body: Field::Binary(&body), ..Draft::default() };
        draft.application.insert("even", Field::Bool(self.is_even()));
        draft.encode().into()
    }
}

struct Link {
    receiver: Receiver,
    from: Vec<usize>,
    selects_even: bool,
    /// The receivers of the temporary queue use [`Trial::shared`] instead.
    waiting: Waiting,
    unsettled: Vec<(Expected, Unsettled)>,
}

impl Link {
    fn wants(&self, message: &Expected) -> bool {
        self.from.contains(&message.to) && (!self.selects_even || message.is_even())
    }
}

struct Trial {
    random: Random,
    client: Arc<Client>,
    addresses: Vec<String>,
    _nodes: [OwnNode; 2],
    links: Vec<Link>,
    logged: Waiting,
    shared: Waiting,
    sent: u64,
}

/// Lets all other tasks finish their work.
async fn rest() {
    sleep(Duration::from_millis(50)).await;
}

impl Trial {
    async fn new(seed: u64) -> Self {
        let broker = FakeBroker::new();
        TOPICS.iter().for_each(|topic| broker.create(topic));
        let services = services(&broker).await;
        let login =
            Login { actor: FakeBroker::user("app"), expires_ms: None, ended: None, is_checked: false, device: None };
        let client = Client::new(&services, login, "app").unwrap();
        let nodes = [false, true].map(|is_topic| services.router.create_node(client.flags.clone(), is_topic));
        let addresses = TOPICS.into_iter().chain(nodes.iter().map(|node| &*node.address)).map(str::to_owned).collect();
        let (links, logged, shared) = Default::default();
        Self { random: Random::seeded(seed), client, addresses, _nodes: nodes, links, logged, shared, sent: 0 }
    }

    fn pick(&self, among: usize) -> usize {
        self.random.below(among as u64) as usize
    }

    fn waiting(&mut self, link: usize) -> &mut Waiting {
        let link = &mut self.links[link];
        if link.from == [TEMPORARY_QUEUE] { &mut self.shared } else { &mut link.waiting }
    }

    /// Whether no sender to this destination would have to wait.
    fn has_room(&self, to: usize) -> bool {
        let mut all = self.links.iter().map(|link| &link.waiting).chain([&self.shared]);
        to < TEMPORARY_QUEUE
            || all.all(|waiting| waiting.values().filter(|one| one.to == to && one.is_large).count() < 15)
    }

    fn draw(&mut self, to: usize) -> Expected {
        self.sent += 1;
        Expected { number: self.sent, to, is_large: self.random.one_in(2), failures: 0 }
    }

    fn arrive(&mut self, message: Expected) {
        let mut places = vec![if message.to == TEMPORARY_QUEUE { &mut self.shared } else { &mut self.logged }];
        if message.to != TEMPORARY_QUEUE {
            places.extend(self.links.iter_mut().filter(|link| link.wants(&message)).map(|link| &mut link.waiting));
        }
        places.into_iter().for_each(|waiting| _ = waiting.insert(message.number, message));
    }

    async fn send(&mut self, to: usize) {
        let message = self.draw(to);
        let target = self.client.target(&self.addresses[to], Some(true), None).await.unwrap();
        let sent = self.client.send(Some(&target), &message.encode(), false).await;
        assert!(sent.outcome.await == Outcome::Accepted);
        self.arrive(message);
    }

    /// Sends up to 5 MB of replies and one record, and consumes a message.
    async fn transact(&mut self, to: usize) {
        let mut transaction = Transaction::new(self.client.clone());
        let count = if to < TEMPORARY_QUEUE { 1 } else { 1 + self.pick(50) };
        let messages = Vec::from_iter((0..count).map(|_| self.draw(to)));
        let target = self.client.target(&self.addresses[to], Some(true), None).await.unwrap();
        for bytes in messages.iter().map(Expected::encode) {
            transaction.send(self.client.prepare(Some(&target), &bytes).await, bytes.len()).unwrap();
        }
        let link = self.pick(self.links.len());
        let consumed = self.links.get_mut(link).and_then(|link| link.unsettled.pop()).map(|(message, unsettled)| {
            transaction.consume(unsettled, Outcome::Accepted);
            message
        });
        match self.pick(4) {
            0 => transaction.roll_back().await.unwrap(),
            1 => {
                transaction.fail(INVALID.because("a message was refused"));
                transaction.commit().await.unwrap_err();
            }
            _ => {
                transaction.commit().await.unwrap();
                return messages.into_iter().for_each(|message| self.arrive(message));
            }
        }
        consumed.into_iter().for_each(|message| self.conclude(link, message, &Outcome::Failed));
    }

    async fn attach(&mut self) {
        let (to, selects_even) = (self.pick(self.addresses.len()), self.random.one_in(3));
        let (address, from, replays) = match self.pick(3) {
            0 if to < TEMPORARY_QUEUE => ("news.*".to_owned(), vec![0, 1], false),
            1 if to < TEMPORARY_QUEUE => (format!("{}?from=earliest", TOPICS[to]), vec![to], true),
            _ => (self.addresses[to].clone(), vec![to], false),
        };
        let selector = if selects_even { "even" } else { "" }.to_owned();
        let wish = Wish { address, selector, is_topic: Some(to != TEMPORARY_QUEUE), ..Wish::default() };
        let receiver = Receiver::open(self.client.clone(), wish).await.unwrap();
        let mut link = Link { receiver, from, selects_even, waiting: Waiting::new(), unsettled: Vec::new() };
        link.waiting = self.logged.clone().into_iter().filter(|(_, one)| replays && link.wants(one)).collect();
        self.links.push(link);
    }

    /// Gives credit. The link must use it up, or deliver all that waits, in the order of each destination.
    async fn receive(&mut self, link: usize, credit: u32) {
        self.links[link].receiver.set_credit(credit);
        for left in (0..credit).rev() {
            let mut found = None;
            for _ in 0..3 {
                let receiver = &mut self.links[link].receiver;
                receiver.tick(&Context::from_waker(noop_waker_ref()), Instant::now()).unwrap();
                found = receiver.next(Instant::now()).unwrap();
                if found.is_some() {
                    break;
                }
                rest().await;
            }
            let wanted =
                Vec::from_iter(self.waiting(link).clone().into_values().filter(|one| self.links[link].wants(one)));
            let Some(mut unsettled) = found else {
                assert_eq!(wanted, [], "the link has credit, and delivers nothing");
                break;
            };
            let bytes = unsettled.take_bytes();
            let message = Message::parse(&bytes).unwrap();
            let number = u64::from_le_bytes(message.payload()[..8].try_into().unwrap());
            let expected = self.waiting(link).remove(&number).expect("the message does not wait for this link");
            assert_eq!(wanted.iter().find(|one| one.to == expected.to), Some(&expected), "it has overtaken another");
            assert!(*message.payload() == *expected.body(), "{expected:?} has another body");
            assert_eq!((message.failures(), self.links[link].receiver.credit()), (expected.failures, left));
            self.links[link].unsettled.push((expected, unsettled));
        }
        self.links[link].receiver.set_credit(0);
        assert!(self.links[link].receiver.next(Instant::now()).unwrap().is_none(), "a message has come without credit");
    }

    fn conclude(&mut self, link: usize, mut message: Expected, outcome: &Outcome) {
        message.failures += u32::from(*outcome == Outcome::Failed);
        if matches!(outcome, Outcome::Released | Outcome::Failed) && message.failures < ATTEMPTS {
            self.waiting(link).insert(message.number, message);
        }
    }

    fn settle(&mut self, link: usize) {
        let outcomes =
            [Outcome::Accepted, Outcome::Released, Outcome::Failed, Outcome::Rejected(INVALID.because("no"))];
        let (outcome, kept) = (&outcomes[self.pick(outcomes.len())], self.pick(self.links[link].unsettled.len()));
        for (message, unsettled) in self.links[link].unsettled.split_off(kept) {
            unsettled.settle(&self.client, outcome.clone());
            self.conclude(link, message, outcome);
        }
    }

    async fn detach(&mut self, link: usize, is_lost: bool) {
        let (messages, unsettled): (Vec<_>, Vec<_>) = self.links[link].unsettled.drain(..).unzip();
        let outcome = if is_lost { Outcome::Failed } else { Outcome::Released };
        messages.into_iter().for_each(|message| self.conclude(link, message, &outcome));
        self.links.remove(link).receiver.close(unsettled, is_lost, false).await.unwrap();
    }

    async fn step(&mut self) {
        let (to, link) = (self.pick(self.addresses.len()), self.pick(self.links.len()));
        match self.pick(20) {
            0..=5 if self.has_room(to) => self.send(to).await,
            6..=7 if self.has_room(to) => self.transact(to).await,
            8..=9 if self.links.len() < 6 => self.attach().await,
            _ if self.links.is_empty() => {}
            10 => self.detach(link, self.random.one_in(2)).await,
            11..=14 => self.settle(link),
            _ => self.receive(link, self.random.between(1, 30) as u32).await,
        }
        rest().await;
    }
}

#[tokio::test(start_paused = true)]
async fn links_deliver_what_the_model_predicts() {
    for seed in 1..=12 {
        println!("seed {seed}");
        let mut trial = Trial::new(seed).await;
        for _ in 0..300 {
            trial.step().await;
        }
        while !trial.links.is_empty() {
            trial.receive(0, u32::MAX).await;
            let outlet = trial.links[0].receiver.outlet.clone();
            trial.detach(0, false).await;
            let inbox = outlet.inbox.lock();
            assert_eq!((inbox.len(), inbox.unsettled, inbox.kept_bytes), (0, 0, 0), "a closed link keeps messages");
        }
    }
}
