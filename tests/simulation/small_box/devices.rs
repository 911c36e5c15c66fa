//! The MQTT clients of a home. The switch and its lamp never reconnect, so an error of theirs fails the run.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    time::Duration,
};

use harness::mqtt::{Connect, Message, PUBACK, QOS1, RETAIN, packet, text};
use tidemark_server::os::random::Random;
use tokio::{
    io::AsyncWriteExt,
    time::{sleep, timeout},
};
use turmoil::net::TcpStream;

use crate::{
    mqtt::read_packet,
    network::{MQTT_PORT, address_of, connect},
};

pub const BROKER: i32 = 1;
pub const PICTURE_BYTES: u64 = 400_000;
/// The limit for everything that needs no disk.
const LIVE_WITHIN: Duration = Duration::from_secs(5);

pub struct Home {
    random: Random,
    last_number: Cell<u64>,
    /// Whether the camera sends as fast as it can.
    pub is_filming: Cell<bool>,
    /// The numbers that were acknowledged.
    pub alarms: RefCell<BTreeSet<u64>>,
    pub pictures: RefCell<BTreeSet<u64>>,
    /// How many messages were refused, or lost their connection.
    pub refusals: Cell<u64>,
    pub switchings: Cell<u64>,
    pub wills: Cell<u64>,
}

async fn live<T>(what: &str, work: impl Future<Output = T>) -> T {
    timeout(LIVE_WITHIN, work).await.unwrap_or_else(|_| panic!("{what} has waited for the disk"))
}

async fn try_log_in(connect_packet: &Connect<'_>) -> Option<TcpStream> {
    let mut stream = connect(address_of(BROKER, MQTT_PORT)).await.ok()?;
    stream.write_all(&connect_packet.encode()).await.ok()?;
    read_packet(&mut stream).await.filter(|(_, body)| body[1] == 0).map(|_| stream)
}

async fn log_in(connect_packet: &Connect<'_>) -> TcpStream {
    live("a login", try_log_in(connect_packet)).await.expect("the login is accepted")
}

pub async fn await_broker() {
    while try_log_in(&Connect::default()).await.is_none() {
        sleep(Duration::from_millis(100)).await;
    }
}

async fn subscribed(connect_packet: &Connect<'_>, filter: &str) -> TcpStream {
    let mut stream = log_in(connect_packet).await;
    stream.write_all(&packet(0x82, &[&[0, 1, 0], &text(filter), &[1]])).await.unwrap();
    let (_, body) = live("a subscription", read_packet(&mut stream)).await.expect("the subscriber stays connected");
    assert_eq!(body.last(), Some(&1), "the subscription is refused");
    stream
}

async fn receive(stream: &mut TcpStream) -> String {
    let message = read_packet(stream).await.and_then(|read| Message::decode(&read, false));
    let message = message.expect("the subscriber stays connected");
    if message.flags & QOS1 != 0 {
        stream.write_all(&packet(PUBACK, &[&message.id.to_be_bytes()])).await.unwrap();
    }
    message.payload
}

fn number_in(payload: &str) -> u64 {
    payload.trim_end().parse().expect("the payload is a number")
}

impl Home {
    pub fn new(random: Random) -> Self {
        let (last_number, is_filming, alarms, pictures, refusals, switchings, wills) = Default::default();
        Self { random, last_number, is_filming, alarms, pictures, refusals, switchings, wills }
    }

    fn next_number(&self) -> u64 {
        self.last_number.update(|last| last + 1);
        self.last_number.get()
    }

    async fn pause(&self, ms_max: u64) {
        sleep(Duration::from_millis(self.random.between(1, ms_max))).await;
    }

    /// Never returns.
    pub async fn run(&self) {
        tokio::join!(self.switch(), self.visit(), self.raise_alarms(), self.film());
    }

    /// Messages at QoS 0 arrive once and in order, and a new subscriber gets the last retained one.
    async fn switch(&self) {
        // The retained message from before a restart would come first.
        let name = &format!("light/{}", self.next_number());
        let (mut lamp, mut switch) = (subscribed(&Connect::default(), name).await, log_in(&Connect::default()).await);
        loop {
            self.pause(1000).await;
            let (payload, flags) = (self.next_number().to_string(), if self.random.one_in(3) { RETAIN } else { 0 });
            switch.write_all(&Message::new(flags, name, &payload).encode(false)).await.unwrap();
            assert_eq!(live("a message at QoS 0", receive(&mut lamp)).await, payload);
            if flags == RETAIN && self.random.one_in(3) {
                let mut panel = subscribed(&Connect::default(), name).await;
                assert_eq!(live("a retained message", receive(&mut panel)).await, payload);
            }
            self.switchings.update(|count| count + 1);
        }
    }

    /// Devices with a will connect, subscribe and vanish.
    async fn visit(&self) {
        let mut watcher = subscribed(&Connect::default(), "gone").await;
        loop {
            self.pause(4000).await;
            let id = self.next_number().to_string();
            let expiry_s = if self.random.one_in(2) { 0 } else { 5 };
            drop(
                subscribed(&Connect { id: &id, will: Some(("gone", 0)), expiry_s, ..Connect::default() }, "news").await,
            );
            // A will at QoS 1 may be repeated.
            live("a will", async { while receive(&mut watcher).await != id {} }).await;
            self.wills.update(|count| count + 1);
        }
    }

    async fn raise_alarms(&self) {
        self.keep_publishing(&self.alarms, async |number| {
            self.pause(2000).await;
            Message::new(QOS1, "alarm", &number.to_string())
        })
        .await;
    }

    async fn film(&self) {
        self.keep_publishing(&self.pictures, async |number| {
            self.pause(if self.is_filming.get() { 200 } else { 8000 }).await;
            Message::new(QOS1 | RETAIN, "camera", &(number.to_string() + &" ".repeat(PICTURE_BYTES as usize)))
        })
        .await;
    }

    async fn keep_publishing(&self, acknowledged: &RefCell<BTreeSet<u64>>, next: impl AsyncFn(u64) -> Message) {
        loop {
            let mut stream = log_in(&Connect::default()).await;
            loop {
                let number = self.next_number();
                let _ = stream.write_all(&next(number).await.encode(false)).await;
                match read_packet(&mut stream).await {
                    Some((PUBACK, body)) if body.get(2) < Some(&0x80) => acknowledged.borrow_mut().insert(number),
                    _ => break self.refusals.update(|count| count + 1),
                };
            }
        }
    }

    pub async fn fall_asleep(&self) {
        drop(subscribed(&Connect::persistent("sleeper"), "alarm").await);
    }

    /// The sleeper gets every acknowledged alarm, and the retained picture is no older than the last acknowledged one.
    pub async fn check_promises(&self) {
        let (mut sleeper, mut missing) = (log_in(&Connect::persistent("sleeper")).await, self.alarms.borrow().clone());
        while !missing.is_empty() {
            let payload = timeout(Duration::from_secs(30), receive(&mut sleeper)).await;
            missing.remove(&number_in(&payload.unwrap_or_else(|_| panic!("the sleeper lacks the alarms {missing:?}"))));
        }
        let newest = self.pictures.borrow().last().copied();
        let picture =
            live("the picture", async { receive(&mut subscribed(&Connect::default(), "camera").await).await });
        assert!(Some(number_in(&picture.await)) >= newest, "the picture {newest:?} is lost");
    }
}
