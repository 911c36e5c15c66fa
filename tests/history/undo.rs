//! A single broker undoes a deletion or a shortened retention.

use std::path::PathBuf;

use harness::{
    files::{files, flip},
    requests::delete_records,
    transactions,
};

use super::setup::*;
use crate::mqtt::setup::{options, power_cut};

fn segments_set_aside(broker: &Broker) -> Vec<PathBuf> {
    let children = |dir: PathBuf| std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    children(broker.data().join("set-aside"))
        .flat_map(children)
        .filter(|path| path.extension() == Some("log".as_ref()))
        .collect()
}

#[test]
fn a_deleted_topic_returns_after_a_power_cut_with_its_offsets_settings_and_groups() {
    let broker = with_orders(eager(options()), "--partitions 2 --config retention.ms=400d");
    delete_records(&mut broker.connect(), "orders", 10);
    assert_has(&broker, "orders --group billing --max 90", 10..100);
    assert_has(&broker, "orders --queue workers --from earliest --max 5", 10..15);
    let before = cli(&broker, "consume orders --json").success();
    says(&broker, "topic delete orders --dry-run", "290 records (365 days old)");
    says(&broker, "topic delete orders", "for 24 hours");
    says(&broker, "topic list --deleted", "orders: 290 records (365 days old)");
    let broker = power_cut(broker);
    says(&broker, "topic restore orders", "nothing was changed");
    assert!(!cli(&broker, "topic list").success().contains("orders"));
    says(&broker, "topic restore orders --yes", "restored with 290 records");
    let broker = power_cut(broker);
    says(&broker, "topic restore orders --yes", "already restored");
    says(&broker, "topic config get orders", "retention.ms=34560000000");
    assert_eq!(cli(&broker, "consume orders --json").success(), before);
    assert_has(&broker, "orders --group billing --max 5", 100..105);
    assert_has(&broker, "orders --queue workers --max 5", 15..20);
    write_old(&broker, "orders", 300..310);
    assert_keeps(&broker, "orders", 10..310);
}

#[test]
fn a_mistyped_retention_acts_at_once_and_costs_nothing() {
    let broker = with_orders(broker(), "--config retention.ms=-1");
    says(
        &broker,
        "topic config set orders retention.ms=365",
        "loses 300 records (365 days old) under its retention of 365 ms",
    );
    await_start(&broker, "orders", 300);
    write(&broker, "orders", 300..310);
    await_start(&broker, "orders", 310);
    cli(&broker, "topic config set orders retention.ms=400d").success();
    write(&broker, "orders", 310..320);
    let broker = broker.restart();
    cli(&broker, "topic restore orders --yes").fails_with("--as orders-old");
    cli(&broker, "topic restore orders --as orders-old --yes").success();
    assert_has(&broker, "orders-old", 0..310);
    assert_has(&broker, "orders", 310..320);
    says(&broker, "topic restore orders --replace --yes", "stay at their offsets");
    says(&broker, "topic restore orders --replace --yes", "already restored");
    says(&broker, "topic config get orders", "retention.ms=34560000000");
    assert_keeps(&broker, "orders", 0..320);
}

#[test]
fn a_deleted_topic_keeps_a_shorter_retention_that_has_removed_nothing() {
    let broker = with_orders(forever(broker()), "");
    cli(&broker, "topic config set orders retention.ms=400d").success();
    cli(&broker, "topic delete orders").success();
    cli(&broker, "topic restore orders --yes").success();
    says(&broker, "topic config get orders", "retention.ms=34560000000");
}

#[test]
fn ordinary_expiry_and_delete_records_set_nothing_aside() {
    let broker = with_orders(broker(), "");
    await_start(&broker, "orders", 300);
    cli(&broker, "topic config set orders retention.ms=1d").success();
    write_old(&broker, "orders", 300..310);
    await_start(&broker, "orders", 310);
    write(&broker, "orders", 310..320);
    delete_records(&mut broker.connect(), "orders", 320);
    cli(&broker, "topic restore orders").fails_with("no deleted records");
    assert!(!broker.data().join("set-aside").exists());
}

#[test]
fn records_go_for_good_on_request_after_their_time_and_on_a_full_disk() {
    for lines in [
        ["topic delete orders", "topic delete orders --permanently"],
        ["topic delete orders", "cluster config set tidemark.undo.ms=1"],
        ["topic config set orders retention.bytes=0", "topic config set orders retention.bytes=0 --permanently"],
        ["topic config unset orders retention.ms", "cluster config set tidemark.undo.ms=1"],
    ] {
        let broker = with_orders(broker(), "--config retention.ms=-1");
        says(&broker, lines[0], "300 records");
        until("the records are set aside", || !segments_set_aside(&broker).is_empty());
        says(&broker, lines[1], "deletes 300 records (365 days old) that topic orders has lost earlier");
        until("they are gone", || segments_set_aside(&broker).is_empty());
        cli(&broker, "topic restore orders").fails_with("no deleted records");
    }
    let mut first = with_orders(forever(broker()), "");
    first.kill();
    let full = broker().data(first.data()).set("tidemark.disk.reserve.bytes", &(1_u64 << 60).to_string()).start();
    cli(&full, "topic delete orders").success();
    until("the space is free", || segments_set_aside(&full).is_empty());
    cli(&full, "topic restore orders")
        .fails_with("offsets 0 to 299 of partition 0 cannot be restored, because a nearly full disk");
}

#[test]
fn a_new_topic_with_the_name_makes_way_only_on_request_and_can_return_too() {
    let broker = with_orders(forever(broker()), "");
    cli(&broker, "topic delete orders").success();
    write(&broker, "orders", 900..905);
    cli(&broker, "topic restore orders --yes").fails_with("--replace");
    says(&broker, "topic restore orders --replace --yes", "deletes the present topic orders with its 5 records");
    says(&broker, "topic restore orders --replace --yes", "already restored");
    cli(&broker, "topic restore orders --as newer --yes").success();
    assert_has(&broker, "orders", 0..300);
    assert_has(&broker, "newer", 900..905);
}

#[test]
fn an_interrupted_restore_keeps_its_topic_closed_and_its_records_beyond_their_time() {
    let broker = with_orders(forever(broker()), "");
    cli(&broker, "topic delete orders").success();
    begin_restore(&broker, "orders");
    cli(&broker, "cluster config set tidemark.undo.ms=0").success();
    let broker = broker.restart();
    await_problem(&broker, "topic orders is closed");
    assert_eq!(offset(&broker, "orders", -1), -1);
    let backups = tempfile::tempdir().unwrap();
    says(&broker, &format!("backup create {}", backups.path().display()), "lacks topic orders");
    cli(&broker, "topic restore orders --yes").success();
    assert_keeps(&broker, "orders", 0..300);
}

#[test]
fn damage_ends_a_restore_unless_it_is_forced() {
    let broker = with_orders(forever(broker()), "");
    write(&broker, "orders", 300..310);
    flip(&files(&broker.data().join("orders-0"), "log")[0], 1000);
    cli(&broker, "topic delete orders").success();
    cli(&broker, "topic restore orders --yes").fails_with("offsets 0 to 299 of partition 0");
    says(&broker, "topic restore orders --yes --force", "restored with 10 records");
    assert_has(&broker, "orders --from 300", 300..310);
}

#[test]
fn an_open_transaction_is_aborted_and_a_producer_may_begin_again() {
    let broker = broker()
        .set(transactions::UNVERIFIED.0, transactions::UNVERIFIED.1)
        .set("log.retention.check.interval.ms", "300000")
        .start();
    cli(&broker, "topic create orders").success();
    let first_batch = |timestamp: i64| {
        harness::requests::changed(
            &harness::topics::batch(tidemark_record::Compression::None, [(timestamp, "7")]),
            &[(43, &5_i64.to_be_bytes()), (51, &[0; 6])],
        )
    };
    assert_eq!(transactions::produce(&mut broker.connect(), "orders", first_batch(harness::now_ms() - 9)), (0, 0));
    assert_eq!(transactions::produce(&mut broker.connect(), "orders", transactions::within(6, 0, "open")), (0, 1));
    cli(&broker, "topic delete orders").success();
    says(&broker, "topic restore orders --yes", "count as aborted");
    assert_eq!(transactions::produce(&mut broker.connect(), "orders", first_batch(harness::now_ms())), (0, 3));
    assert_eq!(cli(&broker, "consume orders --read-committed").success(), "7\n7\n");
}

#[test]
fn the_end_of_a_hold_is_counted_and_can_be_undone() {
    let broker = with_orders(broker(), "--config tidemark.hold.until.mirrored=true");
    assert_keeps(&broker, "orders", 0..300);
    says(&broker, "topic config unset orders tidemark.hold.until.mirrored", "loses 300 records (365 days old)");
    await_start(&broker, "orders", 300);
    says(&broker, "topic restore orders --yes", "tidemark.hold.until.mirrored=true");
    assert_keeps(&broker, "orders", 0..300);
}

#[test]
fn unmirrored_records_that_a_new_limit_drops_can_return() {
    let broker = broker().start();
    let settings = "--config tidemark.hold.until.mirrored=true --config tidemark.hold.bytes=100MB";
    cli(&broker, &format!("topic create orders {settings} --config segment.bytes=1048576")).success();
    let records = format!("{}\n", "x".repeat(100_000)).repeat(40);
    crate::program::tidemark_with(&broker, &["produce", "orders"], &records).success();
    let line = "topic config set orders tidemark.hold.full=drop-oldest tidemark.hold.bytes=1048576";
    says(&broker, line, "beyond tidemark.hold.bytes, unless a mirror has copied them");
    until("records are dropped", || offset(&broker, "orders", -2) > 0);
    says(&broker, "topic restore orders --replace --yes", "tidemark.hold.full=refuse");
    assert!(cli(&broker, "consume orders").success() == records);
}

#[test]
fn a_shorter_lag_of_compaction_is_counted() {
    let broker = with_orders(forever(broker()), "");
    cli(&broker, "topic config set orders cleanup.policy=compact min.compaction.lag.ms=400d").success();
    says(
        &broker,
        "topic config set orders min.compaction.lag.ms=1d --dry-run",
        "300 records (365 days old), of which compaction",
    );
}

#[test]
fn a_permanent_change_also_deletes_the_topic_from_which_this_one_was_restored() {
    let broker = with_orders(forever(broker()), "");
    cli(&broker, "topic delete orders").success();
    cli(&broker, "topic restore orders --yes").success();
    says(&broker, "topic config set orders retention.ms=1 --permanently", "also deletes 300 records");
    until("nothing is left", || segments_set_aside(&broker).is_empty() && offset(&broker, "orders", -2) == 300);
}
