//! A table has each record once, although a log returns to an earlier state.

use harness::{
    topics,
    transactions::{UNVERIFIED, end, produce, within},
};
use tidemark_record::Compression;

use super::setup::*;
use crate::{
    brokers::ThreeBrokers,
    edge::sites::{await_output, core, join},
    fleet::setup::Image,
    operations::setup::{Backups, replaced},
};

/// Writes records with one fixed timestamp to the topic `t`.
fn send(broker: &Broker, values: &[&str]) {
    let records = values.iter().map(|value| (1_790_000_000_000, value));
    topics::append(broker, [(0, topics::batch(Compression::None, records))]);
}

#[test]
fn a_restored_core_skips_what_its_edge_sends_again_and_takes_new_records_at_old_offsets() {
    let (options, bucket) = (core(""), Bucket::file());
    let old = options.clone().start();
    let edge = join(&old, "plant", "");
    write(&edge, "t", &readings(0..10));
    write(&old, "t", &readings(10..20));
    create(&old, &bucket, "");
    await_readings(&old, &bucket, 0..20);
    let backups = Backups::of(&old);
    write(&edge, "t", &readings(20..30));
    write(&old, "t", &readings(30..40));
    await_readings(&old, &bucket, 0..40);

    let new = replaced(options, &backups, old);
    write(&edge, "t", &readings(40..50));
    await_output(&new, "consume plant.t", "49");
    // These end below the table's position, at it, and beyond it.
    write(&new, "t", &readings(50..55));
    cli(&new, "backup confirm");
    await_readings(&new, &bucket, 0..55);
    write(&new, "t", &readings(55..60));
    await_readings(&new, &bucket, 0..60);
    write(&new, "t", &readings(60..70));
    await_readings(&new, &bucket, 0..70);
}

#[test]
fn a_drill_leaves_the_table_alone_and_a_confirmed_restore_takes_it_from_the_old_cluster() {
    let (old, new, bucket) = (broker().start(), broker().start(), Bucket::file());
    write(&old, "t", &readings(0..10));
    create(&old, &bucket, "");
    let backups = Backups::of(&old);
    backups.run(&new, "restore").success();
    // The new log gets exactly as far as the table.
    write(&new, "t", &readings(20..30));
    await_remark(&new, "backup confirm");
    write(&old, "t", &readings(10..20));
    await_readings(&old, &bucket, 0..20);
    cli(&new, "backup confirm").success();
    await_remark(&old, "has taken it over");
    write(&old, "t", &readings(900..910));
    await_readings(&new, &bucket, 0..30);
}

#[test]
fn a_broker_returns_to_an_older_disk_image() {
    let (broker, bucket) = (broker().start(), Bucket::file());
    write(&broker, "t", &readings(0..10));
    create(&broker, &bucket, "");
    let (image, broker) = Image::of(broker);
    write(&broker, "t", &readings(10..20));
    await_readings(&broker, &bucket, 0..20);
    cli(&broker, "table delete lake").success();
    // Both starts from the image use the same leader epoch, and the log passes the table before that looks at it.
    let away = bucket.path().unwrap().join("away");
    std::fs::rename(bucket.path().unwrap().join("metadata"), &away).unwrap();
    let broker = image.roll_back(broker);
    write(&broker, "t", &readings(20..40));
    std::fs::rename(away, bucket.path().unwrap().join("metadata")).unwrap();
    await_readings(&broker, &bucket, 0..40);
}

#[test]
fn the_next_controller_continues_the_table() {
    let (mut three, bucket) = (ThreeBrokers::start(), Bucket::file());
    cli(three.broker(1), "topic create t -p 3 --replication-factor 3").success();
    create(three.broker(1), &bucket, "");
    for round in 0..3 {
        let controller = three.controller();
        let other = controller % 3 + 1;
        write(three.broker(other), "t", &readings(round * 20..round * 20 + 10));
        three.kill(controller);
        write(three.broker(other), "t", &readings(round * 20 + 10..round * 20 + 20));
        await_readings(three.broker(other), &bucket, 0..round * 20 + 20);
        three.start_again(&[controller]);
        crate::fleet::setup::await_health(three.broker(controller));
    }
}

#[test]
fn a_topic_that_is_filled_again_adds_only_the_records_that_differ() {
    let (broker, bucket) = (broker().start(), Bucket::file());
    topics::create(&broker, 1);
    let (odd, not_a_number) = (r#"{"n":3,"s":{"a":1},"s":2}"#, r#"{"n":4,"v":"NaN"}"#);
    send(&broker, &[r#"{"n":0,"v":1}"#, r#"{"n":1,"v":1}"#, r#"{"n":2,"v":1}"#, odd, not_a_number]);
    create(&broker, &bucket, "");
    await_readings(&broker, &bucket, 0..5);
    // The field gets a further column, which the first rows lack.
    topics::write(&broker, 0, &[r#"{"n":5,"v":"off"}"#]);
    await_readings(&broker, &bucket, 0..6);
    topics::recreate(&broker, 1);
    send(&broker, &[r#"{"n":0,"v":1}"#, r#"{"n":1,"v":2}"#, r#"{"n":2,"v":1,"more":1}"#, odd, not_a_number]);
    await_readings(&broker, &bucket, (0..2).chain(1..3).chain(2..6));
}

#[test]
fn a_record_is_recognised_although_it_is_decoded_in_another_way_the_second_time() {
    let (options, bucket) = (core(""), Bucket::file());
    let old = options.clone().start();
    let edge = join(&old, "plant", "");
    write(&edge, "t", "k:oven n=0\n");
    create(&old, &bucket, "");
    until("the table has the first line", || listed(&old)["rows"] == 1);
    let backups = Backups::of(&old);
    write(&edge, "t", "k:oven n=1\n");
    until("the table has both lines", || listed(&old)["rows"] == 2);
    cli(&edge, "topic config set t tidemark.payload=influx").success();

    let new = replaced(options, &backups, old);
    write(&edge, "t", "k:oven n=2\n");
    await_output(&new, "consume plant.t", r#""n":2"#);
    cli(&new, "backup confirm").success();
    until("the table is up to date", || listed(&new)["lag"] == 0 && listed(&new)["rows"].as_i64() >= Some(3));
    assert_eq!(column(&rows(&bucket), "_offset"), serde_json::json!([0, 1, 2]));
}

#[test]
fn other_records_with_the_offsets_and_timestamps_that_a_restore_has_lost_all_arrive() {
    let (old, bucket) = (broker().start(), Bucket::file());
    topics::create(&old, 1);
    send(&old, &[r#"{"n":0}"#]);
    create(&old, &bucket, "");
    let backups = Backups::of(&old);
    send(&old, &[r#"{"n":1}"#, r#"{"n":2,"more":1}"#, r#"{"n":3}"#]);
    await_readings(&old, &bucket, 0..4);
    let new = replaced(broker(), &backups, old);
    // The log ends where it did, and only the last record is the same.
    send(&new, &[r#"{"n":1,"more":1}"#, r#"{"n":2}"#, r#"{"n":3}"#]);
    cli(&new, "backup confirm").success();
    await_readings(&new, &bucket, [0, 1, 1, 2, 2, 3].into_iter());
}

/// Writes the reading `n` in a transaction, so that it and a marker take two offsets.
fn transact(broker: &Broker, n: i64, commits: bool) {
    let mut connection = broker.connect();
    assert_eq!(produce(&mut connection, "t", within(n, 0, &format!(r#"{{"n":{n}}}"#))).0, 0);
    assert_eq!(end(&mut connection, "t", (n, 0), commits, 0), 0);
}

/// The image has the reading 0, and loses what `lost` writes. The table does not see the log before `other` has written to it.
fn rewrite_from_image(lost: impl Fn(&Broker, &Bucket), other: impl Fn(&Broker)) -> (Broker, Bucket) {
    let (broker, bucket) = (broker().set(UNVERIFIED.0, UNVERIFIED.1).start(), Bucket::file());
    topics::create(&broker, 1);
    send(&broker, &[r#"{"n":0}"#]);
    create(&broker, &bucket, "");
    let (image, mut broker) = Image::of(broker);
    lost(&broker, &bucket);
    broker.kill();
    let [folder, away] = ["metadata", "away"].map(|name| bucket.path().unwrap().join(name));
    std::fs::rename(&folder, &away).unwrap();
    let broker = image.roll_back(broker);
    other(&broker);
    std::fs::rename(away, folder).unwrap();
    (broker, bucket)
}

#[test]
fn an_older_image_gets_other_records_up_to_the_old_end_and_with_the_old_timestamps() {
    let lost = |broker: &Broker, bucket: &Bucket| {
        send(broker, &[r#"{"n":1}"#]);
        await_readings(broker, bucket, 0..2);
    };
    let (broker, bucket) = rewrite_from_image(lost, |broker| send(broker, &[r#"{"n":2}"#]));
    await_readings(&broker, &bucket, 0..3);
}

#[test]
fn an_older_image_gets_a_marker_where_the_last_row_was() {
    let lost = |broker: &Broker, bucket: &Bucket| {
        send(broker, &[r#"{"n":1}"#, r#"{"n":2}"#]);
        await_readings(broker, bucket, 0..3);
    };
    let (broker, bucket) = rewrite_from_image(lost, |broker| transact(broker, 3, true));
    await_readings(&broker, &bucket, 0..4);
}

#[test]
fn an_older_image_gets_records_where_an_aborted_transaction_was() {
    let lost = |broker: &Broker, bucket: &Bucket| {
        await_readings(broker, bucket, 0..1);
        let before = metadata(bucket);
        transact(broker, 7, false);
        until("the table passes the transaction", || metadata(bucket) != before);
    };
    let (broker, bucket) = rewrite_from_image(lost, |broker| send(broker, &[r#"{"n":1}"#, r#"{"n":2}"#]));
    await_readings(&broker, &bucket, 0..3);
}

#[test]
fn a_copy_gets_a_record_with_another_field_after_both_sides_have_gone_back() {
    let (options, bucket) = (core(""), Bucket::file());
    let old = options.clone().start();
    let edge = join(&old, "plant", "");
    topics::create(&edge, 1);
    send(&edge, &[r#"{"n":0}"#]);
    create(&old, &bucket, "");
    await_readings(&old, &bucket, 0..1);
    let backups = Backups::of(&old);
    let (image, mut edge) = Image::of(edge);
    send(&edge, &[r#"{"n":1}"#, r#"{"n":2,"e":{}}"#]);
    await_readings(&old, &bucket, 0..3);
    send(&edge, &[r#"{"n":3,"e":{"a":1}}"#]);
    await_readings(&old, &bucket, 0..4);
    edge.kill();
    let new = replaced(options, &backups, old);
    let edge = image.roll_back(edge);
    send(&edge, &[r#"{"n":1,"more":1}"#, r#"{"n":2,"e":{}}"#, r#"{"n":3,"e":{"a":1}}"#]);
    await_output(&new, "consume plant.t", r#""n":3"#);
    cli(&new, "backup confirm").success();
    await_readings(&new, &bucket, [0, 1, 1, 2, 3].into_iter());
}
