//! Wrong clocks of brokers and of devices lose no records unnoticed, at the edge or in the core.

use harness::{
    Broker, BrokerOptions,
    http::Http,
    now_ms,
    rig::{WALL_CLOCK, WallClock},
    transactions::{latest, produce},
    until,
};
use tidemark_record::BatchBuilder;

use super::pair::{Pair, cli, json, values};
use crate::program::BINARY;

pub const DAY_MS: i64 = 86_400_000;

fn eager() -> BrokerOptions {
    BrokerOptions::new(BINARY).http().set("log.retention.check.interval.ms", "50")
}

fn write_at(broker: &Broker, topic: &str, (id, sequence): (i64, i32), timestamp_ms: i64, value: usize) {
    let mut builder = BatchBuilder::new().producer(id, if id < 0 { -1 } else { 0 }, sequence);
    builder.append_plain(timestamp_ms, None, Some(value.to_string().as_bytes()));
    assert_eq!(produce(&mut broker.connect(), topic, builder.build().unwrap()).0, 0);
}

/// Waits for two rounds of retention, which a topic that keeps nothing shows.
fn await_retention(broker: &Broker) {
    cli(broker, "topic create control --config retention.bytes=0");
    for _ in 0..2 {
        cli(broker, "produce control 0").success();
        until("retention has run", || {
            let partition = &json(broker, "topic describe control")["partitions"][0];
            partition["earliest"] == partition["latest"]
        });
    }
}

#[test]
fn records_that_arrive_while_the_clock_is_in_1970_outlive_its_correction() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("clock");
    let clock = WallClock::right(&file);
    let edge = eager().environment(WALL_CLOCK, file).start();
    cli(&edge, "topic create posted").success();
    cli(&edge, "topic create local").success();
    await_retention(&edge);
    clock.jump(60_000 - now_ms());
    let mut pair = Pair { edge: edge.restart(), core: eager().start() };
    assert_eq!(Http::open(&pair.edge).post("posted", &[], b"1").status, 201);
    // A program on the same machine stamps its record itself, and a client elsewhere has the right time.
    write_at(&pair.edge, "local", (-1, -1), 61_000, 2);
    cli(&pair.edge, "produce right 3").success();
    assert!(cli(&pair.edge, "cluster status").success().contains("set the clock"));
    assert!(pair.edge.metrics().contains("\ntidemark_clock_behind 1"));
    await_retention(&pair.edge);

    clock.jump(0);
    await_retention(&pair.edge);
    assert!(!cli(&pair.edge, "cluster status").success().contains("clock"));
    pair.edge = pair.edge.restart();
    let _mirror = pair.mirror("posted");
    pair.await_equal("posted");
    [&pair.edge, &pair.core].into_iter().for_each(await_retention);
    let kept = [values(&pair.edge, "posted"), values(&pair.edge, "local"), values(&pair.core, "copy.posted")];
    assert_eq!(kept, [[1], [2], [1]]);
}

#[test]
fn the_operator_is_told_about_records_that_have_expired_when_they_arrive() {
    let broker = eager().start();
    cli(&broker, "topic create meter").success();
    write_at(&broker, "meter", (-1, -1), 946_684_800_000, 1);
    let status = cli(&broker, "cluster status").success();
    assert!(status.contains("records arrive in meter-0") && status.contains("LogAppendTime"), "{status}");
    assert!(broker.metrics().contains("\ntidemark_records_expired_on_arrival_total 1"));
}

#[test]
fn a_restart_after_a_promotion_does_not_revive_producers_that_had_expired() {
    let mut pair = Pair { edge: eager().start(), core: eager().start() };
    cli(&pair.edge, "topic create t").success();
    // The first record is recent, so that the core trusts its clock and expires the producers.
    write_at(&pair.edge, "t", (-1, -1), now_ms(), 0);
    (1..5).for_each(|id| write_at(&pair.edge, "t", (id, 0), now_ms() - 2 * DAY_MS, id as usize));
    let mirror = pair.mirror("t");
    pair.await_equal("t");
    await_retention(&pair.core);
    cli(&pair.core, &format!("mirror promote copy.t {}", pair.forward())).success();
    drop(mirror);
    pair.core = pair.core.restart();
    let end = latest(&mut pair.core.connect(), "copy.t", false);
    (1..5).for_each(|id| write_at(&pair.core, "copy.t", (id, 0), now_ms(), 4 + id as usize));
    assert_eq!(values(&pair.core, "copy.t"), (0..9).collect::<Vec<_>>());
    assert_eq!(json(&pair.core, "topic describe copy.t")["partitions"][0]["latest"], end + 4);
}
