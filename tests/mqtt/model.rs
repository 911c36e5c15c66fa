//! Seeded stories of sessions, wills and retained messages. A model says what each client must get, in which order for
//! each name. Mosquitto passes the same stories, which shows that the model is right.
//!
//! `MQTT_SEEDS` sets the number of stories.

use std::{
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    process::Command,
};

use harness::{Process, free_address, mqtt::*, until};
use tidemark_system::Random;

use super::setup::{options, three};

const CLIENTS: usize = 4;
const NAMES: [&str; 8] = ["a", "a/1", "a/1/x", "b/1", "w/0", "w/1", "w/2", "w/3"];

#[derive(Default)]
struct Client {
    connection: Option<Mqtt>,
    is_v3: bool,
    is_persistent: bool,
    /// Whether its will is retained, if it has one.
    will: Option<bool>,
    /// The QoS of each filter. No two filters overlap, because brokers may then choose how many copies they send.
    subscriptions: BTreeMap<String, u8>,
    /// The payloads and the flags of the messages that it has yet to get, and of those that have arrived.
    expected: BTreeMap<String, VecDeque<(String, u8)>>,
    arrived: VecDeque<Message>,
    unreleased: usize,
}

impl Client {
    fn send(&mut self, bytes: &[u8]) {
        self.connection.as_mut().unwrap().send(bytes);
    }

    /// Reads and answers one packet, and returns its first byte.
    fn read(&mut self) -> u8 {
        let connection = self.connection.as_mut().unwrap();
        let packet = connection.read().expect("the connection is open");
        let id = || u16::from_be_bytes([packet.1[0], packet.1[1]]);
        match Message::decode(&packet, self.is_v3) {
            Some(message) => {
                if message.flags & (QOS1 | QOS2) != 0 {
                    connection.ack(if message.flags & QOS1 != 0 { PUBACK } else { PUBREC }, message.id);
                }
                self.unreleased += usize::from(message.flags & QOS2 != 0);
                self.arrived.push_back(message);
            }
            None if packet.0 == PUBREL => {
                connection.ack(PUBCOMP, id());
                self.unreleased -= 1;
            }
            None if packet.0 == PUBREC => connection.ack(PUBREL, id()),
            None => {}
        }
        packet.0
    }

    fn exchange(&mut self, bytes: &[u8], answer: u8) {
        self.send(bytes);
        while self.read() != answer {}
    }

    fn next_message(&mut self) -> Message {
        while self.arrived.is_empty() {
            self.read();
        }
        self.arrived.pop_front().unwrap()
    }

    /// Checks all that the client must get, and waits until the broker has its acknowledgements.
    fn settle(&mut self) {
        self.expected.retain(|_, queue| !queue.is_empty());
        self.expected.iter().for_each(|(name, queue)| println!("  a client waits for {queue:?} in {name}"));
        while self.expected.values().any(|queue| !queue.is_empty()) {
            let Message { topic, payload, flags, .. } = self.next_message();
            assert_eq!(
                Some((payload, flags & !DUP)),
                self.expected.entry(topic.clone()).or_default().pop_front(),
                "{topic}"
            );
        }
        while self.unreleased > 0 {
            self.read();
        }
        self.exchange(&[0xC0, 0], 0xD0);
        assert_eq!(self.arrived, [], "these were not expected");
    }
}

fn matches(filter: &str, name: &str) -> bool {
    filter == name || filter.strip_suffix(['#', '+']).is_some_and(|prefix| format!("{name}/").starts_with(prefix))
}

struct Story<'a> {
    seed: u64,
    random: Random,
    ports: &'a [SocketAddr],
    is_mosquitto: bool,
    clients: [Client; CLIENTS],
    /// Gets every message, so its order is the one that all must agree on.
    observer: Client,
    retained: BTreeMap<String, (String, u8)>,
}

impl Story<'_> {
    fn pick<T: Clone>(&self, all: &[T]) -> T {
        all[self.random.below(all.len() as u64) as usize].clone()
    }

    fn name(&self, rest: &str) -> String {
        format!("{}/{rest}", self.seed)
    }

    /// Applies the next messages that the observer gets. They must be those that were sent, in each publisher's order.
    fn observe(&mut self, mut sent: Vec<VecDeque<Message>>) {
        while sent.iter().any(|own| !own.is_empty()) {
            let seen = self.observer.next_message();
            let is_seen = |one: &mut Message| (&one.topic, &one.payload) == (&seen.topic, &seen.payload);
            let message = sent
                .iter_mut()
                .find_map(|own| own.pop_front_if(is_seen))
                .unwrap_or_else(|| panic!("{seen:?} is out of place"));
            let qos = message.flags & !RETAIN;
            if message.flags & RETAIN != 0 {
                self.retained.insert(message.topic.clone(), (message.payload.clone(), qos));
            }
            for client in &mut self.clients {
                let granted = client.subscriptions.iter().find(|(filter, _)| matches(filter, &message.topic));
                if let Some(qos) =
                    granted.map(|(_, own)| qos.min(own << 1)).filter(|qos| *qos > 0 || client.connection.is_some())
                {
                    client.expected.entry(message.topic.clone()).or_default().push_back((message.payload.clone(), qos));
                }
            }
        }
    }

    /// Updates the model after a connection has ended without DISCONNECT.
    fn lose(&mut self, who: usize) {
        if !self.clients[who].is_persistent {
            self.clients[who].subscriptions.clear();
        }
        if let Some(retains) = self.clients[who].will.take() {
            let will = Message::new(
                QOS1 | u8::from(retains),
                &self.name(&format!("w/{who}")),
                &format!("c{}x{who}", self.seed),
            );
            self.observe(vec![[will].into()]);
        }
    }

    fn connect(&mut self, who: usize) {
        let (id, name) = (format!("c{}x{who}", self.seed), self.name(&format!("w/{who}")));
        let (is_persistent, will, is_v3) =
            (!self.random.one_in(4), self.pick(&[None, Some(false), Some(true)]), who % 2 == 1);
        let connect = Connect {
            id: &id,
            is_v3,
            expiry_s: u32::from(is_persistent) * 3600,
            will: will.map(|_| (&*name, 0)),
            retains_will: will == Some(true),
            keep_alive_s: 600,
            ..Connect::default()
        };
        let connection = connect.to(self.pick(self.ports));
        if let Some(replaced) = self.clients[who].connection.take() {
            replaced.end();
            // Mosquitto drops the will if the new connection continues the session. The specification asks for it.
            let is_dropped = self.is_mosquitto && is_persistent && self.clients[who].is_persistent;
            self.clients[who].will.take_if(|_| is_dropped);
            self.lose(who);
        }
        let earlier = std::mem::take(&mut self.clients[who]);
        assert_eq!(connection.has_session, is_persistent && earlier.is_persistent);
        let kept = if connection.has_session { earlier } else { Client::default() };
        self.clients[who] = Client { connection: Some(connection), is_v3, is_persistent, will, ..kept };
    }

    fn subscribe(&mut self, who: usize, adds: bool) {
        let (filter, qos) =
            (self.name(self.pick(&["a/#", "b/+", &format!("w/{}", (who + 1) % CLIENTS)])), self.pick(&[0, 1, 1, 2]));
        let client = &mut self.clients[who];
        let head = &[0, 9, 0][..3 - usize::from(client.is_v3)];
        if !adds {
            client.subscriptions.remove(&filter);
            return client.exchange(&packet(0xA2, &[head, &text(&filter)]), 0xB0);
        }
        // The specification leaves open which QoS the waiting messages get after a change.
        let qos = *client.subscriptions.entry(filter.clone()).or_insert(qos);
        client.exchange(&packet(0x82, &[head, &text(&filter), &[qos]]), 0x90);
        for (name, (payload, own)) in
            self.retained.iter().filter(|(name, (payload, _))| matches(&filter, name) && !payload.is_empty())
        {
            client
                .expected
                .entry(name.clone())
                .or_default()
                .push_back((payload.clone(), (qos << 1).min(*own) | RETAIN));
        }
    }

    /// Several clients publish under one name at the same time.
    fn publish(&mut self, step: u32) {
        let (name, mut sent, mut awaited) = (self.name(self.pick(&NAMES)), Vec::new(), Vec::new());
        for who in 0..CLIENTS {
            let (qos, count) = (
                self.pick(&[0, QOS1, QOS1, QOS2]),
                self.pick(&[0, 1, 3]) * u16::from(self.clients[who].connection.is_some()),
            );
            let message = |id| {
                let payload =
                    if who == 0 && self.random.one_in(4) { String::new() } else { format!("{step}.{who}.{id}") };
                Message { id, ..Message::new(qos | self.pick(&[0, RETAIN, RETAIN]), &name, &payload) }
            };
            let (own, client): (VecDeque<_>, _) = ((1..=count).map(message).collect(), &mut self.clients[who]);
            own.iter().for_each(|message| client.send(&message.encode(client.is_v3)));
            awaited.extend(own.iter().filter(|_| qos > 0).map(|_| (who, if qos == QOS1 { PUBACK } else { PUBCOMP })));
            sent.push(own);
        }
        awaited.into_iter().for_each(|(who, answer)| self.clients[who].exchange(&[], answer));
        self.observe(sent);
    }

    fn step(&mut self, step: u32) {
        let (who, choice) = (self.random.below(CLIENTS as u64) as usize, self.random.below(12));
        println!("seed {}, step {step}: choice {choice} for client {who}", self.seed);
        match (choice, self.clients[who].connection.is_some()) {
            (0..5, _) => self.publish(step),
            (_, false) | (5, _) => {
                self.connect(who);
                // The client subscribes before it has read what waits for it.
                (0..self.random.below(3)).for_each(|_| self.subscribe(who, true));
            }
            (6 | 7, _) => self.subscribe(who, true),
            (8, _) => self.subscribe(who, false),
            _ => {
                let client = &mut self.clients[who];
                client.will.take_if(|_| choice == 9);
                let connection = client.connection.take().unwrap();
                if client.will.is_none() {
                    connection.disconnect()
                } else {
                    drop(connection)
                }
                self.lose(who);
            }
        }
        self.clients.iter_mut().filter(|client| client.connection.is_some()).for_each(Client::settle);
    }
}

fn tell_stories(ports: &[SocketAddr], is_mosquitto: bool) {
    for seed in 0..std::env::var("MQTT_SEEDS").map_or(4, |count| count.parse().unwrap()) {
        let observer =
            Connect { keep_alive_s: 600, ..Connect::default() }.to(ports[0]).subscribed(&format!("{seed}/#"), 0);
        let observer = Client { connection: Some(observer), ..Client::default() };
        let mut story = Story {
            seed,
            random: Random::seeded(seed),
            ports,
            is_mosquitto,
            clients: Default::default(),
            observer,
            retained: BTreeMap::new(),
        };
        (0..100).for_each(|step| story.step(step));
    }
}

#[test]
fn one_broker_follows_the_model() {
    tell_stories(&[options().start().port("mqtt")], false);
}

#[test]
fn three_brokers_follow_the_model() {
    let three = three();
    tell_stories(&[1, 2, 3].map(|id| three.broker(id).port("mqtt")), false);
}

#[test]
#[ignore = "it needs Mosquitto"]
fn mosquitto_follows_the_model() {
    let (address, file, mut command) =
        (free_address(), tempfile::NamedTempFile::new().unwrap(), Command::new("mosquitto"));
    // With a limit, a message at QoS 0 would overtake the waiting ones.
    let settings = "allow_anonymous true\nset_tcp_nodelay true\nmax_inflight_messages 1000\nlog_dest none";
    std::fs::write(&file, format!("listener {} 127.0.0.1\n{settings}\n", address.port())).unwrap();
    command.arg("-c").arg(file.path());
    let _mosquitto = Process::start(command);
    until("Mosquitto listens", || Mqtt::open(address).is_some());
    tell_stories(&[address], true);
}
