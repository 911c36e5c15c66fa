//! Partitions without traffic unload their Raft members. They must still stay in sync, keep their leaders, and elect new ones.

use harness::wait::until;
use kafka_protocol::messages::{GroupId, OffsetFetchRequest};
use rustix::process::Signal;
use serde_json::Value;

use crate::brokers::ThreeBrokers;

/// Three brokers with a topic that has been written to. Members unload after a second.
fn with_idle_topic() -> ThreeBrokers {
    let three = ThreeBrokers::start_with(|_, options| options.http().set("tidemark.raft.loaded.max", "1"));
    let create = ["topic", "create", "t", "-p", "12", "--replication-factor", "3", "--config", "min.insync.replicas=2"];
    three.run(&create).success();
    three.write(1, "t", 0..100);
    await_unloaded(&three);
    three
}

fn await_unloaded(three: &ThreeBrokers) {
    until("only the metadata group is loaded", || {
        three.all_running().all(|broker| broker.metrics().contains("\ntidemark_raft_members_loaded 1\n"))
    });
}

/// Each partition's leader and leader epoch, as one broker reports them.
fn leaders(three: &ThreeBrokers, by: usize) -> Vec<(i32, i32)> {
    let topic = three.broker(by).connect().ask(&harness::requests::metadata_request("t"), 9).topics.remove(0);
    topic.partitions.iter().map(|partition| (partition.leader_id.0, partition.leader_epoch)).collect()
}

fn is_in_sync(partition: &Value) -> bool {
    partition["isr"].as_array().unwrap().len() == 3
}

#[test]
fn unloaded_partitions_stay_in_sync_and_take_writes_in_the_same_epoch() {
    let three = with_idle_topic();
    let before = leaders(&three, 1);
    for round in 1..3 {
        assert!(three.partitions("t").iter().all(is_in_sync));
        three.write(2, "t", round * 100..round * 100 + 100);
        await_unloaded(&three);
    }
    assert_eq!(three.read(3, "t"), (0..300).collect::<Vec<_>>());
    assert_eq!(leaders(&three, 1), before);
}

/// The others might have elected a successor, which may have newer offsets.
#[test]
fn a_coordinator_that_reaches_no_majority_does_not_report_offsets() {
    const NOT_COORDINATOR: i16 = 16;
    let three = with_idle_topic();
    three.run(&["consume", "t", "--group", "g", "-n", "100"]).success();
    await_unloaded(&three);
    let request = OffsetFetchRequest::default().with_group_id(GroupId("g".into())).with_topics(None);
    let fetch = |id: usize| three.broker(id).connect().ask(&request, 7);
    let coordinator = (1..=3).find(|id| !fetch(*id).topics.is_empty()).unwrap();
    let others = || (1..=3).filter(|id| *id != coordinator).map(|id| three.broker(id));
    others().for_each(|broker| broker.signal(Signal::STOP));
    until("the lease ends", || fetch(coordinator).error_code == NOT_COORDINATOR);
    others().for_each(|broker| broker.signal(Signal::CONT));
}

#[test]
fn a_restarted_follower_changes_no_leader() {
    let mut three = with_idle_topic();
    let led_by_others = |all: Vec<(i32, i32)>, before: &[(i32, i32)]| -> Vec<_> {
        all.into_iter().zip(before).filter(|(_, before)| before.0 != 3).map(|(now, _)| now).collect()
    };
    let before = leaders(&three, 1);
    three.kill(3);
    three.start_again(&[3]);
    until("the follower is in sync", || three.partitions("t").iter().all(is_in_sync));
    await_unloaded(&three);
    assert_eq!(led_by_others(leaders(&three, 1), &before), led_by_others(before.clone(), &before));
}

#[test]
fn the_partitions_of_a_silent_broker_elect_leaders_without_client_traffic() {
    let three = with_idle_topic();
    three.broker(3).signal(Signal::STOP);
    until("other brokers lead", || leaders(&three, 1).iter().all(|(leader, _)| [1, 2].contains(leader)));
    three.broker(3).signal(Signal::CONT);
    three.write(1, "t", 100..200);
    assert_eq!(three.read(2, "t"), (0..200).collect::<Vec<_>>());
}

#[test]
fn the_status_of_a_cluster_without_a_majority_is_shown_with_a_warning() {
    let mut three = with_idle_topic();
    let controller = three.broker(1).connect().ask(&harness::requests::metadata_request("t"), 9).controller_id.0;
    let survivor = controller as usize % 3 + 1;
    (1..=3).filter(|id| *id != survivor).for_each(|id| three.kill(id));
    let status = three.run(&["cluster", "status"]);
    assert!(status.out.contains("does not answer") && status.err.contains("may be out of date"), "{status:?}");
}
