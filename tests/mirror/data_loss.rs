//! Failovers, failbacks and holds in the situations where a mistake would lose records.

use std::collections::BTreeSet;

use harness::{
    Broker, BrokerOptions, eventually,
    transactions::{UNVERIFIED, end, fetch, latest, produce},
    until,
    wait::TIMEOUT,
};
use tidemark_mirror::{Promotion, promote, reverse};
use tidemark_record::BatchBuilder;
use tidemark_system::Mutex;
use tokio::{runtime::Runtime, sync::Notify};

use super::{
    pair::{Pair, cli, json, numbers, start, values, write},
    transactions::committed,
};
use crate::program::BINARY;

pub const COMPACTED: &str = "--config cleanup.policy=compact --config segment.bytes=1048576 \
                         --config delete.retention.ms=0 --config min.cleanable.dirty.ratio=0";

/// Starts a pair in which only the edge compacts, and does so at once.
pub fn start_pair() -> Pair {
    let options = || BrokerOptions::new(BINARY).set("log.retention.ms", "-1");
    let edge = options().set(UNVERIFIED.0, UNVERIFIED.1).set("log.cleaner.backoff.ms", "50").start();
    Pair { edge, core: options().set("log.cleaner.enable", "false").start() }
}

fn append(broker: &Broker, topic: &str, mut batch: BatchBuilder, key: &str, value: Option<&str>) {
    batch.append_plain(1_700_000_000_000, Some(key.as_bytes()), value.map(str::as_bytes));
    assert_eq!(produce(&mut broker.connect(), topic, batch.build().unwrap()).0, 0);
}

pub fn put(broker: &Broker, topic: &str, key: &str, value: &str) {
    append(broker, topic, BatchBuilder::new(), key, Some(value));
}

pub fn put_in_transaction(broker: &Broker, topic: &str, producer: i64, sequence: i32, value: &str) {
    append(broker, topic, BatchBuilder::new().producer(producer, 0, sequence).transactional(), value, Some(value));
}

/// Writes padding, which closes the active segment so that it can be compacted.
pub fn roll(broker: &Broker, topic: &str) {
    (0..2).for_each(|_| put(broker, topic, "padding", &"x".repeat(600_000)));
}

pub fn await_compaction_of(broker: &Broker, topic: &str, text: &str) {
    eventually("compaction has removed the record", TIMEOUT, || {
        let batches = fetch(&mut broker.connect(), topic, 0, false, (0, 0)).records?;
        (!batches.is_empty() && !String::from_utf8_lossy(&batches).contains(text)).then_some(())
    });
}

/// Returns the committed values up to `last` without the padding, and checks that no transaction is open.
pub fn read(broker: &Broker, topic: &str, last: &str) -> Vec<String> {
    let records = committed(broker, topic, last);
    assert_eq!(latest(&mut broker.connect(), topic, true), latest(&mut broker.connect(), topic, false));
    records.into_iter().map(|(_, value)| value).filter(|value| !value.starts_with('x')).collect()
}

/// Copies topic `a` up to its end, and stops the mirror.
pub fn mirror_once(pair: &Pair) {
    let _mirror = pair.mirror("a");
    pair.await_equal("a");
}

fn fail_over(pair: &Pair) {
    mirror_once(pair);
    cli(&pair.core, &format!("mirror promote copy.a --now --to {}", pair.core.kafka())).success();
}

/// Makes the edge's topic writable again, and returns the topic with its unmirrored records.
fn fail_back(pair: &Pair) -> Option<String> {
    let prepared = json(&pair.edge, &format!("mirror reverse copy.a {} --prepare-only", pair.backward()));
    let _mirror = start(&format!("mirror reverse copy.a {}", pair.backward()));
    cli(&pair.edge, &format!("mirror promote a {}", pair.backward())).success();
    prepared["unmirrored"].as_str().map(str::to_owned)
}

#[test]
fn a_failback_restores_a_value_that_compaction_replaced_with_an_unmirrored_one() {
    let pair = start_pair();
    cli(&pair.edge, &format!("topic create a -p 1 {COMPACTED}")).success();
    put(&pair.edge, "a", "k", "original");
    put_in_transaction(&pair.edge, "a", 1, 0, "committed late");
    fail_over(&pair);
    assert_eq!(end(&mut pair.edge.connect(), "a", (1, 0), true, 0), 0);
    put(&pair.edge, "a", "k", "unmirrored");
    roll(&pair.edge, "a");
    await_compaction_of(&pair.edge, "a", "original");
    put(&pair.core, "copy.a", "other", "core");
    let backup = fail_back(&pair).unwrap();
    assert_eq!(read(&pair.edge, "a", "core"), ["original", "core"]);
    assert_eq!(read(&pair.edge, &backup, "unmirrored"), ["committed late", "unmirrored"]);
}

#[test]
fn a_transaction_that_the_edge_commits_after_the_fork_point_is_kept_whole() {
    let pair = start_pair();
    cli(&pair.edge, "topic create a -p 1").success();
    put(&pair.edge, "a", "k", "common");
    for (producer, value) in [(1, "first half"), (2, "aborted"), (3, "left open")] {
        put_in_transaction(&pair.edge, "a", producer, 0, value);
    }
    fail_over(&pair);
    put_in_transaction(&pair.edge, "a", 2, 1, "aborted too");
    put_in_transaction(&pair.edge, "a", 1, 1, "second half");
    assert_eq!(end(&mut pair.edge.connect(), "a", (1, 0), true, 0), 0);
    assert_eq!(end(&mut pair.edge.connect(), "a", (2, 0), false, 0), 0);
    put(&pair.core, "copy.a", "k", "core");
    let backup = fail_back(&pair).unwrap();
    assert_eq!(read(&pair.edge, "a", "core"), ["common", "core"]);
    assert_eq!(read(&pair.edge, &backup, "second half"), ["first half", "second half"]);
}

#[test]
fn a_failback_without_a_rebuild_aborts_the_open_transaction() {
    let pair = start_pair();
    cli(&pair.edge, "topic create a -p 1").success();
    put_in_transaction(&pair.edge, "a", 1, 0, "left open");
    put(&pair.edge, "a", "k", "common");
    fail_over(&pair);
    put(&pair.core, "copy.a", "k", "core");
    assert_eq!(fail_back(&pair), None);
    assert_eq!(read(&pair.edge, "a", "core"), ["common", "core"]);
}

#[test]
fn a_reversal_that_is_interrupted_at_each_progress_message_loses_nothing() {
    let pair = start_pair();
    cli(&pair.edge, "topic create a -p 1").success();
    put(&pair.edge, "a", "k", "first");
    // The log is larger than one fetch, so both copies are also interrupted halfway.
    (0..4).for_each(|_| roll(&pair.edge, "a"));
    put(&pair.edge, "a", "k", "common");
    fail_over(&pair);
    put(&pair.edge, "a", "k", "unmirrored");
    put(&pair.core, "copy.a", "k", "core");
    let seen = Mutex::new(BTreeSet::new());
    // Dropping the runtime ends all tasks and connections, like a kill but at a known point.
    let attempt = || {
        Runtime::new().unwrap().block_on(async {
            let (core, edge, interrupt) = (pair.core.client().await, pair.edge.client().await, Notify::new());
            let progress = |line: &str| {
                if seen.lock().insert(line.to_owned()) {
                    interrupt.notify_one();
                }
            };
            tokio::select! {
                biased;
                () = interrupt.notified() => None,
                reversal = reverse(&core, &edge, "copy.a", &progress) => Some(reversal.unwrap()),
            }
        })
    };
    let backup = (0..50).find_map(|_| attempt()).unwrap().unmirrored.unwrap();
    let seen = seen.into_inner();
    assert!(seen.iter().filter(|line| line.starts_with("copying")).count() >= 4, "{seen:?}");
    assert_eq!(committed(&pair.edge, "a", "common").len(), 10);
    assert_eq!(committed(&pair.edge, &backup, "unmirrored"), [(10, "unmirrored".to_owned())]);
    fail_back(&pair);
    assert_eq!(read(&pair.edge, "a", "core"), ["first", "common", "core"]);
}

#[test]
fn a_hold_keeps_tombstones_and_markers_until_they_are_mirrored() {
    let pair = start_pair();
    for (topic, hold) in [("a", true), ("control", false)] {
        cli(&pair.edge, &format!("topic create {topic} -p 1 {COMPACTED} --config tidemark.hold.until.mirrored={hold}"))
            .success();
        put(&pair.edge, topic, "deleted key", "value");
        put_in_transaction(&pair.edge, topic, 1, 0, "aborted");
    }
    mirror_once(&pair);
    for topic in ["a", "control"] {
        append(&pair.edge, topic, BatchBuilder::new(), "deleted key", None);
        assert_eq!(end(&mut pair.edge.connect(), topic, (1, 0), false, 0), 0);
        roll(&pair.edge, topic);
    }
    await_compaction_of(&pair.edge, "control", "deleted key");
    let _mirror = pair.mirror("a");
    let mut core = pair.core.connect();
    until("the marker ends the transaction", || latest(&mut core, "copy.a", true) == 6);
    let from_tombstone = fetch(&mut core, "copy.a", 2, false, (0, 0)).records.unwrap();
    assert!(String::from_utf8_lossy(&from_tombstone).contains("deleted key"));
    await_compaction_of(&pair.edge, "a", "deleted key");
}

#[test]
fn a_promotion_without_the_source_waits_for_a_new_report_without_lag() {
    let pair = start_pair();
    write(&pair.edge, &["a"], numbers(0..10)).success();
    let first = pair.mirror("a");
    pair.await_equal("a");
    until("a report without lag", || pair.status("copy.a")["lag_records"] == 0);
    drop(first);
    // A throttled mirror copies only this large batch.
    put(&pair.edge, "a", &"x".repeat(100_000), "10");
    write(&pair.edge, &["a"], numbers(11..20)).success();
    cli(&pair.edge, "group reset g --to 15 --topic a --yes").success();
    let (run, mirrors) = (format!("mirror run {} --topics a --prefix copy.", pair.forward()), Mutex::new(Vec::new()));
    let progress = |line: &str| {
        let mut mirrors = mirrors.lock();
        match mirrors.len() {
            0 => mirrors.push(start(&format!("{run} --bandwidth 1"))),
            1 if line.contains("records remain") => mirrors.push(start(&run)),
            _ => {}
        }
    };
    let options = Promotion { source: None, now: false, timeout: TIMEOUT };
    let promotion = async { promote(&pair.core.client().await, "copy.a", &options, &progress).await };
    let groups = Runtime::new().unwrap().block_on(promotion).unwrap();
    assert_eq!(mirrors.lock().len(), 2, "the promotion has waited through a report with lag");
    assert_eq!(groups[0].offsets, [(0, 15)]);
    assert!(values(&pair.core, "copy.a").into_iter().eq(0..20));
}
