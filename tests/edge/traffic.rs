//! How the link spends its bytes: priorities, budgets, compression, and queries that run at the edge.

use std::time::Duration;

use harness::{
    Broker, now_ms, requests,
    rig::{LinkShape, Random, SlowLink},
    topics::batch,
    transactions::latest,
    until,
};
use serde_json::json;
use tidemark_client::Compression;

use super::sites::*;
use crate::{
    program::cli,
    replay::setup::{Table, numbers, objects, readings, run, write},
};

/// Returns the core, its edge `a` and their link.
fn linked(flags: &str) -> (Broker, Broker, SlowLink) {
    let link = SlowLink::start();
    let (options, port) = core_behind(link.address());
    link.set_target(port);
    let core = options.start();
    let edge = join(&core, "a", flags);
    (core, edge, link)
}

/// Writes records that cannot be compressed.
fn write_noise(broker: &Broker, topic: &str, records: usize, bytes: usize) {
    let (random, mut connection) = (Random::seeded(1), broker.connect());
    for _ in 0..records {
        let value: Vec<u8> = (0..bytes).map(|_| random.below(256) as u8).collect();
        assert_eq!(
            requests::produce(&mut connection, topic, -1, batch(Compression::None, [(now_ms(), value)])).error_code,
            0
        );
    }
}

fn end(broker: &Broker, topic: &str) -> i64 {
    latest(&mut broker.connect(), topic, false)
}

/// Creates a topic with high priority and an ordinary one for each direction, each with one record.
fn with_topics(core: &Broker, edge: &Broker) {
    for (source, topic, target, copy) in [(edge, "up", core, "a.up"), (core, "to.a.down", edge, "down")] {
        cli(source, &format!("topic create {topic}-high -c tidemark.link.priority=high")).success();
        cli(source, &format!("topic create {topic} -c max.message.bytes=6000000")).success();
        for suffix in ["", "-high"] {
            produce(source, &format!("{topic}{suffix}"), "1");
            await_values(target, &format!("{copy}{suffix}"), "1");
        }
    }
}

fn exchange(core: &Broker, edge: &Broker, suffix: &str) {
    produce(edge, &format!("up{suffix}"), "2");
    produce(core, &format!("to.a.down{suffix}"), "2");
    await_values(core, &format!("a.up{suffix}"), "1 2");
    await_values(edge, &format!("down{suffix}"), "1 2");
}

#[test]
fn high_priority_passes_a_backlog_in_both_directions_and_leaves_room_for_the_rest() {
    // Each backlog needs minutes, and the ordinary one is a single batch.
    for (full, other, records, bytes) in [("", "-high", 1, 5_000_000), ("-high", "", 250, 20_000)] {
        let (core, edge, link) = linked("");
        link.set_shape(LinkShape { bits_per_second: 256e3, round_trip: Duration::from_millis(20) });
        with_topics(&core, &edge);
        let before = link.carried_bytes();
        write_noise(&edge, &format!("up{full}"), records, bytes);
        write_noise(&core, &format!("to.a.down{full}"), records, bytes);
        until("the backlogs are on their way", || link.carried_bytes() > before + 60_000);
        exchange(&core, &edge, other);
        if other == "-high" {
            cli(&edge, "topic delete up-high").success();
            cli(&edge, "topic create up-high -c tidemark.link.priority=high").success();
            produce(&edge, "up-high", "3");
            await_values(&core, "a.up-high", "1 2 3");
        }
        let ends =
            || [end(&core, &format!("a.up{full}")), end(&edge, &format!("down{full}"))].map(|end| end as usize - 1);
        assert!(ends().iter().all(|arrived| *arrived < records), "{:?}", ends());
        link.set_shape(LinkShape::FAST);
        until("the backlogs have arrived", || ends() == [records; 2]);
    }
}

#[test]
fn after_the_budget_only_high_priority_travels_also_after_a_restart() {
    let (core, mut edge, link) = linked("--set tidemark.link.budget.monthly.bytes=500000");
    with_topics(&core, &edge);
    write_noise(&edge, "up", 200, 20_000);
    await_output(&core, "edge list", "500000 bytes a month is used up");
    edge.terminate();
    produce(&core, "to.a.down", "2");
    produce(&core, "to.a.not.__own", "1");
    let edge = edge.restart();
    exchange(&core, &edge, "-high");
    assert!(link.carried_bytes() < 800_000 && end(&edge, "down") == 1, "{} bytes", link.carried_bytes());
    ["tenant add acme --edge a", "device add acme pump"].iter().for_each(|line| drop(cli(&core, line).success()));
    await_output(&edge, "device list acme", "pump");
    assert_eq!(cli(&edge, "consume not.__own").out, "");
    let unlimited = requests::alter_request((4, ""), "tidemark.link.budget.monthly.bytes", Some("-1"));
    assert_eq!(edge.connect().ask(&unlimited, 1).responses[0].error_code, 0);
    until("the rest has arrived", || (end(&core, "a.up"), end(&edge, "down")) == (201, 2));
}

#[test]
fn the_link_compresses_records_and_the_stored_bytes_stay_equal() {
    let (core, edge, link) = linked("--expose kafka");
    let (lines, before) = (readings(0..20_000), link.carried_bytes());
    write(&edge, "t", &lines);
    until("the records have arrived", || end(&core, "a.t") == 20_000);
    assert!(link.carried_bytes() - before < lines.len() as u64 / 2, "{} bytes", link.carried_bytes() - before);
    // The leader epoch ends at byte 16.
    let first = |broker: &Broker, topic| {
        requests::batches(&requests::fetch(&mut broker.connect(), topic, 0).records.unwrap())[0].1.slice(16..)
    };
    assert_eq!(first(&core, "a.t"), first(&edge, "t"));
}

#[test]
fn a_query_runs_at_the_edge_and_only_its_result_uses_the_link() {
    let ((core, edge, link), home) =
        (linked("--expose kafka --set tidemark.link.mirror=false"), tempfile::tempdir().unwrap());
    write(&edge, "t", &readings(0..1000));
    write_noise(&edge, "t", 20, 100_000);
    let hot = r#"t --edge a --where "value.t = 99 AND value.n < 300""#;
    let printed = run(&core, &format!("consume {hot}"));
    assert!(printed.err.contains("20 records had a value that is not JSON"), "{}", printed.err);
    assert_eq!(numbers(&objects(printed.success())), [99, 199, 299]);
    let file = home.path().join("t.parquet");
    run(&core, &format!("export {hot} -o {}", file.display())).success();
    assert_eq!(numbers(&Table::read(&file).rows), [99, 199, 299]);
    assert_eq!(run(&core, r#"consume t --edge a --select "COUNT(*) AS n""#).json(), json!({"n": 1020}));
    assert!(link.carried_bytes() < 100_000, "{} bytes", link.carried_bytes());

    let closed = join(&core, "b", "--managed");
    produce(&closed, "t", "1");
    cli(&core, "consume t --edge b").fails_with("--expose kafka");
    cli(&core, "consume missing --edge a").fails_with("missing");
    assert!(!cli(&core, "consume __tidemark_link --edge a").error().contains("acl allow"));
    drop(edge);
    await_state(&core, "a", "offline");
    cli(&core, "consume t --edge a").error();
}

#[test]
fn an_edge_can_turn_compression_off_for_topics_and_queries() {
    let ((core, edge, link), value) =
        (linked("--expose kafka --set tidemark.link.compression=false"), "x".repeat(100_000));
    produce(&edge, "t", &value);
    ["a.t", "t --edge a"].iter().for_each(|topic| await_values(&core, topic, &value));
    assert!(link.carried_bytes() > 200_000, "{} bytes", link.carried_bytes());
}
