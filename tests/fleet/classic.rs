//! A classic mirror stops at a break, both sides say so, and an operator can let it continue.

use serde_json::json;

use super::setup::*;
use crate::queues::worker::{self, counts, letters, offsets, receive, receive_with, settle};

fn source(core: &Broker) -> Broker {
    site(&format!("--mirror-to {} --mirror-topics .* --mirror-prefix p.", core.kafka())).http().start()
}

#[test]
fn a_stopped_copy_is_a_problem_on_both_sides_and_continues_through_a_failover() {
    let core = site("").start();
    let mut old = source(&core);
    produce(&old, "t", "a b c");
    await_values(&core, "p.t", "a b c");
    await_health(&core);
    old.kill();
    let new = source(&core);
    worker::produce(&new, 0..4);
    cli(&new, "topic config set t tidemark.hold.until.mirrored=true").success();
    await_problem(&new, "topic t is not mirrored");
    await_output(&core, "mirror status p.t --json", "\"lag_records\":4");
    follow_advice(&core, &await_problem(&core, "the copy p.t has stopped"), "mirror resume", "");
    await_values(&core, "p.t", "a b c 0 1 2 3");
    [&core, &new].into_iter().for_each(await_health);

    cli(&new, "queue set q --dead-letters dlq.t").success();
    for (record, action) in receive(&new, 3).chunks(1).zip(["release", "reject", "acknowledge"]) {
        settle(&new, action, record);
    }
    cli(&new, "consume t --group g -n 2").success();
    await_values(&core, "p.dlq.t", "1");
    let (from, to) = (new.kafka(), core.kafka());
    cli(&core, &format!("mirror promote p.t --from {from} --to {to}")).success();
    assert_eq!(cli(&core, "consume p.t --group g -n 1").success(), "2\n");
    assert_eq!(cli(&core, "consume p.t --queue q -n 2").success(), "0\n3\n");
    cli(&core, "queue redrive q --dead-letters p.dlq.t").success();
    assert_eq!(cli(&core, "consume p.t --queue q -n 1").success(), "1\n");

    let _failback = crate::program::start(&format!("mirror reverse p.t --from {to} --to {from}"));
    await_values(&new, "t", "a b c 0 1 2 3");
}

#[test]
fn a_gap_is_a_loss_at_the_target() {
    let (edge, core) = (site("").start(), site("").start());
    produce(&edge, "t", "1 2 3");
    expire(&edge, "t", 2);
    let mut mirror =
        crate::program::start(&format!("mirror run --from {} --to {} --topics t", edge.kafka(), core.kafka()));
    await_problem(&core, "t lacks 2 offsets");
    acknowledge(&core);
    mirror.signal(rustix::process::Signal::TERM);
    mirror.wait(TIMEOUT);
    follow_advice(
        &core,
        &await_problem(&core, "the copy t has no running mirror").replace("HOST:PORT", &core.kafka().to_string()),
        "mirror promote",
        "",
    );
    await_health(&core);
}

#[test]
fn a_backup_and_a_promotion_carry_the_whole_state_of_a_queue() {
    let (edge, core) = (worker::start(100), site("").http().start());
    cli(&edge, "queue set q --dead-letters dlq.t").success();
    let all = receive(&edge, 100);
    assert_eq!(worker::post(&edge, "release", &json!({"receipts": [all[0]["receipt"]], "delay": "1h"})).status, 200);
    settle(&edge, "reject", &all[1..3]);
    settle(&edge, "acknowledge", &all[3..]);
    letters(&edge, 2);
    let restored = site("").http().start();
    Backups::of(&edge).run(&restored, "restore").success();
    let mirror =
        crate::program::start(&format!("mirror run --from {} --to {} --topics .*", edge.kafka(), core.kafka()));
    await_output(&core, "consume __mirror_state -k =", "share-group/q=");
    await_output(&core, "consume t", "99");
    await_values(&core, "dlq.t", "1 2");
    drop(mirror);
    cli(&core, &format!("mirror promote t --now --to {}", core.kafka())).success();

    for (broker, redrive) in [(&restored, "queue redrive q"), (&core, "queue redrive q --dead-letters dlq.t")] {
        assert_eq!(counts(broker, ["accepted", "rejected", "delayed"]), [97, 2, 1]);
        assert!(cli(broker, redrive).success().contains("2 redriven"));
        assert_eq!(offsets(&receive_with(broker, &json!({"max": 100}))), [1, 2]);
    }
}
