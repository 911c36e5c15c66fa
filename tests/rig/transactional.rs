//! A transactional librdkafka producer with a group consumer whose offsets it commits. `transactions` drives it.

use std::{
    cell::Cell,
    collections::HashMap,
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};

use rdkafka::{
    Message, Offset, TopicPartitionList,
    client::ClientContext,
    consumer::{BaseConsumer, Consumer, ConsumerContext, Rebalance},
    error::KafkaError,
    producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer},
    util::Timeout,
};
use tidemark_system::Mutex;

use super::{
    client::{Key, PolledKey},
    content::Content,
    librdkafka::{Librdkafka, headers, poll},
};
use crate::checker::Kind;

/// The transaction timeout, which limits how long an abandoned transaction blocks consumers.
const TRANSACTION_TIMEOUT_MS: &str = "10000";
/// How long each step may take, outages included.
const STEP_LIMIT: Duration = Duration::from_secs(60);
/// The timeout for one call.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The most records in one poll. It is small, so that many transactions consume something.
const POLL_RECORDS_MAX: usize = 20;

/// The offset of each acknowledged value.
#[derive(Default)]
struct Offsets(Mutex<HashMap<u64, i64>>);

impl ClientContext for Offsets {
    fn error(&self, _: KafkaError, _: &str) {}
}

impl ProducerContext for Offsets {
    type DeliveryOpaque = Box<u64>;

    fn delivery(&self, result: &DeliveryResult<'_>, value: Box<u64>) {
        if let Ok(message) = result
            && message.offset() >= 0
        {
            self.0.lock().insert(*value, message.offset());
        }
    }
}

/// The assignments and revocations seen so far.
#[derive(Default)]
struct Rebalances(Mutex<Vec<String>>);

impl ClientContext for Rebalances {
    fn error(&self, _: KafkaError, _: &str) {}
}

impl ConsumerContext for Rebalances {
    fn post_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        self.0.lock().push(match rebalance {
            Rebalance::Assign(keys) => format!("assigned {}", keys.count()),
            Rebalance::Revoke(keys) => format!("revoked {}", keys.count()),
            Rebalance::Error(error) => error.to_string(),
        });
    }
}

/// The outcome of a transaction and the client's error message.
pub(super) type TransactionOutcome = (Kind, Option<String>);

/// A producer and a consumer. Dropping it leaves its transaction open, like a crash.
pub(super) struct Transactional {
    producer: Arc<ThreadedProducer<Offsets>>,
    consumer: BaseConsumer<Rebalances>,
    /// A call has hung, and any further call would block on it.
    stuck: Cell<bool>,
}

impl Transactional {
    /// Connects, which ends any open transaction of the previous producer with this id.
    ///
    /// # Errors
    /// Returns the client's error message.
    pub(super) fn connect(client: &Librdkafka, id: &str, group: &str, topics: &[String]) -> Result<Self, String> {
        let mut config = client.config();
        config.set("transactional.id", id).set("transaction.timeout.ms", TRANSACTION_TIMEOUT_MS).set("linger.ms", "0");
        let producer: ThreadedProducer<Offsets> = config.create_with_context(Offsets::default()).map_err(words)?;
        producer.init_transactions(Timeout::After(CALL_TIMEOUT)).map_err(words)?;
        let consumer = consumer(client, group)?;
        let topics: Vec<&str> = topics.iter().map(String::as_str).collect();
        consumer.subscribe(&topics).map_err(words)?;
        Ok(Self { producer: Arc::new(producer), consumer, stuck: Cell::new(false) })
    }

    pub(super) fn begin(&self) -> Result<(), String> {
        self.producer.begin_transaction().map_err(words)
    }

    pub(super) fn send(&self, key: &Key, value: u64) -> Result<(), String> {
        let content = Content::of(value);
        let record = BaseRecord::with_opaque_to(&key.topic, Box::new(value)).partition(key.partition);
        let mut record = record.payload(content.value.as_slice()).headers(headers(&content));
        if let Some(key) = &content.key {
            record = record.key(key.as_slice());
        }
        self.producer.send(record).map_err(|(error, _)| words(error))
    }

    pub(super) fn poll(&self, wait: Duration) -> Result<Vec<PolledKey>, String> {
        poll(&self.consumer, POLL_RECORDS_MAX, wait)
    }

    /// The assignments and revocations since the last call.
    pub(super) fn rebalances(&self) -> Vec<String> {
        std::mem::take(&mut *self.consumer.context().0.lock())
    }

    /// Adds the group's next offsets to the transaction. If a coordinator dies meanwhile, librdkafka 2.16 may hang here
    /// regardless of the timeout (similar to its issue 3013). The client is then abandoned, and its process counts as
    /// crashed.
    pub(super) fn send_offsets(&self, next: &[(Key, i64)]) -> Result<(), String> {
        let group = self.consumer.group_metadata().ok_or("the consumer is in no group")?;
        let mut offsets = TopicPartitionList::new();
        for (key, next) in next {
            offsets.add_partition_offset(&key.topic, key.partition, Offset::Offset(*next)).map_err(words)?;
        }
        let (producer, (reported, response)) = (Arc::clone(&self.producer), mpsc::channel());
        std::thread::spawn(move || {
            let send = || producer.send_offsets_to_transaction(&offsets, &group, Timeout::After(CALL_TIMEOUT));
            // The caller may have stopped waiting.
            drop(reported.send(retried(send).map_err(words)));
        });
        response.recv_timeout(STEP_LIMIT + CALL_TIMEOUT * 2).unwrap_or_else(|_| {
            self.stuck.set(true);
            Err("send_offsets_to_transaction does not return".to_owned())
        })
    }

    /// The acknowledged offset of a value.
    pub(super) fn offset_of(&self, value: u64) -> Option<i64> {
        self.producer.context().0.lock().get(&value).copied()
    }

    pub(super) fn commit(&self) -> TransactionOutcome {
        match retried(|| self.producer.commit_transaction(Timeout::After(CALL_TIMEOUT))) {
            Ok(()) => (Kind::Ok, None),
            // It is unknown whether the commit succeeded before the client gave up.
            Err(failed) => (Kind::Info, Some(words(failed))),
        }
    }

    /// Aborts a transaction for which no commit was attempted.
    pub(super) fn abort(&self) -> TransactionOutcome {
        if self.stuck.get() {
            return (Kind::Info, None);
        }
        match retried(|| self.producer.abort_transaction(Timeout::After(CALL_TIMEOUT))) {
            Ok(()) => (Kind::Fail, None),
            Err(failed) => (Kind::Info, Some(words(failed))),
        }
    }

    /// Seeks back to the group's committed offsets.
    pub(super) fn rewind(&self) -> Result<(), String> {
        let committed = retried(|| self.consumer.committed(Timeout::After(CALL_TIMEOUT))).map_err(words)?;
        let mut places = TopicPartitionList::new();
        for place in committed.elements() {
            let offset = match place.offset() {
                Offset::Offset(offset) => Offset::Offset(offset),
                _ => Offset::Offset(0),
            };
            places.add_partition_offset(place.topic(), place.partition(), offset).map_err(words)?;
        }
        let sought = self.consumer.seek_partitions(places, Timeout::After(CALL_TIMEOUT)).map_err(words)?;
        sought.elements().iter().try_for_each(|place| place.error().map_err(words))
    }
}

/// Creates a group consumer with `read_committed`.
pub(super) fn member(client: &Librdkafka, group: &str) -> Result<BaseConsumer, String> {
    configured(client, group).create().map_err(words)
}

fn consumer(client: &Librdkafka, group: &str) -> Result<BaseConsumer<Rebalances>, String> {
    configured(client, group).create_with_context(Rebalances::default()).map_err(words)
}

fn configured(client: &Librdkafka, group: &str) -> rdkafka::ClientConfig {
    let mut config = client.config();
    config.set("group.id", group).set("enable.auto.commit", "false").set("check.crcs", "true");
    config.set("isolation.level", "read_committed").set("auto.offset.reset", "earliest");
    config.set("session.timeout.ms", "6000").set("heartbeat.interval.ms", "500").set("fetch.wait.max.ms", "50");
    config
}

#[allow(clippy::needless_pass_by_value, reason = "for map_err")]
fn words(error: KafkaError) -> String {
    error.to_string()
}

/// Repeats a call while its error is retriable.
fn retried<T>(call: impl Fn() -> Result<T, KafkaError>) -> Result<T, KafkaError> {
    let deadline = Instant::now() + STEP_LIMIT;
    loop {
        match call() {
            Err(KafkaError::Transaction(error)) if error.is_retriable() && Instant::now() < deadline => {}
            other => return other,
        }
    }
}
