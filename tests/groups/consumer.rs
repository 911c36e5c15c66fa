//! A librdkafka group member that runs on its own thread and records its events.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use harness::{until, wait::TIMEOUT};
use rdkafka::{
    ClientConfig, ClientContext, Message, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance},
    error::KafkaError,
    producer::{BaseProducer, BaseRecord, Producer},
    types::RDKafkaErrorCode,
};
use tidemark_system::Mutex;

/// The setting that selects the consumer protocol (KIP-848).
pub const CONSUMER_PROTOCOL: (&str, &str) = ("group.protocol", "consumer");

/// An event of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// These partitions were assigned.
    Assigned(BTreeSet<i32>),
    /// These partitions were revoked.
    Revoked(BTreeSet<i32>),
    /// Partition, offset.
    Read(i32, i64),
    /// The broker acknowledged a commit of these offsets.
    Committed(Vec<(i32, i64)>),
    /// A fatal error stopped the member.
    Fatal(RDKafkaErrorCode),
}

#[derive(Debug, Default)]
struct Shared {
    events: Vec<Event>,
    holds: BTreeSet<i32>,
}

#[derive(Debug, Clone, Default)]
struct Watch(Arc<Mutex<Shared>>);

impl ClientContext for Watch {}

impl ConsumerContext for Watch {
    fn post_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let partitions = |list: &TopicPartitionList| -> BTreeSet<i32> {
            list.elements().iter().map(rdkafka::topic_partition_list::TopicPartitionListElem::partition).collect()
        };
        let mut shared = self.0.lock();
        match rebalance {
            Rebalance::Assign(list) => {
                let new = partitions(list);
                shared.holds.extend(&new);
                shared.events.push(Event::Assigned(new));
            }
            Rebalance::Revoke(list) => {
                let lost = partitions(list);
                shared.holds.retain(|partition| !lost.contains(partition));
                shared.events.push(Event::Revoked(lost));
            }
            Rebalance::Error(error) => panic!("{error}"),
        }
    }
}

/// A running member. On drop, it leaves.
#[derive(Debug)]
pub struct Member {
    watch: Watch,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Member {
    /// Joins a group. With `commits`, the member commits after every record.
    pub fn join(bootstrap: &str, group: &str, topic: &str, commits: bool, settings: &[(&str, &str)]) -> Self {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", bootstrap).set("group.id", group).set("auto.offset.reset", "earliest");
        config.set("enable.auto.commit", "false").set("reconnect.backoff.max.ms", "200");
        // Under the consumer protocol, the broker sets these timeouts.
        if !settings.contains(&CONSUMER_PROTOCOL) {
            config.set("heartbeat.interval.ms", "200").set("session.timeout.ms", "30000");
        }
        // Short fetches let the member react quickly to a rebalance.
        config.set("fetch.wait.max.ms", "100");
        settings.iter().for_each(|(key, value)| {
            config.set(*key, *value);
        });
        let watch = Watch::default();
        let consumer: BaseConsumer<Watch> = config.create_with_context(watch.clone()).expect("a consumer");
        consumer.subscribe(&[topic]).expect("a subscription");
        let stop = Arc::new(AtomicBool::new(false));
        let thread = std::thread::spawn({
            let (watch, stop) = (watch.clone(), Arc::clone(&stop));
            move || run(&consumer, &watch, &stop, commits)
        });
        Self { watch, stop, thread: Some(thread) }
    }

    /// Returns the events so far.
    pub fn events(&self) -> Vec<Event> {
        self.watch.0.lock().events.clone()
    }

    /// Returns the assigned partitions.
    pub fn holds(&self) -> BTreeSet<i32> {
        self.watch.0.lock().holds.clone()
    }

    /// Returns the consumed partitions and offsets.
    pub fn read(&self) -> BTreeSet<(i32, i64)> {
        let events = self.events().into_iter();
        events
            .filter_map(
                |event| if let Event::Read(partition, offset) = event { Some((partition, offset)) } else { None },
            )
            .collect()
    }

    /// Leaves the group and waits for the member's thread.
    pub fn leave(mut self) {
        self.end();
    }

    fn end(&mut self) {
        self.stop.store(true, Ordering::Release);
        if let Some(thread) = self.thread.take() {
            let ended = thread.join();
            assert!(ended.is_ok() || std::thread::panicking(), "a member's thread panicked");
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.end();
    }
}

fn run(consumer: &BaseConsumer<Watch>, watch: &Watch, stop: &AtomicBool, commits: bool) {
    while !stop.load(Ordering::Acquire) {
        let message = match consumer.poll(Duration::from_millis(50)) {
            Some(Ok(message)) => message,
            Some(Err(KafkaError::MessageConsumptionFatal(code))) => {
                watch.0.lock().events.push(Event::Fatal(code));
                break;
            }
            // Other errors are temporary while a broker is down.
            Some(Err(_)) | None => continue,
        };
        let (partition, offset) = (message.partition(), message.offset());
        watch.0.lock().events.push(Event::Read(partition, offset));
        if commits && consumer.commit_message(&message, CommitMode::Sync).is_ok() {
            watch.0.lock().events.push(Event::Committed(vec![(partition, offset + 1)]));
        }
    }
}

/// Waits until the members hold disjoint sets of partitions of the given sizes.
pub fn await_shares(members: &[&Member], shares: &[usize]) {
    let total: usize = shares.iter().sum();
    until("the partitions are assigned", || {
        let held: Vec<_> = members.iter().map(|member| member.holds()).collect();
        let all: BTreeSet<i32> = held.iter().flatten().copied().collect();
        let mut counts: Vec<usize> = held.iter().map(BTreeSet::len).collect();
        counts.sort_unstable();
        all.len() == total && counts == shares
    });
}

/// The value that [`write`] produces.
pub const WRITTEN: &str = "record";

/// Writes one record to each of these partitions, in order.
pub fn write(bootstrap: &str, topic: &str, partitions: impl Iterator<Item = i32>) {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap).set("linger.ms", "5").set("acks", "all");
    let producer: BaseProducer = config.create().expect("a producer");
    for partition in partitions {
        let record = BaseRecord::<(), str>::to(topic).partition(partition).payload(WRITTEN);
        producer.send(record).map_err(|(error, _)| error).expect("the queue has space");
        producer.poll(Duration::ZERO);
    }
    producer.flush(2 * TIMEOUT).expect("all delivered in the end");
}
