//! Knows since when each client waits for an answer, and each message for its arrival.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    time::Duration,
};

use tidemark_server::os::random::Random;
use tokio::time::sleep;

use crate::threads;

/// All flows but those of MQTT and of the edge share this topic. Each broker leads one of its partitions.
pub const TOPIC: &str = "shared";

/// A writer and a reader, or a client that repeats one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flow {
    Kafka,
    Commit,
    Transaction,
    Http,
    Queue,
    Mqtt,
    MqttLogin,
    Amqp,
    Stomp,
    EdgeUp,
    EdgeDown,
}

pub struct Ledger {
    /// The healthy broker that the clients use.
    pub home: i32,
    pub partitions: i32,
    pub random: Random,
    /// The end that a writer has been told, by partition.
    pub ends: RefCell<BTreeMap<i32, i64>>,
    /// The number of waits that have ended, by flow.
    pub done: RefCell<BTreeMap<Flow, u64>>,
    waiting: RefCell<BTreeMap<(Flow, u64), Duration>>,
    last: Cell<u64>,
}

impl Ledger {
    pub fn new(home: i32, partitions: i32, random: Random) -> Self {
        Self {
            home,
            partitions,
            random,
            ends: RefCell::default(),
            done: RefCell::default(),
            waiting: RefCell::default(),
            last: Cell::new(0),
        }
    }

    fn begin(&self, flow: Flow) -> u64 {
        self.last.update(|last| last + 1);
        self.waiting.borrow_mut().insert((flow, self.last.get()), threads::now());
        self.last.get()
    }

    fn end(&self, flow: Flow, number: u64) {
        if self.waiting.borrow_mut().remove(&(flow, number)).is_some() {
            *self.done.borrow_mut().entry(flow).or_default() += 1;
        }
    }

    /// Repeats a request for ever, with pauses. It gets a partition.
    pub async fn repeat(&self, flow: Flow, mut request: impl AsyncFnMut(i32)) {
        for partition in (0..self.partitions).cycle() {
            sleep(Duration::from_millis(self.random.between(50, 800))).await;
            let number = self.begin(flow);
            request(partition).await;
            self.end(flow, number);
        }
    }

    /// Returns a message that must arrive.
    pub fn message(&self, flow: Flow) -> String {
        format!("~{}~", self.begin(flow))
    }

    /// Takes note of the messages in these bytes, whatever protocol surrounds them.
    pub fn receive(&self, flow: Flow, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes);
        text.split('~').filter_map(|word| word.parse().ok()).for_each(|number| self.end(flow, number));
    }

    /// Returns a flow that has waited for longer than its limit, and since when.
    pub fn overdue(&self, limit: impl Fn(Flow) -> Duration) -> Option<(Flow, Duration)> {
        let now = threads::now();
        self.waiting
            .borrow()
            .iter()
            .map(|((flow, _), since)| (*flow, *since))
            .find(|(flow, since)| now - *since > limit(*flow))
    }
}
