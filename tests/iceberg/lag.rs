//! An operator learns of a table that is behind before retention takes a record.

use std::fs;

use harness::{http::Http, requests::produce};
use tidemark_record::BatchBuilder;

use super::setup::*;
use crate::{
    buckets::tiering::setup::{offset, tiered},
    fleet::setup::{await_health, await_problem},
};

#[test]
fn the_check_the_console_and_the_metrics_show_the_lag_while_the_store_is_away() {
    let (broker, bucket) = (broker().http().start(), Bucket::file());
    cli(&broker, "topic create t -c retention.ms=8000").success();
    write(&broker, "t", &readings(0..10));
    create(&broker, &bucket, "");
    await_readings(&broker, &bucket, 0..10);
    let [folder, away] = ["metadata", "away"].map(|name| bucket.path().unwrap().join(name));
    fs::rename(&folder, &away).unwrap();
    await_problem(&broker, "the table lake gets no rows");
    write(&broker, "t", &readings(10..17));
    await_problem(&broker, "in topic t, which keeps them for 8s");
    let shown = Http::open(&broker).get("/v1/admin/tables").json()["tables"][0].take();
    assert_eq!((&shown["lag"], shown["problems"].as_array().unwrap().len()), (&7.into(), 2), "{shown}");
    for series in [r#"tidemark_table_lag_records{table="lake"} 7"#, r#"tidemark_problems{kind="table"} 2"#] {
        until(series, || broker.metrics().contains(series));
    }
    fs::rename(away, folder).unwrap();
    await_readings(&broker, &bucket, 0..17);
    await_health(&broker);
}

#[test]
fn a_table_does_not_wait_for_its_interval_if_retention_would_come_first() {
    for setting in ["retention.ms=20000", "retention.bytes=2000"] {
        let (broker, bucket) = (broker().start(), Bucket::file());
        cli(&broker, &format!("topic create t -c {setting}")).success();
        write(&broker, "t", &readings(0..1));
        create(&broker, &bucket, "--every 1h");
        await_readings(&broker, &bucket, 0..1);
        write(&broker, "t", &readings(1..100));
        await_readings(&broker, &bucket, 0..100);
    }
}

#[test]
fn retention_and_compaction_spare_new_records_for_the_next_commit() {
    let (store, bucket) = (Bucket::file(), Bucket::file());
    let often = tiered(broker(), &store).set("tidemark.remote.topics", "cold*").set("log.cleaner.backoff.ms", "50");
    let broker = often.start();
    let compacted = "-c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0";
    for line in ["t old cold.t -c retention.ms=86400000".to_owned(), format!("keyed.t keyed {compacted}")] {
        cli(&broker, &format!("topic create {line}")).success();
    }
    write(&broker, "first.t", &readings(0..1));
    create(&broker, &bucket, "--every 1h");
    await_readings(&broker, &bucket, 0..1);
    let send = |topic: &str, n: i64| {
        let mut batch = BatchBuilder::new();
        batch.append_plain(1_000_000_000_000 + 1000 * n, Some(b"one"), Some(b"{}"));
        assert_eq!(produce(&mut broker.connect(), topic, -1, batch.build().unwrap()).error_code, 0);
    };
    ["cold.t", "t", "old"].into_iter().for_each(|topic| send(topic, 0));
    (1..5).for_each(|n| ["keyed.t", "keyed"].into_iter().for_each(|topic| send(topic, n)));
    until("the backlog is uploaded", || offset(&broker, "cold.t", -5) == 0);
    // Retention and compaction get several turns.
    std::thread::sleep(std::time::Duration::from_secs(2));
    let count = |topic: &str| cli(&broker, &format!("consume {topic}")).out.lines().count();
    until("the topics without a table have lost records", || count("old") == 0 && count("keyed") < 4);
    assert_eq!(["t", "cold.t", "keyed.t"].map(count), [1, 1, 4]);
    let deleted = cli(&broker, "table delete lake");
    assert!(deleted.err.contains("a lag of 6"), "{deleted:?}");
    until("nothing spares them any more", || count("t") + count("cold.t") == 0 && count("keyed.t") < 4);
}
