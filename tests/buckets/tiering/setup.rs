//! Brokers that upload within moments and keep nothing that is uploaded.

use std::{collections::BTreeMap, ops::Range};

use harness::requests::lookup_request;
pub use harness::{Broker, BrokerOptions, block_on, bucket::Bucket, until};

use crate::program::{CommandOutput, against, tidemark_with, with_input};
pub use crate::program::{broker, cli};

pub const LOCAL_START: i64 = -4;
pub const KAFKA_STORAGE_ERROR: i16 = 56;

/// Tiers the topics whose names end with `cold`.
pub fn tiered(options: BrokerOptions, bucket: &Bucket) -> BrokerOptions {
    let options = bucket.env().into_iter().fold(options, |options, (name, value)| options.environment(name, value));
    options
        .argument("--remote")
        .argument(&bucket.url())
        .set("tidemark.remote.topics", "*cold")
        .set("tidemark.remote.upload.ms", "30")
        .set("tidemark.remote.recovery.ms", "-1")
        .set("log.local.retention.bytes", "0")
        .set("log.retention.ms", "-1")
        .set("log.retention.check.interval.ms", "100")
}

pub fn quick_deletion(options: BrokerOptions) -> BrokerOptions {
    options.set("tidemark.remote.delete.delay.ms", "200")
}

/// Returns the offset, the timestamp and the leader epoch, unless there is an error.
pub fn find(broker: &Broker, topic: &str, timestamp: i64) -> Option<(i64, i64, i32)> {
    let response = broker.connect().ask(&lookup_request(topic, timestamp), 9);
    let found = &response.topics[0].partitions[0];
    (found.error_code == 0).then_some((found.offset, found.timestamp, found.leader_epoch))
}

pub fn offset(broker: &Broker, topic: &str, timestamp: i64) -> i64 {
    find(broker, topic, timestamp).map_or(-1, |found| found.0)
}

/// Waits until only the store has the records of a topic's first partition.
pub fn await_cold(broker: &Broker, topic: &str) {
    until(&format!("{topic} has left the disk"), || {
        offset(broker, topic, LOCAL_START) >= offset(broker, topic, -1).max(1)
    });
}

/// Waits until a copy is uploaded up to `end`, and its disk begins at `local_start` or later.
pub fn await_copy(broker: &Broker, topic: &str, local_start: i64, end: i64) {
    until(&format!("{topic} is uploaded"), || {
        offset(broker, topic, -5) == end - 1 && offset(broker, topic, LOCAL_START) >= local_start
    });
}

pub fn lines(numbers: Range<usize>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}

pub fn write(broker: &Broker, topic: &str, numbers: Range<usize>) {
    tidemark_with(broker, &["produce", topic], &lines(numbers)).success();
}

/// Writes at least one new slice to the topic `cold`.
pub fn write_cold(broker: &Broker, numbers: Range<usize>) {
    write(broker, "cold", numbers);
    await_cold(broker, "cold");
}

#[track_caller]
pub fn assert_has(broker: &Broker, topic: &str, numbers: Range<usize>) {
    assert_eq!(cli(broker, &format!("consume {topic}")).success(), lines(numbers));
}

/// Returns the names and the sizes of all slices.
pub fn slices(bucket: &Bucket) -> BTreeMap<String, u64> {
    bucket.objects().into_iter().filter(|(name, _)| name.split('/').count() == 4 && !name.contains("points")).collect()
}

/// Runs `tidemark backup VERB URL`.
pub fn backup(broker: &Broker, verb: &str, bucket: &Bucket) -> CommandOutput {
    let line = format!("backup {verb} {}", bucket.url());
    with_input(bucket.configure(against(broker.kafka(), &Vec::from_iter(line.split(' ')))), "")
}

/// Waits until the check of the cluster fails with a text.
pub fn await_problem(broker: &Broker, text: &str) {
    until(text, || {
        Some(cli(broker, "cluster status --check")).is_some_and(|status| (status.out + &status.err).contains(text))
    });
}

pub fn await_health(broker: &Broker) {
    until("the store has no problem", || cli(broker, "store status --json").out.contains("\"problems\":[]"));
}
