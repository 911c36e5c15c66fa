//! Year-old records, and brokers whose retention runs all the time.

use std::{
    ops::Range,
    sync::atomic::{AtomicUsize, Ordering},
};

pub use harness::{Broker, BrokerOptions, until};
use harness::{block_on, now_ms, requests, topics::batch};
use tidemark_client::wire::undo::{BEGIN, RestoreTopicRequest};
use tidemark_record::Compression;

pub use crate::{
    brokers::ThreeBrokers,
    buckets::tiering::setup::{assert_has, await_problem, offset, write},
    program::cli,
};

pub const YEAR_MS: i64 = 365 * 86_400_000;

pub fn eager(options: BrokerOptions) -> BrokerOptions {
    options.set("log.retention.check.interval.ms", "100")
}

pub fn broker() -> BrokerOptions {
    eager(crate::program::broker())
}

pub fn forever(options: BrokerOptions) -> BrokerOptions {
    options.set("log.retention.ms", "-1")
}

/// Writes year-old records to the first partition, which this broker must lead.
pub fn write_old(broker: &Broker, topic: &str, numbers: Range<usize>) {
    let records = batch(Compression::None, numbers.map(|number| (now_ms() - YEAR_MS, number.to_string())));
    until("the leader takes the records", || {
        requests::produce(&mut broker.connect(), topic, -1, records.clone()).error_code == 0
    });
}

/// Creates `orders` with 300 year-old records.
pub fn with_orders(options: BrokerOptions, flags: &str) -> Broker {
    with_history(options, "orders", flags)
}

/// Creates a topic with 300 year-old records.
pub fn with_history(options: BrokerOptions, topic: &str, flags: &str) -> Broker {
    let broker = options.start();
    cli(&broker, &format!("topic create {topic} {flags}")).success();
    write_old(&broker, topic, 0..300);
    // A broker that starts with only old records distrusts its clock, and lets nothing expire.
    write(&broker, "recent", 0..1);
    broker
}

/// Waits until a whole round of retention has run on a broker, which three expired records prove.
pub fn await_retention(broker: &Broker, id: usize) {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let topic = format!("witness-{}", NEXT.fetch_add(1, Ordering::Relaxed));
    cli(
        broker,
        &format!("topic create {topic} --replication-factor 1 --config retention.ms=1 --config cleanup.policy=delete"),
    )
    .success();
    cli(broker, &format!("partition move {topic} --to {id}")).success();
    for end in 1..=3 {
        write_old(broker, &topic, 0..1);
        await_start(broker, &topic, end);
    }
    cli(broker, &format!("topic delete {topic} --permanently")).success();
}

pub fn await_start(broker: &Broker, topic: &str, start: i64) {
    until(&format!("{topic} starts at {start}"), || offset(broker, topic, -2) == start);
}

/// Takes the first step of the restore of the only deleted topic, as a command that is interrupted does.
pub fn begin_restore(broker: &Broker, name: &str) {
    let id = cli(broker, "topic list --deleted --json").json()["id"].as_str().unwrap().parse().unwrap();
    let request =
        RestoreTopicRequest { step: BEGIN, name: name.into(), restore_id: id, source_id: id, ..Default::default() };
    block_on(async { broker.client().await.admin().restore_topic(&request).await.unwrap() });
}

/// Runs a command that must succeed, and say something on stdout or stderr.
#[track_caller]
pub fn says(broker: &Broker, line: &str, text: &str) {
    let output = cli(broker, line);
    assert!(
        output.code == Some(0) && (output.out.contains(text) || output.err.contains(text)),
        "`{line}` lacks {text:?}: {output:?}"
    );
}

/// Checks a topic of a single broker after a round of retention.
#[track_caller]
pub fn assert_keeps(broker: &Broker, topic: &str, numbers: Range<usize>) {
    await_retention(broker, 1);
    assert_has(broker, topic, numbers);
}
