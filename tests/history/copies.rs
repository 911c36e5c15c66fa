//! Copies keep what their sources keep, and a deleted copy returns under a running mirror.

use harness::{Process, requests::delete_records};

use super::setup::*;
use crate::{
    edge::sites::{await_output, core, join},
    program::start,
};

fn mirror(from: &Broker, to: &Broker, mode: &str) -> Process {
    start(&format!("mirror run --from {} --to {} --topics orders --mode {mode}", from.kafka(), to.kafka()))
}

fn await_end(broker: &Broker, topic: &str, end: i64) {
    until(&format!("{topic} reaches {end}"), || offset(broker, topic, -1) >= end);
}

#[test]
fn the_built_in_retention_gives_way_to_that_of_the_source_in_both_modes() {
    let source = with_orders(broker().set("log.retention.hours", "9600"), "");
    let targets = ["exact", "relay"].map(|mode| {
        let target = broker().start();
        let mirror = mirror(&source, &target, mode);
        await_end(&target, "orders", 300);
        assert_keeps(&target, "orders", 0..300);
        (target, mirror)
    });
    cli(&source, "topic config set orders retention.ms=-1").success();
    for (target, _) in &targets {
        await_output(target, "topic config get orders", "retention.ms=-1");
    }
}

#[test]
fn a_relay_with_a_file_leaves_the_longer_retention_of_an_existing_target() {
    let source = broker().start();
    let target = with_orders(broker(), "--config retention.ms=-1 --config segment.ms=99999999");
    write(&source, "orders", 300..310);
    let file = source.data().join("mm2.properties");
    let text = format!(
        "clusters=A,B\nA.bootstrap.servers={}\nB.bootstrap.servers={}\nA->B.enabled=true\ntopics=orders\nsync.topic.configs.interval.seconds=1\n\
         replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n",
        source.kafka(),
        target.kafka()
    );
    std::fs::write(&file, text).unwrap();
    let _mirror = start(&format!("mirror run {}", file.display()));
    until("the settings have followed", || !cli(&target, "topic config get orders").success().contains("segment.ms"));
    await_end(&target, "orders", 310);
    says(&target, "topic config get orders", "retention.ms=-1");
}

#[test]
fn a_promotion_without_its_source_takes_the_longer_life_unless_the_copy_has_its_own() {
    let core = core("--set log.retention.hours=100").start();
    let mut edge = join(&core, "plant", "--set log.retention.ms=-1");
    for topic in ["orders", "brief"] {
        write(&edge, topic, 0..10);
    }
    until("the mirror has reported", || {
        cli(&core, "consume plant.__mirror_state").out.matches("retention.ms").count() >= 2
    });
    cli(&core, "topic config set plant.brief retention.ms=1d").success();
    edge.kill();
    let promote = |topic| format!("mirror promote {topic} --now --to {}", core.kafka());
    says(&core, &promote("plant.orders"), "gets retention.ms=-1 from its source, in place of 360000000");
    says(&core, &promote("plant.brief"), "keeps less than its source");
    says(&core, "topic config get plant.orders", "retention.ms=-1");
}

#[test]
fn the_copy_of_an_edge_gets_its_history_back_and_continues() {
    let core = eager(core("")).start();
    let edge = join(&core, "plant", "");
    write(&edge, "orders", 0..100);
    for (round, mistake) in [(1, "topic delete plant.orders"), (2, "topic config set plant.orders retention.ms=365")] {
        let end = round * 100;
        await_end(&core, "plant.orders", end as i64);
        delete_records(&mut edge.connect(), "orders", end as i64);
        cli(&core, mistake).success();
        write(&edge, "orders", end..end + 50);
        await_end(&core, "plant.orders", end as i64 + 50);
        if round == 2 {
            await_start(&core, "plant.orders", 250);
        }
        delete_records(&mut edge.connect(), "orders", end as i64 + 50);
        says(&core, "topic restore plant.orders --yes", "read-only copy");
        write(&edge, "orders", end + 50..end + 100);
        await_end(&core, "plant.orders", end as i64 + 100);
        assert_keeps(&core, "plant.orders", 0..end + 100);
    }
}

#[test]
fn a_topic_that_is_restored_at_an_edge_is_not_repeated_in_the_core() {
    let core = core("").start();
    let edge = join(&core, "plant", "");
    write(&edge, "orders", 0..100);
    await_end(&core, "plant.orders", 100);
    cli(&edge, "topic delete orders").success();
    cli(&edge, "topic restore orders --yes").success();
    write(&edge, "orders", 100..110);
    await_output(&core, "consume plant.orders", "109");
    assert_has(&core, "plant.orders", 0..110);
}

#[test]
fn a_copy_is_compacted_like_its_source_unless_the_target_has_chosen_to_keep_more() {
    let source = broker().set("log.cleanup.policy", "compact").start();
    cli(&source, "topic create orders --config segment.ms=99999999 --config retention.ms=-1").success();
    for mode in ["exact", "relay"] {
        for (own, kept) in [
            ("", "cleanup.policy=compact"),
            ("--config min.compaction.lag.ms=1d", "min.compaction.lag.ms=86400000"),
            ("--config cleanup.policy=delete", "cleanup.policy=delete"),
            ("--config cleanup.policy=delete --config retention.ms=730d", "cleanup.policy=delete"),
        ] {
            let target = broker().start();
            cli(&target, &format!("topic create orders {own}")).success();
            let _mirror = mirror(&source, &target, mode);
            await_output(&target, "topic config get orders", "segment.ms");
            says(&target, "topic config get orders", kept);
        }
    }
    let source = with_orders(forever(broker()), "--config segment.ms=99999999");
    let target = broker().start();
    cli(&target, "topic create orders --config cleanup.policy=delete").success();
    let _mirror = mirror(&source, &target, "exact");
    await_output(&target, "topic config get orders", "segment.ms");
    says(&target, "topic config get orders", "cleanup.policy=delete");
}

#[test]
fn a_copy_follows_each_change_of_the_policy_and_has_its_retention_before_it_deletes() {
    for is_exact in [true, false] {
        let source = with_orders(forever(broker()), "--config cleanup.policy=delete");
        let target = broker().start();
        let file = source.data().join("mm2.properties");
        let text = format!(
            "clusters=A,B\nA.bootstrap.servers={}\nB.bootstrap.servers={}\nA->B.enabled=true\ntopics=orders,keys\n\
             sync.topic.configs.interval.seconds=1\nreplication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n",
            source.kafka(),
            target.kafka()
        );
        std::fs::write(&file, text).unwrap();
        cli(&source, "topic create keys --config cleanup.policy=compact").success();
        let flags = format!("--from {} --to {} --topics orders,keys", source.kafka(), target.kafka());
        let _mirror = start(&format!("mirror run {}", if is_exact { flags } else { file.display().to_string() }));
        await_output(&target, "topic config get keys", "cleanup.policy=compact");
        await_output(&target, "topic config get orders", "retention.ms=-1");
        cli(&source, "topic config set orders segment.ms=99999999").success();
        await_output(&target, "topic config get orders", "segment.ms");

        cli(&source, "topic config set keys cleanup.policy=delete").success();
        cli(&source, "topic config set orders cleanup.policy=compact").success();
        await_output(&target, "topic config get keys", "cleanup.policy=delete");
        says(&target, "topic config get keys", "retention.ms=-1");
        await_output(&target, "topic config get orders", "cleanup.policy=compact");
    }
}

#[test]
fn a_copy_that_is_restored_from_its_backup_keeps_what_has_arrived_since() {
    let source = with_orders(forever(broker()), "");
    let target = forever(broker()).start();
    let running = mirror(&source, &target, "exact");
    await_end(&target, "orders", 300);
    let dir = tempfile::tempdir().unwrap();
    cli(&target, &format!("backup create {}", dir.path().display())).success();
    write(&source, "orders", 300..350);
    await_end(&target, "orders", 350);
    drop(running);
    let restore = format!("topic restore orders --from {} --replace --yes", dir.path().display());
    says(&target, &restore, "which stay at their offsets");
    assert_eq!(offset(&target, "orders", -1), 350);
    assert_has(&target, "orders", 0..350);
}

#[test]
fn a_restore_leaves_a_hole_in_a_copy_only_on_request() {
    let source = with_orders(forever(broker()), "");
    let target = forever(broker()).start();
    let running = mirror(&source, &target, "exact");
    await_end(&target, "orders", 300);
    let dir = tempfile::tempdir().unwrap();
    cli(&target, &format!("backup create {}", dir.path().display())).success();
    write(&source, "orders", 300..350);
    await_end(&target, "orders", 350);
    drop(running);
    delete_records(&mut target.connect(), "orders", 320);
    let restore = format!("topic restore orders --from {} --replace --yes", dir.path().display());
    cli(&target, &restore).fails_with("offsets 300 to 319 of partition 0");
    assert_has(&target, "orders", 320..350);
    says(&target, &format!("{restore} --force"), "offsets 300 to 319 of partition 0");
}
