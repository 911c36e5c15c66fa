//! The edge's log as a queue: `tidemark.hold.*`, and the bandwidth limit while the mirror catches up.

use harness::{
    Broker, BrokerOptions, Process, eventually,
    http::Http,
    transactions::{batch, latest, produce},
    until,
    wait::TIMEOUT,
};
use kafka_protocol::error::ResponseError;

use super::pair::{Pair, cli, json, metric, write};
use crate::program::{BINARY, command};

const HOLD: &str = "--config tidemark.hold.until.mirrored=true";

fn eager_pair() -> Pair {
    let options = BrokerOptions::new(BINARY).set("log.retention.check.interval.ms", "50");
    let core = BrokerOptions::new(BINARY).set("log.retention.ms", "-1").set("log.cleaner.enable", "false").start();
    Pair { edge: options.set("log.cleaner.backoff.ms", "50").start(), core }
}

/// Produces a record of 100 kB that is years old, and returns the error code.
fn produce_old(broker: &Broker, topic: &str) -> i16 {
    produce(&mut broker.connect(), topic, batch(-1, -1, -1, &"x".repeat(100_000)).build().unwrap()).0
}

fn earliest(broker: &Broker, topic: &str) -> i64 {
    json(broker, &format!("topic describe {topic}"))["partitions"][0]["earliest"].as_i64().unwrap()
}

#[test]
fn expired_records_are_held_until_they_are_mirrored_and_a_full_hold_refuses_more() {
    let mut pair = eager_pair();
    cli(&pair.edge, &format!("topic create held -p 1 {HOLD} --config tidemark.hold.bytes=1048576")).success();
    cli(&pair.edge, "topic create control -p 1").success();
    let fill = |edge: &Broker| {
        (0..10).for_each(|_| assert_eq!(produce_old(edge, "held"), 0));
        assert_eq!(produce_old(edge, "held"), ResponseError::KafkaStorageError.code());
    };
    fill(&pair.edge);
    for end in 1..3 {
        assert_eq!(produce_old(&pair.edge, "control"), 0);
        until("retention has run", || earliest(&pair.edge, "control") == end);
    }
    assert_eq!(earliest(&pair.edge, "held"), 0);
    let mirror = pair.mirror("held");
    until("the records are released", || earliest(&pair.edge, "held") == 10);
    assert_eq!(cli(&pair.core, "consume copy.held").success().lines().count(), 10);

    // Records that are mirrored but not deleted do not count towards the limit, even after a restart.
    cli(&pair.edge, "topic config set held retention.ms=-1").success();
    for _ in 0..15 {
        until("the hold has space", || produce_old(&pair.edge, "held") == 0);
    }
    let large = || batch(-1, -1, -1, &"x".repeat(900_000)).build().unwrap();
    until("the hold is empty", || produce(&mut pair.edge.connect(), "held", large()).0 == 0);
    drop(mirror);
    pair.edge = pair.edge.restart();
    assert_eq!(produce(&mut pair.edge.connect(), "held", batch(-1, -1, -1, "small").build().unwrap()).0, 0);
    assert_eq!(earliest(&pair.edge, "held"), 10);
}

#[test]
fn a_full_hold_can_drop_the_oldest_records_which_become_a_gap() {
    let pair = Pair::start();
    let full = "--config tidemark.hold.bytes=1048576 --config tidemark.hold.full=drop-oldest";
    cli(&pair.edge, &format!("topic create held -p 1 {HOLD} {full}")).success();
    (0..30).for_each(|_| assert_eq!(produce_old(&pair.edge, "held"), 0));
    let start =
        eventually("records are dropped", TIMEOUT, || Some(earliest(&pair.edge, "held")).filter(|at| *at >= 20));
    assert!(start <= 23, "at least three quarters of the limit stay, but the log starts at {start}");
    let _mirror = pair.mirror("held");
    let gaps = pair.await_equal("held")["gaps"].take();
    assert_eq!(gaps, serde_json::json!([{ "topic": "copy.held", "partition": 0, "from": 0, "to": start }]));
}

#[test]
fn held_records_are_compacted_only_after_they_are_mirrored() {
    let pair = eager_pair();
    let compacted = "-p 1 --config cleanup.policy=compact --config segment.bytes=1048576";
    for (topic, hold) in [("held", HOLD), ("control", "")] {
        cli(&pair.edge, &format!("topic create {topic} {compacted} {hold}")).success();
        write(&pair.edge, &[topic, "--key-separator", ":"], (0..30).map(|_| format!("k:{}", "x".repeat(100_000))))
            .success();
    }
    let count = |broker, topic| cli(broker, &format!("consume {topic}")).success().lines().count();
    until("compaction has run", || count(&pair.edge, "control") < 30);
    assert_eq!(count(&pair.edge, "held"), 30);
    let _mirror = pair.mirror("held");
    until("the records are released", || count(&pair.edge, "held") < 30);
    pair.await_equal("held");
    assert_eq!(count(&pair.core, "copy.held"), 30);
}

#[test]
fn a_throttled_mirror_shows_its_lag_and_catches_up_when_the_limit_is_lifted() {
    let pair = Pair::start();
    cli(&pair.edge, "topic create a -p 1").success();
    (0..10).for_each(|_| assert_eq!(produce_old(&pair.edge, "a"), 0));
    let line = format!("mirror run {} --topics a --prefix copy. --bandwidth 100 --metrics 127.0.0.1:0", pair.forward());
    let mirror = Process::start(command(&line.split(' ').collect::<Vec<_>>()));
    let address = mirror.await_line(TIMEOUT, |line| line.split_once("http://")?.1.split_once('/')?.0.parse().ok());
    let address = address.unwrap();
    let value = |name| metric(&String::from_utf8(Http::connect(address).get("/metrics").body).unwrap(), name, "copy.a");
    until("one batch is copied", || value("record_count_total") == Some(1.0));
    let status = eventually("a report", TIMEOUT, || Some(pair.status("copy.a")).filter(|now| now["lag_records"] == 9));
    assert!((900_000..910_000).contains(&status["lag_bytes"].as_i64().unwrap()), "{status}");
    assert!(status["lag_ms"].as_i64() > Some(0), "{status}");
    assert_eq!((latest(&mut pair.core.connect(), "copy.a", false), value("lag_records")), (1, Some(9.0)));
    assert!(cli(&pair.core, "mirror limit 1MB --source nope").failed().contains("no copies from cluster nope"));
    assert_eq!(json(&pair.core, "mirror limit 80Mbit")["limit"], 10_000_000);
    until("the rest is copied", || value("record_count_total") == Some(10.0));
    for name in ["byte_count_total", "byte_rate", "record_rate", "record_age_ms_max", "replication_latency_ms_avg"] {
        assert!(value(name) > Some(0.0), "{name}");
    }
}
