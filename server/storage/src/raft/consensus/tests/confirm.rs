//! Members with a torn journal: a corrupted last acknowledgement loses no data, and the group survives a power cut on
//! all brokers.

use std::{io::IoSlice, path::PathBuf, time::Duration};

use super::{cluster::*, crash::records, members::agree, *};
use crate::{
    os::disk::OpenMode,
    raft::{NodeId, Role, SoleVoter},
};

/// The newest journal file.
fn newest_file(disk: &SimDisk) -> PathBuf {
    let dir = Path::new("/data/broker/journal");
    let names = disk.read_dir(dir).unwrap().into_iter().map(|file| file.name);
    let files = names.filter(|name| name.ends_with(".journal")).map(|name| dir.join(name));
    files.filter(|file| !records(disk, file).is_empty()).max().unwrap()
}

/// The disk of a killed process, with the last journal record corrupted, and also its copy in the segment.
fn corrupted(disk: &SimDisk) -> SimDisk {
    let (left, file) = (disk.process_killed(), newest_file(disk));
    let (at, _, len) = *records(&left, &file).last().unwrap();
    left.corrupt(&file, at + 72 + len / 2, 1);
    let dir = Path::new("/data/broker/t-0");
    let segments = left.read_dir(dir).unwrap().into_iter().filter(|file| file.name.ends_with(".log"));
    let (name, size) = segments.map(|file| (file.name, file.len as usize)).max().unwrap();
    left.corrupt(&dir.join(name), size - 1, 1);
    left
}

/// The disk of a killed process, with a partial write after the last journal record.
fn torn(disk: &SimDisk) -> SimDisk {
    let (left, path) = (disk.process_killed(), newest_file(disk));
    let (at, _, len) = *records(&left, &path).last().unwrap();
    let file = left.open(&path, OpenMode::ReadWrite).unwrap();
    file.write_all_at(&[IoSlice::new(b"torn")], (at + 72 + len).next_multiple_of(8) as u64 + 20).unwrap();
    file.sync_data().unwrap();
    left
}

fn is_unconfirmed(storage: &Storage) -> bool {
    storage.replicas().pop().unwrap().1.is_unconfirmed()
}

fn leader_of(cluster: &Cluster) -> Option<i32> {
    cluster.running.iter().find(|(_, broker)| broker.replica.role().leads()).map(|(at, _)| *at)
}

async fn all_confirmed(cluster: &Cluster) {
    for broker in cluster.running.values() {
        let deadline = tokio::time::Instant::now() + SOON;
        while broker.replica.is_unconfirmed() {
            assert!(tokio::time::Instant::now() < deadline, "a member is never confirmed");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_torn_tail_is_known_until_it_is_confirmed() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    cluster.write(leader, 0).await.unwrap();
    agree(&cluster, 3).await;
    let follower = leader % 3 + 1;
    let disk = &cluster.disks[&follower];
    assert!(!is_unconfirmed(&open_storage(Arc::new(disk.process_killed()), follower)), "nothing was torn");
    for damaged in [corrupted(disk), torn(disk)] {
        let mut left = damaged;
        for start in 0..2 {
            left = left.process_killed();
            assert!(is_unconfirmed(&open_storage(Arc::new(left.clone()), follower)), "start {start}");
        }
        for start in 0..2 {
            // The checkpoint preserves the unconfirmed state.
            left = left.process_killed();
            let storage = open_storage(Arc::new(left.clone()), follower);
            assert!(is_unconfirmed(&storage), "start {start} after a clean end");
            storage.close().unwrap();
        }
    }
    for broker in 1..=3 {
        cluster.kill(broker, SimDisk::process_killed).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_needs_no_peers() {
    let mut cluster = Cluster::of(1).await;
    cluster.write(1, 0).await.unwrap();
    cluster.write(1, 1).await.unwrap();
    cluster.kill(1, torn).await;
    cluster.start(1).await;
    assert!(!cluster.replica(1).is_unconfirmed());
    cluster.leader().await;
    cluster.committed(1, 6).await;
    assert_eq!(rounds(cluster.replica(1)), [0, 1]);
}

/// Learners cannot confirm a log, and a sole voter does not need them to.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_voter_needs_no_learner() {
    let mut cluster = Cluster::of(1).await;
    cluster.add(2, ReplicaKind::Learner { node: node(2) }).await;
    let first = &cluster.running[&1];
    first.groups.learn(&first.replica, node(2)).await.unwrap();
    let end = cluster.write(1, 0).await.unwrap().last_offset + 1;
    cluster.committed(2, end).await;
    cluster.kill(2, SimDisk::process_killed).await;
    cluster.kill(1, torn).await;
    cluster.start(1).await;
    assert!(!cluster.replica(1).is_unconfirmed());
    let first = &cluster.running[&1];
    first.groups.elect(&first.replica).await.unwrap();
    until("it leads", || cluster.replica(1).role().leads()).await;
    cluster.start(2).await;
    let end = cluster.write(1, 1).await.unwrap().last_offset + 1;
    assert_eq!(agree(&cluster, end).await, [0, 1]);
}

/// Repeats the steps that `tidemark cluster recover` applies to a surviving log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_torn_member_that_an_operator_makes_the_only_voter_is_confirmed() {
    let mut cluster = Cluster::of(3).await;
    let end = cluster.write_somewhere(0).await.last_offset + 1;
    cluster.committed(1, end).await;
    for broker in 1..=3 {
        cluster.kill(broker, torn).await;
    }
    let storage = open_storage(Arc::new(cluster.disks[&1].clone()), 1);
    assert!(is_unconfirmed(&storage));
    let epoch = storage.replicas()[0].1.leader_epoch() + 9;
    storage.make_sole(&[SoleVoter { key: KEY, node: node(1), epoch, batch: None }]).unwrap();
    storage.close().unwrap();
    cluster.disks.insert(1, cluster.disks[&1].process_killed());
    cluster.start(1).await;
    assert!(!cluster.replica(1).is_unconfirmed());
    until("it leads", || cluster.replica(1).role().leads()).await;
    cluster.write(1, 1).await.unwrap();
    assert_eq!(rounds(cluster.replica(1)), [0, 1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_confirms_and_refills_a_torn_member() {
    let mut cluster = Cluster::of(3).await;
    for round in 0..10 {
        let leader = cluster.leader().await;
        let end = cluster.write_somewhere(round).await.last_offset + 1;
        let follower = leader % 3 + 1;
        cluster.committed(follower, end).await;
        cluster.kill(follower, if round % 2 == 0 { corrupted } else { torn }).await;
        cluster.start(follower).await;
        all_confirmed(&cluster).await;
    }
    let end = cluster.write_somewhere(10).await.last_offset + 1;
    assert_eq!(agree(&cluster, end).await, (0..=10).collect::<Vec<_>>());
}

/// Two of three members acknowledge an entry. One goes down, and the other's copy is corrupted so that it looks like a
/// torn write. That member and the third must not elect a leader that lacks the entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corruption_that_looks_like_a_torn_write_loses_nothing() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let (second, third) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let end = cluster.write(leader, 0).await.unwrap().last_offset + 1;
    agree(&cluster, end).await;
    cluster.net.isolate(third, &[1, 2, 3], true);
    cluster.write(leader, 1).await.unwrap();
    cluster.kill(second, corrupted).await;
    cluster.kill(leader, SimDisk::process_killed).await;
    cluster.net.isolate(third, &[1, 2, 3], false);
    cluster.start(second).await;
    let epochs = [second, third].map(|broker| cluster.replica(broker).leader_epoch());
    // This is much longer than an election and much shorter than the wait for absent voters.
    tokio::time::sleep(Duration::from_millis(2500)).await;
    assert_eq!(leader_of(&cluster), None);
    assert_eq!(epochs, [second, third].map(|broker| cluster.replica(broker).leader_epoch()), "no vote was given");
    cluster.start(leader).await;
    all_confirmed(&cluster).await;
    let end = cluster.write_somewhere(2).await.last_offset + 1;
    assert_eq!(agree(&cluster, end).await, [0, 1, 2]);
}

/// All journals are torn, and one has lost its last entry to corruption. The entry survives on the others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_power_cut_of_all_is_followed_by_an_election() {
    for damaged in 1..=3 {
        let mut cluster = Cluster::of(3).await;
        let leader = cluster.leader().await;
        cluster.write(leader, 0).await.unwrap();
        let end = cluster.write(leader, 1).await.unwrap().last_offset + 1;
        agree(&cluster, end).await;
        for broker in 1..=3 {
            cluster.kill(broker, if broker == damaged { corrupted } else { torn }).await;
        }
        for broker in 1..=3 {
            cluster.start(broker).await;
            assert!(cluster.replica(broker).is_unconfirmed());
        }
        all_confirmed(&cluster).await;
        let end = cluster.write_somewhere(2).await.last_offset + 1;
        assert_eq!(agree(&cluster, end).await, [0, 1, 2]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_elects_when_the_others_stay_away() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let end = cluster.write(leader, 0).await.unwrap().last_offset + 1;
    agree(&cluster, end).await;
    for broker in 1..=3 {
        cluster.kill(broker, torn).await;
    }
    for broker in 1..=2 {
        cluster.start(broker).await;
    }
    let end = cluster.write_somewhere(1).await.last_offset + 1;
    all_confirmed(&cluster).await;
    for broker in 1..=2 {
        cluster.committed(broker, end).await;
        assert_eq!(rounds(cluster.replica(broker)), [0, 1]);
    }
}

/// The member has lost an election that the others never heard of.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_torn_member_with_a_newer_term_than_its_leader_is_confirmed() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let (follower, epoch) = (leader % 3 + 1, cluster.replica(leader).role().epoch());
    cluster.write(leader, 0).await.unwrap();
    agree(&cluster, 3).await;
    let others: Vec<i32> = (1..=3).filter(|other| *other != follower).collect();
    cluster.net.isolate(follower, &others, true);
    let vote = crate::raft::consensus::config::Vote::new(u64::from(epoch.unsigned_abs()) + 1, node(follower));
    cluster.replica(follower).write_vote(&vote).unwrap().await.unwrap().unwrap();
    cluster.kill(follower, torn).await;
    cluster.write(leader, 1).await.unwrap();
    cluster.start(follower).await;
    assert!(cluster.replica(follower).is_unconfirmed());
    cluster.net.isolate(follower, &others, false);
    all_confirmed(&cluster).await;
}

/// An unconfirmed learner acknowledges nothing until a leader has reported its log end.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_torn_learner_is_confirmed_by_the_member_that_contacts_it() {
    let mut cluster = Cluster::of(1).await;
    let again = NodeId::new(2, 1);
    cluster.add(2, ReplicaKind::Learner { node: again }).await;
    let first = &cluster.running[&1];
    first.groups.learn(&first.replica, again).await.unwrap();
    let end = cluster.write(1, 0).await.unwrap().last_offset + 1;
    cluster.committed(2, end).await;
    cluster.kill(2, corrupted).await;
    cluster.start(2).await;
    assert!(cluster.replica(2).is_unconfirmed() && matches!(cluster.replica(2).role(), Role::Follower { .. }));
    all_confirmed(&cluster).await;
    let end = cluster.write(1, 1).await.unwrap().last_offset + 1;
    cluster.committed(2, end).await;
    assert_eq!(rounds(cluster.replica(2)), [0, 1]);
}

/// The member's lost vote may have been cast in the term that another member has reached.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_torn_member_abstains_in_the_highest_term_of_the_others() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let (voter, candidate) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.write(leader, 0).await.unwrap();
    agree(&cluster, 3).await;
    let term = u64::from(cluster.replica(leader).role().epoch().unsigned_abs()) + 5;
    cluster.kill(voter, torn).await;
    cluster.kill(leader, torn).await;
    let vote = crate::raft::consensus::config::Vote::new(term, node(candidate));
    cluster.replica(candidate).write_vote(&vote).unwrap().await.unwrap().unwrap();
    cluster.kill(candidate, torn).await;
    for broker in [voter, leader, candidate] {
        cluster.start(broker).await;
    }
    let vote_of = || cluster.replica(voter).read().member.as_ref().and_then(|member| member.vote).unwrap();
    until("it has a new vote", || vote_of().leader_id.term >= term).await;
    assert_eq!(vote_of(), crate::raft::consensus::config::Vote::new(term, NodeId::UNKNOWN));
    all_confirmed(&cluster).await;
}
