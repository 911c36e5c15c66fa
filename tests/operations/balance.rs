//! `cluster drain` and `cluster balance` with real brokers. The planner has property tests of its own.

use std::time::{Duration, Instant};

use harness::until;

use super::setup::*;
use crate::{brokers::ThreeBrokers, program::start};

fn of_brokers(three: &ThreeBrokers, member: &str) -> Vec<u64> {
    three
        .run(&["cluster", "status", "--json"])
        .success()
        .lines()
        .filter_map(|line| parsed(line)[member].as_u64())
        .collect()
}

#[test]
fn a_drained_broker_gets_nothing_until_that_is_undone_and_the_cluster_is_balanced() {
    let mut three = ThreeBrokers::start();
    cli(three.broker(1), "topic create t --partitions 6 --replication-factor 1").success();
    three.write(1, "t", 0..100);
    cli(three.broker(1), "cluster drain 3").success();
    three.stop(3);
    cli(three.broker(1), "cluster balance --yes").fails_with("broker 3 is not up");
    three.start_again(&[3]);
    let run = |line| cli(three.broker(1), line);
    run("topic create u --partitions 3 --replication-factor 2").success();
    run("topic create v --replication-factor 3").error();
    run("cluster balance --yes").success();
    run("cluster scale 3 --check").fails_with("its vote");
    run("cluster drain 2").fails_with("tidemark cluster drain 3 --undo");
    run("cluster drain 3 --undo").success();
    assert!(run("cluster balance").success().contains("broker 3: 0 replicas, then 4"));
    assert_eq!(of_brokers(&three, "holds"), [6, 6, 0]);
    run("cluster balance --yes").success();
    until("all is even", || of_brokers(&three, "holds") == [4; 3] && of_brokers(&three, "leads") == [3; 3]);
    assert!(run("cluster balance").success().contains("no partition needs to move"));
    assert_eq!(three.read(3, "t"), Vec::from_iter(0..100));
}

#[test]
fn racks_come_first_and_the_throttle_holds_until_it_is_removed() {
    let three = ThreeBrokers::start_with(|id, options| options.set("broker.rack", if id == 3 { "b" } else { "a" }));
    for line in ["cluster drain 3", "topic create t --replication-factor 2", "cluster drain 3 --undo"] {
        cli(three.broker(1), line).success();
    }
    (0..20).for_each(|_| fill(three.broker(1), "t", 5));
    let balancing = start(&format!("cluster balance --yes --throttle 1kB -b {}", three.bootstrap()));
    let has_third = |member: &str| three.partitions("t")[0][member].as_array().unwrap().contains(&3.into());
    until("the move has begun", || has_third("adding"));
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(3) {
        assert!(!has_third("isr"), "a megabyte has passed the throttle");
    }
    drop(balancing);
    cli(three.broker(1), "cluster balance --yes --throttle none").success();
    assert!(has_third("isr") && !has_third("adding"));
}

#[test]
fn a_full_broker_gets_no_replicas_from_a_plan_and_gives_up_its_leaderships() {
    let three = ThreeBrokers::start_with(|id, options| match id {
        3 => options.set("broker.rack", "b").set("tidemark.disk.reserve.bytes", &(1_u64 << 60).to_string()),
        _ => options.set("broker.rack", "a"),
    });
    for line in ["cluster drain 3", "topic create t --replication-factor 2", "cluster drain 3 --undo"] {
        cli(three.broker(1), line).success();
    }
    let plan = cli(three.broker(1), "cluster balance");
    assert!(plan.err.contains("broker 3 lacks the disk space"), "{plan:?}");
    assert!(plan.err.contains("t-0 share a rack") && plan.success().contains("broker 3: 0 replicas, then 0"));
    cli(three.broker(1), "topic create u --replication-factor 3").success();
    cli(three.broker(1), "partition move u --to 3,1,2").success();
    until("the full broker leads", || {
        cli(three.broker(1), "partition elect");
        three.partitions("u")[0]["leader"] == 3
    });
    three.write(1, "u", 0..100);
    assert_eq!(three.read(1, "u"), Vec::from_iter(0..100));
    (0..20).for_each(|_| fill(three.broker(1), "t", 5));
    cli(three.broker(1), "cluster balance --yes --throttle 1kB").success();
    start(&format!("partition move t --to 1,3 --json -b {}", three.bootstrap())).await_text("waits for space");
}

#[test]
fn a_drain_says_that_it_needs_the_dead_broker() {
    let mut three = ThreeBrokers::start();
    cli(three.broker(1), "topic create t --partitions 3 --replication-factor 1").success();
    three.stop(3);
    let drain = start(&format!("cluster drain 3 --json -b {}", three.broker(1).kafka()));
    drain.await_text("waits for broker 3");
    let _ = drain.await_line(Duration::from_secs(5), |_| None::<()>);
    assert_eq!(drain.printed().matches("a move needs most").count(), 1);
    assert!(cli(three.broker(1), "cluster status").success().contains("with an empty directory"));
}
