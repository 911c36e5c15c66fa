//! Failover with consumer groups, and the way back with `mirror reverse`.

use harness::{Broker, BrokerOptions, until, wait::TIMEOUT};
use serde_json::json;

use super::pair::{Pair, await_equal, cli, json, mirror, numbers, start, values, write};
use crate::{brokers::ThreeBrokers, program::BINARY};

fn commit(broker: &Broker, group: &str, topic: &str, offset: i64) {
    cli(broker, &format!("group reset {group} --to {offset} --topic {topic} --yes")).success();
}

fn committed(broker: &Broker, group: &str) -> i64 {
    json(broker, &format!("group describe {group}"))["partitions"][0]["offset"].as_i64().unwrap()
}

/// Mirrors `copy.a` back until the edge has everything, and promotes the edge's topic. Returns the command's output.
fn fail_back(pair: &Pair) -> String {
    let mut reverse = start(&format!("mirror reverse copy.a {}", pair.backward()));
    reverse.await_text("topic is mirrored");
    assert!(write(&pair.edge, &["a"], numbers(0..1)).failed().contains("copy of topic copy.a"));
    cli(&pair.edge, &format!("mirror promote a {}", pair.backward())).success();
    assert!(reverse.wait(TIMEOUT).success());
    reverse.printed()
}

#[test]
fn group_offsets_are_committed_at_promotion_and_never_beyond_the_copied_end() {
    let mut pair = Pair::start();
    drop(pair.copy(0..100));
    write(&pair.edge, &["a"], ["x".repeat(10_000)]).success();
    write(&pair.edge, &["a"], numbers(101..200)).success();
    commit(&pair.edge, "behind", "a", 40);
    commit(&pair.edge, "ahead", "a", 150);
    commit(&pair.core, "behind", "copy.a", 7);
    // This limit lets only the next batch pass.
    let _mirror = start(&format!("mirror run {} --topics a --prefix copy. --bandwidth 1", pair.forward()));
    until("the offsets are stored", || pair.status("copy.a")["lag_records"] == 99);
    pair.edge.kill();
    assert_eq!(committed(&pair.core, "behind"), 7, "the core's group is not touched before the promotion");
    let promoted = json(&pair.core, &format!("mirror promote copy.a --now --to {}", pair.core.kafka()));
    let ahead = json!({ "group": "ahead", "committed": true, "offsets": [{ "partition": 0, "offset": 101 }] });
    assert_eq!(promoted["groups"][0], ahead);
    assert_eq!(promoted["groups"][1]["own_offsets"], json!([{ "partition": 0, "offset": 7 }]));
    assert_eq!((committed(&pair.core, "behind"), committed(&pair.core, "ahead")), (7, 101));
    assert!(promoted["warnings"][0].as_str().unwrap().contains("99 records behind"), "{promoted}");
    // The flag moves only the groups that were left alone.
    commit(&pair.core, "ahead", "copy.a", 3);
    cli(&pair.core, &format!("mirror promote copy.a --overwrite-group-offsets --to {}", pair.core.kafka())).success();
    assert_eq!((committed(&pair.core, "behind"), committed(&pair.core, "ahead")), (40, 3));
}

#[test]
fn a_group_with_active_members_at_the_target_is_named_and_left_alone() {
    let pair = Pair::start();
    write(&pair.edge, &["a"], numbers(0..10)).success();
    commit(&pair.edge, "busy", "a", 4);
    let _mirror = pair.mirror("a");
    pair.await_equal("a");
    // The member reads another topic, so that its commits cannot give the group offsets of its own in the copy.
    write(&pair.core, &["other"], numbers(0..10)).success();
    let consumer = start(&format!("consume other --group busy --from earliest --follow -b {}", pair.core.kafka()));
    consumer.await_line(TIMEOUT, |line| (line == "9").then_some(())).unwrap();
    let output = cli(&pair.core, &format!("mirror promote copy.a {}", pair.forward())).success();
    assert!(output.contains("is writable") && output.contains("\"busy\" has active members"), "{output}");
}

#[test]
fn a_planned_switchover_goes_to_the_core_and_back_and_the_mirror_then_continues() {
    let pair = Pair::start();
    write(&pair.edge, &["a"], numbers(0..100)).success();
    let id = json(&pair.edge, "topic describe a")["id"].take();
    let _mirror = pair.mirror("a");
    pair.await_equal("a");
    let reverse = || cli(&pair.edge, &format!("mirror reverse copy.a {} --prepare-only", pair.backward()));
    assert!(reverse().failed().contains("is not promoted"));
    commit(&pair.edge, "g", "a", 50);
    commit(&pair.edge, "namesake", "a", 10);
    commit(&pair.core, "namesake", "copy.a", 90);
    let promoted = cli(&pair.core, &format!("mirror promote copy.a {}", pair.forward())).success();
    assert!(promoted.contains("\"namesake\" has offsets of its own at the target and stays at partition:offset 0:90"));
    write(&pair.core, &["copy.a"], numbers(100..200)).success();
    commit(&pair.core, "g", "copy.a", 150);
    reverse().success();
    assert!(!fail_back(&pair).contains("never mirrored"));
    assert_eq!(json(&pair.edge, "topic describe a")["id"], id, "the edge's log continues in place");
    assert_eq!(committed(&pair.edge, "g"), 150);
    assert_eq!((committed(&pair.edge, "namesake"), committed(&pair.core, "namesake")), (10, 90));
    write(&pair.edge, &["a"], numbers(200..300)).success();
    assert!(reverse().failed().contains("already done"));
    let prepared = json(&pair.edge, &format!("mirror reverse a {} --prepare-only", pair.forward()));
    assert_eq!(prepared, json!({ "topic": "a", "copy": "copy.a", "unmirrored": null }));
    pair.await_equal("a");
    assert!(values(&pair.core, "copy.a").into_iter().eq(0..300));
}

#[test]
fn a_failback_moves_the_records_that_only_the_edge_has_to_another_topic() {
    let mut pair = Pair::start();
    cli(&pair.edge, "topic create a -p 1 --config retention.ms=90000000").success();
    drop(pair.copy(0..100));
    write(&pair.edge, &["a"], numbers(1000..1050)).success();
    cli(&pair.core, &format!("mirror promote copy.a --now --to {}", pair.core.kafka())).success();
    write(&pair.core, &["copy.a"], numbers(100..200)).success();
    let prepared = json(&pair.edge, &format!("mirror reverse copy.a {} --prepare-only", pair.backward()));
    pair.edge = pair.edge.restart();
    assert!(values(&pair.edge, "a").into_iter().eq(0..100), "the common records do not cross the link again");
    assert!(values(&pair.edge, prepared["unmirrored"].as_str().unwrap()).into_iter().eq(1000..1050));
    fail_back(&pair);
    assert!(values(&pair.edge, "a").into_iter().eq(0..200));
    assert!(cli(&pair.edge, "topic config get a").success().contains("retention.ms=90000000"));

    let backup = prepared["unmirrored"].as_str().unwrap();
    let _mirror = pair.mirror(backup);
    pair.await_equal(backup);
    let status = format!("mirror status copy.{backup} --to {}", pair.core.kafka());
    until("the mirror has reported", || json(&pair.core, &status)["lag_records"] == 0);
    for command in ["cluster status", &status] {
        let printed = cli(&pair.core, command).success();
        assert!(!printed.contains("lacks"), "the offsets before the fork point are no loss: {printed}");
    }
}

#[test]
fn a_replicated_edge_releases_held_records_and_is_rebuilt_for_a_failback() {
    let cluster = ThreeBrokers::start_with(|_, options| options.set("log.retention.check.interval.ms", "100"));
    let (edge, core) = (cluster.all_running().next().unwrap(), BrokerOptions::new(BINARY).start());
    let (from, to) = (edge.kafka().to_string(), core.kafka().to_string());
    let held = "--config tidemark.hold.until.mirrored=true --config retention.ms=1";
    cli(edge, &format!("topic create a.b -p 1 --replication-factor 3 {held}")).success();
    write(edge, &["a.b"], numbers(0..10)).success();
    let forward = mirror(&from, &to, "a.b");
    let partition = || json(edge, "topic describe a.b")["partitions"][0].take();
    until("the records are released", || partition()["earliest"] == 10);
    cli(edge, "topic config set a.b retention.ms=-1").success();
    write(edge, &["a.b"], numbers(10..20)).success();
    await_equal(&from, &to, "a.b");
    drop(forward);
    assert!(values(&core, "copy.a.b").into_iter().eq(0..20));
    write(edge, &["a.b"], numbers(20..30)).success();
    cli(&core, &format!("mirror promote copy.a.b --now --to {to}")).success();
    let prepared = json(edge, &format!("mirror reverse copy.a.b --from {to} --to {from} --prepare-only"));
    assert!(values(edge, "a.b").into_iter().eq(10..20));
    assert!(values(edge, prepared["unmirrored"].as_str().unwrap()).into_iter().eq(20..30));
    assert_eq!(partition()["replicas"].as_array().unwrap().len(), 3);
}
