//! A member whose Raft group stops is restarted if the fault is temporary, and given up otherwise.

use std::time::Duration;

use futures_util::FutureExt;
use openraft::{
    RaftLogReader,
    entry::RaftEntry,
    storage::{IOFlushed, RaftLogStorage},
};

use super::{cluster::*, members::agree, *};
use crate::{
    os::disk::sim::Fault,
    raft::consensus::{config::LogId, entry::Entry, store::LogStore},
};

const EMFILE: i32 = 24;

fn still_runs(storage: &Storage) {
    assert!(storage.failed().now_or_never().is_none(), "the broker has failed");
}

/// Asserts that every member has the first `rounds` rounds. A round whose response was lost may appear twice.
async fn all_have(cluster: &Cluster, rounds: i64, end: i64) {
    let mut found = agree(cluster, end).await;
    found.dedup();
    assert_eq!(found, (0..rounds).collect::<Vec<_>>());
}

/// Writes until the member on `broker` has stopped, and returns the number of committed rounds.
async fn write_until_down(cluster: &Cluster, broker: i32, mut rounds: i64) -> i64 {
    // A member with blocked syncs accepts only a little data at a time.
    let deadline = tokio::time::Instant::now() + SOON;
    while !cluster.replica(broker).is_down() {
        cluster.write_somewhere(rounds).await;
        rounds += 1;
        assert!(tokio::time::Instant::now() < deadline, "the disk never became full");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    rounds
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_disk_was_full_continues_once_there_is_space() {
    let cluster = Cluster::of(3).await;
    let mut rounds = 0;
    // Test a follower first and then the leader.
    for of_leader in [false, true] {
        let leader = cluster.leader().await;
        let full = if of_leader { leader } else { leader % 3 + 1 };
        cluster.disks[&full].limit_free_space(Some(1000));
        rounds = write_until_down(&cluster, full, rounds).await;
        still_runs(&cluster.running[&full].storage);
        for _ in 0..5 {
            cluster.write_somewhere(rounds).await;
            rounds += 1;
        }
        // The member retries periodically and finds the disk still full.
        until("the member is down again", || cluster.replica(full).is_down()).await;
        assert!(!cluster.replica(full).has_failed());
        cluster.disks[&full].limit_free_space(None);
        until("the member continues", || !cluster.replica(full).is_down()).await;
        let end = cluster.write_somewhere(rounds).await.last_offset + 1;
        rounds += 1;
        all_have(&cluster, rounds, end).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_are_durable_before_a_restarted_member_counts_them() {
    let cluster = Cluster::of(3).await;
    let follower = cluster.leader().await % 3 + 1;
    // Let the vote become durable before syncs are blocked.
    let end = cluster.write_somewhere(0).await.last_offset + 1;
    cluster.committed(follower, end).await;
    // Leave space for one or two frames.
    cluster.disks[&follower].limit_free_space(Some(600));
    // From here on, appended frames are only in the page cache.
    cluster.gates[&follower].close();
    let rounds = write_until_down(&cluster, follower, 1).await;
    cluster.disks[&follower].limit_free_space(None);
    // Wait longer than the retry delay.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(cluster.replica(follower).is_down(), "openraft would count its end as durable");
    cluster.gates[&follower].open();
    until("the member continues", || !cluster.replica(follower).is_down()).await;
    let end = cluster.write_somewhere(rounds).await.last_offset + 1;
    all_have(&cluster, rounds + 1, end).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_descriptors_continues_once_there_are_some() {
    let cluster = Cluster::of(3).await;
    let follower = cluster.leader().await % 3 + 1;
    cluster.disks[&follower].fail(Fault::Open(".log", EMFILE));
    let rounds = write_until_down(&cluster, follower, 0).await;
    still_runs(&cluster.running[&follower].storage);
    cluster.disks[&follower].clear_faults();
    until("the member continues", || !cluster.replica(follower).is_down()).await;
    let end = cluster.write_somewhere(rounds).await.last_offset + 1;
    all_have(&cluster, rounds + 1, end).await;
}

/// The partition serves its undamaged records. A new replica must wait until the damaged range is deleted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sole_voter_with_unreplicable_damage_is_not_given_up() {
    let mut cluster = Cluster::of(1).await;
    for round in 0..40 {
        cluster.write(1, round).await.unwrap();
    }
    cluster.disks[&1].fail(Fault::Read(Path::new("/data/broker/t-0/00000000000000000000.log").into(), 900));
    cluster.add(2, ReplicaKind::Learner { node: node(2) }).await;
    let first = &cluster.running[&1];
    first.groups.learn(&first.replica, node(2)).await.unwrap();
    let mut store = LogStore(first.replica.clone());
    assert!(store.limited_get_log_entries(0, 99).now_or_never().is_none(), "it is tried again later");
    assert!(!first.replica.is_down() && first.replica.role().leads());
    let end = cluster.write(1, 40).await.unwrap().last_offset + 1;
    cluster.disks[&1].clear_faults();
    cluster.committed(2, end).await;
    // Simulate a startup that knows of a damaged range.
    let first = &cluster.running[&1];
    first.replica.write().state.log_mut().unwrap().quarantine(3, 6);
    assert!(store.limited_get_log_entries(0, 99).now_or_never().is_none(), "nothing damaged is sent");
    first.storage.checkpoint().unwrap();
    cluster.kill(1, SimDisk::process_killed).await;
    cluster.start(1).await;
    assert!(!cluster.replica(1).has_failed() && !cluster.replica(1).is_damaged());
    until("it leads", || cluster.replica(1).role().leads()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_log_is_another_one_is_given_up_permanently() {
    let mut cluster = Cluster::of(3).await;
    let end = cluster.write_somewhere(1).await.last_offset + 1;
    let follower = cluster.leader().await % 3 + 1;
    cluster.committed(follower, end).await;
    let replica = cluster.replica(follower).clone();
    let stray = Entry::new(LogId::new_term_index(1, 1), openraft::entry::RaftPayload::blank());
    LogStore(replica.clone()).append([stray], IOFlushed::noop()).await.unwrap_err();
    assert!(replica.is_down() && replica.has_failed());
    assert_eq!(replica.node(), Some(node(follower)), "a replacement can be requested");
    still_runs(&cluster.running[&follower].storage);
    cluster.write_somewhere(2).await;
    let groups = &cluster.running[&follower].groups;
    until("the leader makes contact, so a replacement can be requested", || groups.is_missed(&KEY, node(follower)))
        .await;
    // A restart cannot restore the data once a checkpoint has freed its journal records.
    cluster.running[&follower].storage.checkpoint().unwrap();
    cluster.kill(follower, SimDisk::process_killed).await;
    let storage = open_storage(Arc::new(cluster.disks[&follower].clone()), follower);
    let (_, replica) = storage.replicas().pop().unwrap();
    assert!(replica.has_failed() && replica.node() == Some(node(follower)));
    storage.close().unwrap();
}
