//! When a Raft group of two loses a member permanently, the survivor continues alone and the group grows again.

use std::time::Duration;

use super::{cluster::*, members::agree, *};
use crate::raft::{Role, consensus::RaftGroupError};

async fn become_sole_voter(cluster: &Cluster, broker: i32, gone: &[NodeId]) -> Result<bool, RaftGroupError> {
    let broker = &cluster.running[&broker];
    broker.groups.become_sole_voter(&broker.replica, |node| gone.contains(&node)).await
}

/// Writes ten rounds to a group of two. Returns the cluster, the broker to remove and the survivor.
async fn pair(leader_leaves: bool) -> (Cluster, i32, i32) {
    let cluster = Cluster::of(2).await;
    cluster.write_rounds(0..10).await;
    let leader = cluster.leader().await;
    let gone = if leader_leaves { leader } else { 3 - leader };
    (cluster, gone, 3 - gone)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_survivor_of_two_continues_and_gains_a_new_member() {
    for leader_leaves in [false, true] {
        let (mut cluster, gone, stays) = pair(leader_leaves).await;
        assert!(!become_sole_voter(&cluster, stays, &[]).await.unwrap(), "the other may come back");
        assert!(
            !become_sole_voter(&cluster, stays, &[node(1), node(2)]).await.unwrap(),
            "the member itself was removed"
        );
        if leader_leaves {
            // The entry that the survivor misses is never acknowledged.
            cluster.net.isolate(stays, &[1, 2], true);
            let unknown = tokio::time::timeout(Duration::from_millis(300), cluster.write(gone, 99)).await;
            assert!(!matches!(unknown, Ok(Ok(_))), "{unknown:?}");
        }
        cluster.kill(gone, SimDisk::process_killed).await;
        assert!(become_sole_voter(&cluster, stays, &[node(gone)]).await.unwrap());
        assert!(!become_sole_voter(&cluster, stays, &[node(gone)]).await.unwrap(), "once is enough");
        cluster.write_somewhere(10).await;
        cluster.kill(stays, |disk| disk.power_cut(3)).await;
        cluster.start(stays).await;
        cluster.write_somewhere(11).await;

        // The removed member returns. It gets no vote and commits nothing.
        cluster.net.isolate(stays, &[1, 2], false);
        cluster.start(gone).await;
        let old = &cluster.running[&gone];
        let _ = old.groups.elect(&old.replica).await;
        for round in 12..20 {
            cluster.write(stays, round).await.unwrap();
        }
        assert!(!cluster.replica(gone).role().leads() && cluster.replica(gone).high_watermark() <= 30);
        cluster.kill(gone, SimDisk::process_killed).await;

        let again = NodeId::new(gone, 2);
        cluster.add(gone, ReplicaKind::Learner { node: again }).await;
        let broker = &cluster.running[&stays];
        broker.groups.change(&broker.replica, &[node(stays), again]).await.unwrap();
        let end = cluster.write_somewhere(20).await.last_offset + 1;
        assert_eq!(agree(&cluster, end).await, (0..=20).collect::<Vec<_>>());
    }
}

/// A membership change that the loss interrupted does not block the survivor.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_being_replaced_is_not_waited_for() {
    let (mut cluster, gone, stays) = pair(false).await;
    cluster.kill(gone, SimDisk::process_killed).await;
    let again = NodeId::new(gone, 2);
    cluster.add(gone, ReplicaKind::Learner { node: again }).await;
    let broker = &cluster.running[&stays];
    let voters = [node(stays), again];
    let change = broker.groups.change(&broker.replica, &voters);
    assert!(tokio::time::timeout(Duration::from_millis(300), change).await.is_err(), "the removed member is required");
    assert!(become_sole_voter(&cluster, stays, &[node(gone)]).await.unwrap());
    let broker = &cluster.running[&stays];
    until("it leads", || broker.replica.role().leads()).await;
    broker.groups.change(&broker.replica, &[node(stays), again]).await.unwrap();
    let end = cluster.write_somewhere(10).await.last_offset + 1;
    assert_eq!(agree(&cluster, end).await, (0..=10).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_three_never_continues_alone() {
    let mut cluster = Cluster::of(3).await;
    let end = cluster.write_somewhere(0).await.last_offset + 1;
    agree(&cluster, end).await;
    for broker in [2, 3] {
        cluster.kill(broker, SimDisk::process_killed).await;
    }
    assert!(!become_sole_voter(&cluster, 1, &[node(2), node(3)]).await.unwrap());
    assert!(matches!(cluster.replica(1).role(), Role::Follower { .. } | Role::Leader { .. }));
}

/// After a power cut at any step, all acknowledged records exist and the operation can be repeated.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_power_cut_on_the_way_loses_nothing() {
    let (mut cluster, gone, stays) = pair(false).await;
    cluster.kill(gone, SimDisk::process_killed).await;
    cluster.kill(stays, SimDisk::process_killed).await;
    let before = cluster.disks[&stays].clone();
    let (mut interrupted, mut step) = (0, 1);
    loop {
        cluster.disks.insert(stays, before.process_killed());
        cluster.start(stays).await;
        let disk = &cluster.disks[&stays];
        disk.crash_at(disk.steps() + step);
        let done = become_sole_voter(&cluster, stays, &[node(gone)]).await;
        cluster.kill(stays, |disk| disk.power_cut(step)).await;
        cluster.start(stays).await;
        // Repeating the operation works whether or not the first attempt took effect.
        become_sole_voter(&cluster, stays, &[node(gone)]).await.unwrap();
        cluster.write_somewhere(10).await;
        assert_eq!(rounds(cluster.replica(stays)), (0..=10).collect::<Vec<_>>(), "step {step}");
        cluster.kill(stays, SimDisk::process_killed).await;
        if done.is_ok() {
            break;
        }
        (interrupted, step) = (interrupted + 1, step + 1);
    }
    assert!(interrupted > 2, "{interrupted} steps");
}
