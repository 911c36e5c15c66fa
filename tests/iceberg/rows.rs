//! Which records a table gets, and in which columns and days.

use std::collections::BTreeSet;

use harness::{
    topics::delete_below,
    transactions::{UNVERIFIED, end, produce, within},
};
use serde_json::json;

use super::setup::*;
use crate::{
    buckets::tiering::setup::{await_cold, tiered},
    edge::sites::await_output,
    fleet::setup::{acknowledge, await_health},
    jobs::damage::produce_undecodable,
    replay::setup::feed,
};

#[test]
fn a_table_begins_with_the_tiered_history_and_takes_new_topics_and_partitions() {
    let (store, bucket) = (Bucket::file(), Bucket::file());
    let broker = tiered(broker(), &store).set("tidemark.remote.topics", "t").start();
    write(&broker, "t", &readings(0..100));
    await_cold(&broker, "t");
    delete_below(&broker, "t", 0, 10);
    write(&broker, "other", &readings(900..901));
    create(&broker, &bucket, "");
    await_readings(&broker, &bucket, 10..100);
    cli(&broker, "topic create new.t -p 2").success();
    write(&broker, "new.t", &readings(100..150));
    await_readings(&broker, &bucket, 10..150);
    cli(&broker, "topic set new.t -p 5").success();
    write(&broker, "new.t", &readings(150..200));
    await_readings(&broker, &bucket, 10..200);
    assert_eq!(listed(&broker)["rows"], 190);
    await_health(&broker);
}

#[test]
fn a_gap_a_bad_batch_and_a_deleted_topic_are_losses_that_stop_no_other_topic() {
    let (broker, bucket) = (broker().start(), Bucket::file());
    for (topic, numbers) in [("a.t", 0..10), ("b.t", 10..20), ("c.t", 20..25), ("complete.t", 25..30)] {
        write(&broker, topic, &readings(numbers));
    }
    create(&broker, &bucket, "");
    await_readings(&broker, &bucket, 0..30);
    cli(&broker, "table delete lake").success();
    write(&broker, "a.t", &readings(30..40));
    delete_below(&broker, "a.t", 0, 14);
    write(&broker, "b.t", &readings(40..45));
    produce_undecodable(&broker, "b.t", 3);
    write(&broker, "b.t", &readings(45..50));
    write(&broker, "c.t", &readings(900..901));
    cli(&broker, "topic delete c.t complete.t").success();
    write(&broker, "c.t", &readings(50..55));
    create(&broker, &bucket, "");
    await_readings(&broker, &bucket, (0..30).chain(34..55));
    for loss in [
        "lacks 4 offsets of a partition, most recently in partition a.t-0",
        "lacks 3 offsets",
        "the last records of c.t, because",
    ] {
        await_output(&broker, "cluster losses", loss);
    }
    acknowledge(&broker);
    let broker = crate::mqtt::setup::power_cut(broker);
    write(&broker, "c.t", &readings(55..70));
    await_readings(&broker, &bucket, (0..30).chain(34..70));
    await_health(&broker);
}

#[test]
fn aborted_and_open_transactions_stay_out() {
    let (broker, bucket) = (broker().set(UNVERIFIED.0, UNVERIFIED.1).start(), Bucket::file());
    write(&broker, "t", &readings(0..1));
    let mut connection = broker.connect();
    for (producer_id, n) in [(1, 7), (2, 1)] {
        assert_eq!(produce(&mut connection, "t", within(producer_id, 0, &json!({"n": n}).to_string())).0, 0);
    }
    create(&broker, &bucket, "");
    await_readings(&broker, &bucket, 0..1);
    for (producer_id, commits) in [(1, false), (2, true)] {
        assert_eq!(end(&mut connection, "t", (producer_id, 0), commits, 0), 0);
    }
    await_readings(&broker, &bucket, 0..2);
}

#[test]
fn rare_fields_get_columns_up_to_the_limit_and_the_others_keep_their_bytes() {
    let (broker, bucket) = (broker().start(), Bucket::file());
    let line =
        |n: u64| if n == 40_000 { json!({"n": n, "rare": true}) } else { json!({"n": n, "text": "x".repeat(60)}) };
    feed(&broker, "produce t", &String::from_iter((0..45_000).map(|n| format!("{}\n", line(n))))).success();
    create(&broker, &bucket, "");
    await_readings(&broker, &bucket, 0..45_000);
    assert_eq!(rows(&bucket).iter().filter(|row| row["rare"] == true).count(), 1);

    let wide = |n: u64| json!({"n": n, "more": serde_json::Map::from_iter((0..600).map(|at| (format!("{n}_{at}"), at.into())))});
    feed(&broker, "produce t", &format!("{}\n{}\n", wide(45_000), wide(45_001))).success();
    await_remark(&broker, "the limit of 1000 fields");
    await_remark(&broker, "1 of its rows did not fit");
    let misfits: Vec<_> = rows(&bucket).into_iter().filter(|row| row["_raw"].is_string()).collect();
    assert_eq!(column(&misfits, "_raw"), json!([wide(45_001).to_string()]));
}

#[test]
fn a_row_belongs_to_the_day_of_its_device_unless_that_is_not_credible() {
    let (broker, bucket) = (broker().start(), Bucket::file());
    cli(&broker, "topic create t -c tidemark.payload.time=value.at").success();
    let times = ["2024-02-29T23:59:59.999Z", "2024-03-01T00:00:00Z", "1970-01-02T00:00:00Z", "2999-01-01T00:00:00Z"];
    let lines = (0..).zip(times).map(|(n, at)| format!("{}\n", json!({"n": n, "at": at})));
    feed(&broker, "produce t", &String::from_iter(lines)).success();
    create(&broker, &bucket, "");
    await_readings(&broker, &bucket, 0..4);
    let day = |name: String| Some(name.strip_prefix("data/")?.split_once("-v")?.0.to_owned());
    let days: BTreeSet<_> = bucket.objects().into_keys().filter_map(day).collect();
    assert_eq!(Vec::from_iter(days), ["2024-02-29", "2024-03-01", "undated"]);
    assert!(rows(&bucket).iter().any(|row| row["_time"] == 1_709_251_199_999_000_i64));
}

#[test]
fn a_history_that_exceeds_the_memory_takes_several_commits_in_which_each_topic_gets_its_turn() {
    let (broker, bucket) = (broker().set("tidemark.memory.bytes", "67108864").start(), Bucket::file());
    let lines = |numbers: std::ops::Range<u64>| {
        String::from_iter(numbers.map(|n| format!("{}\n", json!({"n": n, "pad": "x".repeat(4000)}))))
    };
    feed(&broker, "produce a.t", &lines(0..4000)).success();
    feed(&broker, "produce b.t", &lines(4000..4001)).success();
    create(&broker, &bucket, "--every 1h");
    await_readings(&broker, &bucket, 0..4001);
    let snapshots = metadata(&bucket)["snapshots"].take();
    assert!(snapshots.as_array().unwrap().len() >= 3, "{snapshots}");
    assert!(numbers(&rows_of(&bucket, &snapshots[1]).unwrap()).contains(&4000));
}

#[test]
fn a_topic_that_came_and_went_between_two_commits_is_a_loss_unless_it_was_empty() {
    let (broker, bucket) = (broker().start(), Bucket::file());
    write(&broker, "before.t", &readings(0..1));
    cli(&broker, "topic delete before.t").success();
    create(&broker, &bucket, "");
    cli(&broker, "table delete lake").success();
    write(&broker, "brief.t", &readings(0..1));
    for line in ["topic create empty.t", "topic delete brief.t empty.t"] {
        cli(&broker, line).success();
    }
    create(&broker, &bucket, "--every 1h");
    await_output(&broker, "cluster losses", "the last records of brief.t, because");
    // A new topic does not wait for the interval.
    write(&broker, "new.t", &readings(1..2));
    await_readings(&broker, &bucket, 1..2);
}

#[test]
fn a_deletion_is_reported_ahead_of_the_interval_although_nothing_is_set_aside() {
    let (broker, bucket) = (broker().set("tidemark.undo.ms", "0").start(), Bucket::file());
    write(&broker, "t", &readings(0..1));
    create(&broker, &bucket, "--every 1h");
    await_readings(&broker, &bucket, 0..1);
    write(&broker, "t", &readings(1..2));
    cli(&broker, "topic delete t").success();
    await_output(&broker, "cluster losses", "the last records of t, because");
}
