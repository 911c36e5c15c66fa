//! A publisher and a subscriber at QoS 2, which move their sessions between the brokers in the middle of exchanges. Each
//! message must arrive once and in order, and no session may be forgotten. A third client retains a rising number, which must
//! never fall behind the last acknowledged one.

use std::{
    cell::Cell,
    collections::{BTreeSet, VecDeque},
    rc::Rc,
    time::Duration,
};

use harness::mqtt::{Connect, DUP, Message, PUBACK, PUBCOMP, PUBREC, PUBREL, QOS1, QOS2, RETAIN, packet, text};
use tidemark_record::varint;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};
use turmoil::net::TcpStream;

use crate::{
    client::{Apps, Client},
    network::{MQTT_PORT, address_of, connect},
    plan::{Key, one_of},
};

const MESSAGES: Key = Key { topic: "mqtt", partition: 0 };
const PATIENCE: Duration = Duration::from_secs(5);
/// The publisher has this many messages in flight, and as few packet ids.
const WINDOW: usize = 3;
const EARLY_ID: u16 = 100;

/// Returns the first byte and the body, or `None` if the connection has ended.
pub async fn read_packet(stream: &mut TcpStream) -> Option<(u8, Vec<u8>)> {
    let first = stream.read_u8().await.ok()?;
    let mut len = Vec::new();
    while len.last().is_none_or(|byte| *byte >= 0x80) {
        len.push(stream.read_u8().await.ok()?);
    }
    let mut body = vec![0; varint::read_u32(&mut &len[..])? as usize];
    stream.read_exact(&mut body).await.ok().map(|_| (first, body))
}

struct Session {
    apps: Rc<Apps>,
    id: &'static str,
    was_accepted: bool,
    /// The connection, and earlier ones that were left without being closed.
    streams: VecDeque<TcpStream>,
}

impl Session {
    async fn open(apps: &Rc<Apps>, id: &'static str) -> Self {
        let mut session = Self { apps: apps.clone(), id, was_accepted: false, streams: VecDeque::new() };
        session.reconnect().await;
        session
    }

    async fn reconnect(&mut self) {
        loop {
            self.streams.truncate(self.apps.random.below(3) as usize);
            let broker = one_of(&self.apps.random, &self.apps.plan.core());
            if let Ok(Ok(stream)) = timeout(PATIENCE, connect(address_of(broker, MQTT_PORT))).await {
                self.streams.push_front(stream);
                self.send(&Connect { expiry_s: u32::MAX, ..Connect::persistent(self.id) }.encode()).await;
                if let Some((_, body)) = self.read().await.filter(|(_, body)| body[1] == 0) {
                    tracing::info!(client = self.id, broker, "MQTT: connected");
                    assert!(body[0] == 1 || !self.was_accepted, "the session of the {} is lost", self.id);
                    self.was_accepted = true;
                    return;
                }
            }
            self.apps.pause(200).await;
        }
    }

    async fn send(&mut self, bytes: &[u8]) {
        let _ = timeout(PATIENCE, self.streams[0].write_all(bytes)).await;
    }

    async fn acknowledge(&mut self, first: u8, id: u16) {
        self.send(&packet(first, &[&id.to_be_bytes()])).await;
    }

    /// Returns `None` if the connection has failed, and sometimes although a packet has arrived.
    async fn read(&mut self) -> Option<(u8, Vec<u8>)> {
        let read = timeout(PATIENCE, read_packet(&mut self.streams[0])).await.ok()?;
        read.filter(|_| self.apps.ends.get() || !self.apps.random.one_in(30))
    }

    /// Returns the number of messages, all of which are complete.
    async fn publish(mut self) -> u64 {
        let message = |number: u64, flags| Message {
            id: (number % WINDOW as u64 + 1) as u16,
            ..Message::new(flags, "a", &number.to_string())
        };
        let (mut count, mut unreceived, mut incomplete) = (0, VecDeque::new(), VecDeque::new());
        loop {
            let open = unreceived.len() + incomplete.len();
            if open < WINDOW && (open == 0 || self.apps.random.one_in(2)) && self.apps.next_write(200).await {
                self.send(&message(count, QOS2).encode(false)).await;
                unreceived.push_back(count);
                count += 1;
                continue;
            } else if open == 0 {
                return count;
            }
            match self.read().await {
                Some((PUBREC, body)) if id_of(&body) == EARLY_ID => self.acknowledge(PUBREL, EARLY_ID).await,
                Some((PUBCOMP, body)) if id_of(&body) == EARLY_ID => {}
                Some((PUBREC, body)) => {
                    let id = message(unreceived.pop_front().unwrap(), QOS2).id;
                    assert!(id_of(&body) == id && body.get(2) < Some(&0x80), "PUBREC has {}", body.escape_ascii());
                    incomplete.push_back(id);
                    self.acknowledge(PUBREL, id).await;
                }
                Some((PUBCOMP, body)) => assert_eq!(Some(id_of(&body)), incomplete.pop_front()),
                _ => {
                    self.reconnect().await;
                    for id in &incomplete {
                        self.acknowledge(PUBREL, *id).await;
                    }
                    // Paho's clients can send a new message before their repeats. This one has no subscriber.
                    self.send(&Message { id: EARLY_ID, ..Message::new(QOS2, "b", "") }.encode(false)).await;
                    for number in &unreceived {
                        self.send(&message(*number, QOS2 | DUP).encode(false)).await;
                    }
                }
            }
        }
    }

    /// Each connection that it leaves may still have an older number on its way.
    async fn retain(mut self) {
        let (mut number, mut acknowledged) = (0_u64, 0);
        while self.apps.next_write(500).await {
            number += 1;
            self.send(&Message::new(QOS1 | RETAIN, "state", &number.to_string()).encode(false)).await;
            if self.apps.random.one_in(10)
                || !matches!(self.read().await, Some((PUBACK, body)) if body.get(2) < Some(&0x80))
            {
                self.reconnect().await;
            } else {
                acknowledged = number;
            }
        }
        self.apps.pause(5000).await;
        if acknowledged == 0 {
            return;
        }
        loop {
            self.reconnect().await;
            self.send(&packet(0x82, &[&[0, 1, 0], &text("state"), &[0]])).await;
            while let Some(packet) = self.read().await {
                if let Some(Message { flags: RETAIN, payload, .. }) = Message::decode(&packet, false) {
                    return assert!(
                        payload.parse::<u64>().unwrap() >= acknowledged,
                        "{payload} is retained after {acknowledged}"
                    );
                }
            }
        }
    }

    async fn receive(mut self, total: &Cell<Option<u64>>) {
        let (mut count, mut unreleased) = (0, BTreeSet::new());
        while total.get() != Some(count) {
            match self.read().await.map(|packet| Message::decode(&packet, false).ok_or(packet)) {
                Some(Ok(Message { id, payload, .. })) => {
                    if unreleased.insert(id) {
                        assert_eq!(payload, count.to_string(), "an MQTT message is lost or repeated");
                        count += 1;
                    }
                    self.acknowledge(PUBREC, id).await;
                }
                Some(Err((PUBREL, body))) => {
                    unreleased.remove(&id_of(&body));
                    self.acknowledge(PUBCOMP, id_of(&body)).await;
                }
                _ => self.reconnect().await,
            }
        }
    }
}

fn id_of(body: &[u8]) -> u16 {
    u16::from_be_bytes([body[0], body[1]])
}

impl Client {
    /// Subscribes, and returns the work of both clients.
    pub async fn subscribe_over_mqtt(mut self) -> impl Future<Output = ()> {
        self.create(MESSAGES).await;
        let mut subscriber = Session::open(&self.apps, "subscriber").await;
        loop {
            subscriber.send(&packet(0x82, &[&[0, 1, 0], &text("a"), &[2]])).await;
            match subscriber.read().await {
                Some((0x90, body)) if body.last() == Some(&2) => break,
                _ => subscriber.reconnect().await,
            }
        }
        async move {
            let (publisher, total) = (Session::open(&self.apps, "publisher").await, Cell::new(None));
            tokio::join!(async { total.set(Some(publisher.publish().await)) }, subscriber.receive(&total), async {
                Session::open(&self.apps, "retainer").await.retain().await
            });
        }
    }
}
