//! Offsets that no worker finishes are counted, whatever happens to the log.

use harness::{
    now_ms, topics,
    transactions::{self, UNVERIFIED},
};
use tidemark_record::{BatchBuilder, Compression};

use super::worker::*;
use crate::program::{broker, cli};

#[test]
fn retention_and_expiry_are_counted_while_no_worker_runs() {
    let broker = start(10);
    let records = receive(&broker, 2);
    settle(&broker, "release", &records[..1]);
    topics::delete_below(&broker, "t", 0, 10);
    await_metric(&broker, "removed", 9);
    settle(&broker, "acknowledge", &records[1..]);
    cli(&broker, "queue set q --max-age 1h --dead-letters dlq.t --max-in-progress 100").success();
    let ages = std::iter::repeat_n(7_200_000, 250).chain([0]);
    topics::append(&broker, [(0, topics::batch(Compression::Lz4, ages.map(|age_ms| (now_ms() - age_ms, "v"))))]);
    assert_eq!(letters(&broker, 250).len(), 250);
    await_metric(&broker, "expired", 250);
    assert_eq!(counts(&broker, ["removed", "expired", "accepted", "waiting"]), [9, 250, 1, 1]);
    cli(&broker, "queue redrive q").success();
    assert_eq!(cli(&broker, "consume t --queue q -n 251").success().lines().count(), 251);
}

#[test]
fn markers_and_aborted_records_are_skipped_and_an_open_transaction_waits() {
    let broker = broker().http().set(UNVERIFIED.0, UNVERIFIED.1).start();
    cli(&broker, "topic create t --config retention.ms=-1").success();
    cli(&broker, "queue set q --isolation read_committed").success();
    let connection = &mut broker.connect();
    for (sequence, commits) in [(0, Some(false)), (1, Some(true)), (2, None)] {
        assert_eq!(transactions::produce(connection, "t", transactions::within(7, sequence, "v")).0, 0);
        commits.inspect(|commits| assert_eq!(transactions::end(connection, "t", (7, 0), *commits, 0), 0));
    }
    assert_eq!(offsets(&receive(&broker, 9)), [2]);
    let mut waiting = begin(&broker, "receive", &serde_json::json!({"wait": "4s"}));
    transactions::end(connection, "t", (7, 0), true, 0);
    assert_eq!(waiting.receive().json()["records"][0]["offset"], 4);
    assert_eq!(counts(&broker, ["skipped", "waiting"]), [4, 0]);
}

#[test]
fn the_gaps_of_compaction_never_reach_a_worker() {
    let broker = broker().http().set("log.cleaner.backoff.ms", "50").start();
    cli(
        &broker,
        "topic create t --config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0",
    )
    .success();
    for (later_ms, keys) in [(0, "abacdc"), (500, "z")] {
        let mut batch = BatchBuilder::new().compression(Compression::Snappy, None);
        keys.bytes().for_each(|key| batch.append_plain(now_ms() - 1000 + later_ms, Some(&[key]), Some(b"v")));
        topics::append(&broker, [(0, batch.build().unwrap())]);
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
    harness::until("the log is compacted", || cli(&broker, "consume t").out.lines().count() == 5);
    assert_eq!([3, 9].map(|max| offsets(&receive(&broker, max))), [vec![1, 2, 4], vec![5, 6]]);
    assert_eq!(counts(&broker, ["skipped", "waiting"]), [2, 0]);
}

#[test]
fn a_topic_that_is_created_again_is_read_from_its_start() {
    let broker = start(3);
    let old = receive(&broker, 3);
    topics::recreate(&broker, 1);
    produce(&broker, 0..2);
    assert_eq!(offsets(&receive(&broker, 9)), [0, 1]);
    assert_eq!(post(&broker, "acknowledge", &receipts(&old)).status, 409);
    assert_eq!(counts(&broker, ["in_progress", "accepted"]), [2, 0]);
}

#[test]
fn records_that_reuse_the_offsets_of_a_lost_log_are_delivered() {
    let mut broker = broker().http().start();
    cli(&broker, "topic create t --config tidemark.storage=volatile").success();
    produce(&broker, 0..3);
    cli(&broker, "queue set q --dead-letters dlq.t").success();
    settle(&broker, "reject", &receive(&broker, 3)[1..]);
    letters(&broker, 2);
    broker.kill();
    let broker = broker.restart();
    produce(&broker, 3..8);
    assert_eq!(
        receive(&broker, 9).iter().map(|record| &record["value"]).collect::<Vec<_>>(),
        ["3", "4", "5", "6", "7"]
    );
    assert!(counts(&broker, ["removed"])[0] >= 1);
    cli(&broker, "queue redrive q --no-append").fails_with("2 not redriven");
}
