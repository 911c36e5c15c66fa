//! Merges, the expiry of snapshots, and what is deleted afterwards.

use std::fs;

use serde_json::json;

use super::setup::*;
use crate::{fleet::setup::await_health, replay::setup::feed};

/// Adds a reading of a day that is long over, and waits for its commit.
fn add(broker: &Broker, bucket: &Bucket, n: u64) {
    feed(broker, "produce t", &json!({"n": n, "at": "2024-01-01T12:00:00Z", format!("f{n}"): n}).to_string()).success();
    until("the table has the reading", || listed(broker)["rows"] == n + 1 && rows(bucket).len() as u64 == n + 1);
}

fn start(flags: &str) -> (Broker, Bucket) {
    let (broker, bucket) = (broker().start(), Bucket::file());
    cli(&broker, "topic create t -c tidemark.payload.time=value.at").success();
    create(&broker, &bucket, flags);
    (broker, bucket)
}

fn names_in(bucket: &Bucket, folder: &str) -> Vec<String> {
    bucket.objects().into_keys().filter(|name| name.starts_with(folder)).collect()
}

#[test]
fn a_finished_day_becomes_one_file_and_every_kept_snapshot_stays_readable() {
    let (broker, bucket) = start("");
    (0..3).for_each(|n| add(&broker, &bucket, n));
    until("the day is merged", || listed(&broker)["files"] == 1);
    let snapshots = metadata(&bucket)["snapshots"].as_array().unwrap().clone();
    let operations: Vec<_> = snapshots.iter().map(|one| &one["summary"]["operation"]).collect();
    assert_eq!(operations, ["append", "append", "append", "replace"]);
    let counts: Vec<_> = snapshots.iter().map(|one| rows_of(&bucket, one).unwrap().len()).collect();
    assert_eq!(counts, [1, 2, 3, 3]);
    assert_eq!(column(&rows(&bucket), "f1"), json!([null, 1.0, null]));
}

#[test]
fn only_what_was_replaced_or_never_committed_is_deleted() {
    let (broker, bucket) = start("--keep-snapshots 1s");
    add(&broker, &bucket, 0);
    let digits = "0".repeat(24);
    let [orphan, upcoming, foreign] = [
        format!("data/undated-v2-{digits}.parquet"),
        format!("data/undated-v9999-{digits}.parquet"),
        "data/mine.parquet".into(),
    ];
    for name in [&orphan, &upcoming, &foreign] {
        fs::write(bucket.path().unwrap().join(name), "").unwrap();
    }
    (1..3).for_each(|n| add(&broker, &bucket, n));
    until("one snapshot is left", || {
        names_in(&bucket, "data/").len() == 3
            && names_in(&bucket, "manifests/").len() == 2
            && listed(&broker)["files"] == 1
    });
    assert_eq!(names_in(&bucket, "data/")[1..], [foreign, upcoming]);
    assert_eq!(metadata(&bucket)["snapshots"].as_array().unwrap().len(), 1);
    await_readings(&broker, &bucket, 0..3);
}

#[test]
fn a_damaged_file_is_reported_and_not_merged_while_new_rows_arrive() {
    let (broker, bucket) = start("");
    (0..2).for_each(|n| add(&broker, &bucket, n));
    let path = bucket.path().unwrap().join(&names_in(&bucket, "data/")[0]);
    let intact = fs::read(&path).unwrap();
    fs::write(&path, [&intact[..10], b"!", &intact[11..]].concat()).unwrap();
    crate::fleet::setup::await_problem(&broker, "is damaged");
    write(&broker, "other.t", &readings(2..3));
    until("the row arrives", || listed(&broker)["rows"] == 3);
    fs::write(&path, intact).unwrap();
    await_health(&broker);
    await_readings(&broker, &bucket, 0..3);
}
