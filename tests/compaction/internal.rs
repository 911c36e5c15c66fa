//! Compaction keeps the coordinators' internal topics small and preserves all the state that they need.

use std::{net::SocketAddr, path::Path};

use harness::{eventually, until, wait::TIMEOUT};
use rdkafka::{
    ClientConfig, Message, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer},
    producer::{BaseProducer, BaseRecord, Producer},
};

use super::keyed::{KeyedTopic, create};
use crate::program;

const INTERNAL: [&str; 2] = ["__consumer_offsets", "__transaction_state"];
/// The minimum segment size.
const SEGMENT_BYTES: &str = "1048576";

/// Writes records in transactions, and commits how many it has written as a group's offset.
struct TxnCounter {
    topic: &'static str,
    producer: BaseProducer,
    group: BaseConsumer,
    count: i64,
}

impl TxnCounter {
    /// Uses `name` as the transactional id and the group id, so that it appears in each record of [`INTERNAL`].
    fn start(address: SocketAddr, topic: &'static str, name: &str) -> Self {
        create(address, topic, 1, &[("cleanup.policy", "delete")]);
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", address.to_string()).set("reconnect.backoff.max.ms", "100");
        let mut reading = config.clone();
        reading.set("group.id", name).set("enable.auto.commit", "false").set("auto.offset.reset", "earliest");
        let producer: BaseProducer = config.set("transactional.id", name).set("linger.ms", "0").create().unwrap();
        producer.init_transactions(TIMEOUT).unwrap();
        Self { topic, producer, group: reading.create().unwrap(), count: 0 }
    }

    fn partition(&self, offset: Offset) -> TopicPartitionList {
        let mut partition = TopicPartitionList::new();
        partition.add_partition_offset(self.topic, 0, offset).unwrap();
        partition
    }

    fn count_on(&mut self, times: i64) {
        for _ in 0..times {
            self.count += 1;
            let value = self.count.to_string();
            self.producer.begin_transaction().unwrap();
            self.producer.send(BaseRecord::<(), str>::to(self.topic).partition(0).payload(&value)).unwrap();
            self.producer.commit_transaction(TIMEOUT).unwrap();
            let place = self.partition(Offset::Offset(self.count));
            // A transaction writes its state three times.
            for _ in 0..3 {
                // The commit fails while the client is looking for the coordinator.
                eventually("a commit", TIMEOUT, || self.group.commit(&place, CommitMode::Sync).ok());
            }
        }
    }

    /// The group's offset is what was committed last, and the topic holds each record once.
    fn check(&self) {
        let query = || self.group.committed_offsets(self.partition(Offset::Invalid), TIMEOUT).ok();
        let committed = eventually("the committed offset", TIMEOUT, query);
        assert_eq!(committed.elements()[0].offset(), Offset::Offset(self.count), "{}", self.topic);
        self.group.assign(&self.partition(Offset::Beginning)).unwrap();
        for number in 1..=self.count {
            let read = || Some(self.group.poll(TIMEOUT)?.ok()?.payload()?.to_vec());
            assert_eq!(eventually("a record", TIMEOUT, read), number.to_string().as_bytes(), "{}", self.topic);
        }
        self.group.unassign().unwrap();
    }
}

fn bytes(data: &Path) -> [u64; 2] {
    INTERNAL.map(|topic| KeyedTopic::new(topic).bytes(data))
}

#[test]
fn topics_of_coordinators_are_kept_small_and_hold_what_a_start_needs() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let options = || {
        let options = program::broker().data(&data).set("log.cleaner.backoff.ms", "20");
        ["offsets.topic", "transaction.state.log"].iter().fold(options, |options, topic| {
            options.set(&format!("{topic}.num.partitions"), "1").set(&format!("{topic}.segment.bytes"), SEGMENT_BYTES)
        })
    };
    // Start without compaction, so that all records accumulate.
    let mut broker = options().set("log.cleaner.enable", "false").start();
    let address = broker.kafka();
    // These records are the oldest, and will soon exist only in compacted segments.
    let mut quiet = TxnCounter::start(address, "quiet", "quiet");
    quiet.count_on(1);
    // A long name fills segments with few syncs.
    let mut busy = TxnCounter::start(address, "busy", &"busy".repeat(7_500));
    busy.count_on(35);
    let written = bytes(&data);
    assert!(written.iter().all(|bytes| *bytes > 2_800_000), "{written:?}");

    broker.kill();
    let mut broker = options().listen(address).start();
    for (place, topic) in INTERNAL.iter().enumerate() {
        // The active segment stays as it is.
        until(&format!("{topic} shrinks"), || bytes(&data)[place] < 1_200_000);
    }
    broker.kill();
    let _broker = options().listen(address).start();
    for counting in [&mut quiet, &mut busy] {
        counting.check();
        counting.count_on(2);
        counting.check();
    }
}
