//! An operator learns of a table that is behind before retention takes a record.

use std::fs;

use harness::http::Http;

use super::setup::*;
use crate::fleet::setup::{await_health, await_problem};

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
