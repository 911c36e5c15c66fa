//! Five pitfalls of running openraft on this store, and the ordering guarantees that the store must provide. Run these
//! tests after every openraft upgrade.

use std::time::Duration;

use openraft::{
    entry::{RaftEntry, RaftPayload},
    storage::RaftLogStorage,
};
use tidemark_system::Mutex;

use super::{
    cluster::*,
    gated_disk::{Gate, GatedDisk},
    members::{agree, move_start},
    *,
};
use crate::{
    log::Log,
    os::blocking::off_runtime,
    raft::consensus::{
        config::{LogId, Vote},
        entry::{Entry, Payload},
        store::LogStore,
    },
};

fn blank(term: u64, index: u64) -> Entry {
    Entry::new(LogId::new_term_index(term, index), Payload::blank())
}

fn first_offset(cluster: &Cluster, broker: i32) -> i64 {
    cluster.replica(broker).with_log(Log::first_offset).unwrap()
}

/// Pitfall 1: a leader must not reuse the index of an entry that its followers committed but its own disk lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_restarts_does_not_continue_in_its_term() {
    for seed in 0..3 {
        let mut cluster = Cluster::of(3).await;
        let leader = cluster.leader().await;
        cluster.write(leader, 1).await.unwrap();
        cluster.gates[&leader].close();
        // The two followers commit this entry.
        let acked = cluster.write(leader, 2).await.unwrap();
        cluster.kill(leader, |disk| disk.power_cut(seed)).await;
        cluster.start(leader).await;
        let end = cluster.write_somewhere(3).await.last_offset + 1;
        assert!(end > acked.last_offset + 1);
        assert_eq!(agree(&cluster, end).await, [1, 2, 3], "seed {seed}");
    }
}

/// Pitfall 2: a vote must not become durable before the entries that precede it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_does_not_overtake_an_entry() {
    vote_follows_entries(usize::MAX).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_waits_for_frames_that_bypass_the_journal() {
    vote_follows_entries(1).await;
}

async fn vote_follows_entries(bypass_bytes: usize) {
    for seed in 0..8 {
        let (disk, gate) = (fresh(), Gate::new(Duration::ZERO));
        let storage = open_storage(Arc::new(GatedDisk { disk: disk.clone(), gate: gate.clone() }), 1);
        let replica = make(&storage, ReplicaKind::Learner { node: node(1) });
        off_runtime(|| storage.raise_level(1).and_then(|()| storage.checkpoint())).unwrap();
        storage.bypass_journal_from(bypass_bytes);
        gate.close();
        let order = Arc::new(Mutex::new(Vec::new()));
        for index in 0..20 {
            let order = order.clone();
            let on_synced = Box::new(move |result: std::io::Result<()>| {
                result.unwrap();
                order.lock().push(index);
            });
            replica.append_entries([blank(1, index)], on_synced).unwrap();
        }
        let mut store = LogStore(replica.clone());
        let vote = Vote::new(2, node(2));
        let mut saving = Box::pin(async move { store.save_vote(&vote).await });
        let early = tokio::time::timeout(Duration::from_millis(20), &mut saving).await;
        assert!(early.is_err(), "the vote is durable before the entries are");
        assert!(order.lock().is_empty());
        // A power cut never leaves the vote without the earlier entries.
        let left = open_storage(Arc::new(if seed == 0 { disk.process_killed() } else { disk.power_cut(seed) }), 1);
        if let Some((_, replica)) = left.replicas().pop() {
            let voted = replica.read().member.as_ref().and_then(|member| member.vote);
            let entries = replica.with_log(Log::next_index).unwrap();
            assert!(voted.is_none() || entries == 20, "seed {seed}: {voted:?}, {entries} entries");
        }
        gate.open();
        saving.await.unwrap();
        // The callbacks ran in order, and all before that of the vote.
        assert_eq!(*order.lock(), (0..20).collect::<Vec<_>>());
        storage.close().unwrap();
    }
}

/// Pitfall 3: a follower that lost acknowledged entries must receive them again, possibly as a new member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_lost_what_it_acknowledged_is_repaired() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let follower = leader % 3 + 1;
    cluster.write(leader, 0).await.unwrap();
    agree(&cluster, 3).await;
    let older = cluster.disks[&follower].process_killed();
    let mut end = 0;
    for round in 1..30 {
        end = cluster.write(leader, round).await.unwrap().last_offset + 1;
    }
    cluster.committed(follower, end).await;
    cluster.kill(follower, |_| older).await;
    cluster.start(follower).await;
    let end = cluster.write_somewhere(30).await.last_offset + 1;
    assert_eq!(agree(&cluster, end).await, (0..=30).collect::<Vec<_>>());

    // A new incarnation joins as a learner and then replaces the old voter.
    cluster.kill(follower, |_| fresh()).await;
    let again = NodeId::new(follower, 2);
    cluster.add(follower, ReplicaKind::Learner { node: again }).await;
    let leader = cluster.leader().await;
    let broker = &cluster.running[&leader];
    let voters: Vec<NodeId> = (1..=3).map(|broker| if broker == follower { again } else { node(broker) }).collect();
    broker.groups.change(&broker.replica, &voters).await.unwrap();
    let end = cluster.write_somewhere(31).await.last_offset + 1;
    assert_eq!(agree(&cluster, end).await, (0..=31).collect::<Vec<_>>());
}

/// Pitfall 4: a member that hangs without an error must not block the purge on the others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_hangs_does_not_stop_the_purge() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let hung = leader % 3 + 1;
    cluster.net.hang(hung, leader, true);
    for round in 0..100 {
        cluster.write(leader, round).await.unwrap();
    }
    let (_, durable) = cluster.replica(leader).move_log_start(150).unwrap();
    durable.await.unwrap();
    until("purge while a member hangs", || first_offset(&cluster, leader) > 50).await;
    cluster.net.hang(hung, leader, false);
    let end = cluster.write_somewhere(100).await.last_offset + 1;
    assert_eq!(agree(&cluster, end).await, (50..=100).collect::<Vec<_>>());
    move_start(&cluster, 210).await;
}

/// Pitfall 5: a new leader that may not write yet must not return an error to the client.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_takes_writes_at_once() {
    let mut cluster = Cluster::of(3).await;
    for round in 0..3 {
        let old = cluster.leader().await;
        cluster.kill(old, SimDisk::process_killed).await;
        let leads = || cluster.running.iter().find(|(_, broker)| broker.replica.role().leads()).map(|(at, _)| *at);
        until("a leader", || leads().is_some()).await;
        let leader = leads().unwrap();
        let written = cluster.write(leader, round).await;
        assert!(written.is_ok(), "round {round}: {written:?}");
        cluster.start(old).await;
    }
    assert_eq!(agree(&cluster, 9).await, [0, 1, 2]);
}
