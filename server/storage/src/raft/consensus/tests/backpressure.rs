//! Backpressure: proposers are slowed down before they are rejected and keep their order, and a lagging member catches
//! up in small requests.

use bytes::Bytes;
use futures_util::FutureExt;
use openraft::{RaftLogReader, entry::RaftEntry};
use tidemark_record::{
    BatchBuilder,
    batch::{self, PATCHED_LEN},
};
use tokio::sync::oneshot;

use super::{cluster::*, *};
use crate::{
    log::{FrameBytes, Log},
    raft::{
        AppendCondition, ProposalOutcome,
        consensus::{
            batch_cache::BatchCache,
            entry::{BatchCommand, Entry, Payload, RaftCommand},
            member::log_id,
            pending::UnappendedGuard,
            store::LogStore,
        },
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn capacity_returns_when_pending_proposals_commit() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let replica = cluster.replica(leader);
    let others = || (1..=3).filter(|broker| *broker != leader);
    others().for_each(|broker| cluster.net.hang(broker, leader, true));
    let one = bytes_of(1);
    let header = batch::verify(&one).unwrap();
    let mut on_their_way = Vec::new();
    while replica.has_capacity() {
        match replica.propose(one.clone(), &header, AppendCondition::default(), 0).unwrap() {
            ProposalOutcome::Pending(proposal) => on_their_way.push(proposal),
            ProposalOutcome::Appended(done) => panic!("{done:?} without a majority"),
        }
    }
    assert!(replica.wait_for_capacity().now_or_never().is_none());
    // Capacity is left for callers that do not check first.
    assert!(replica.propose(one, &header, AppendCondition::default(), 0).is_ok());
    others().for_each(|broker| cluster.net.hang(broker, leader, false));
    replica.wait_for_capacity().await;
    assert!(replica.has_capacity());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_without_a_lease_keep_their_order() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let replica = cluster.replica(leader);
    let others = || (1..=3).filter(|broker| *broker != leader);
    others().for_each(|broker| cluster.net.hang(broker, leader, true));
    let group = replica.group.load_full().unwrap();
    until("the lease is over", || !group.has_lease(&group.loaded().unwrap())).await;
    let mut proposals = Vec::new();
    for round in 0..50 {
        let one = bytes_of(round);
        let header = batch::verify(&one).unwrap();
        match replica.propose(one, &header, AppendCondition::default(), 0).unwrap() {
            ProposalOutcome::Pending(proposal) => proposals.push(proposal.committed()),
            ProposalOutcome::Appended(done) => panic!("{done:?} without a majority"),
        }
        if round == 25 {
            others().for_each(|broker| cluster.net.hang(broker, leader, false));
        }
    }
    let done = futures_util::future::join_all(proposals).await;
    let offsets: Vec<_> = done.into_iter().map(|done| done.unwrap().base_offset).collect();
    assert!(offsets.is_sorted(), "{offsets:?}");
}

/// A rejected batch would be resent after its producer's later batches.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queued_proposals_survive_the_reelection_of_their_leader() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let replica = cluster.replica(leader);
    let others: Vec<i32> = (1..=3).filter(|broker| *broker != leader).collect();
    let group_of = |broker: i32| cluster.replica(broker).group.load_full().unwrap();
    // Keep the followers from starting elections on their own.
    others.iter().for_each(|broker| group_of(*broker).allow_elections(false));
    let epoch = replica.role().epoch();
    cluster.net.isolate(leader, &[1, 2, 3], true);
    let group = group_of(leader);
    until("the lease is over", || !group.has_lease(&group.loaded().unwrap())).await;
    let one = bytes_of(7);
    let header = batch::verify(&one).unwrap();
    let proposal = match replica.propose(one, &header, AppendCondition::default(), 0).unwrap() {
        ProposalOutcome::Pending(proposal) => proposal,
        ProposalOutcome::Appended(done) => panic!("{done:?} without a majority"),
    };
    // A candidate whose vote requests are lost: the leader learns its term, and must be elected again.
    let candidate = others[0];
    cluster.net.cut(candidate, others[1], true);
    let lost = cluster.net.lost(candidate, leader);
    group_of(candidate).loaded().unwrap().trigger().elect(false).await.unwrap();
    until("its vote request is lost", || cluster.net.lost(candidate, leader) > lost).await;
    assert!(cluster.replica(candidate).role().epoch() > epoch);
    // The third broker stays away: it does not know the new term, and its response would renew the lease of the old
    // one.
    cluster.net.isolate(leader, &[candidate], false);
    let done = tokio::time::timeout(SOON, proposal.committed()).await;
    assert!(matches!(done, Ok(Ok(_))), "{done:?}");
    assert!(replica.role().leads() && replica.role().epoch() > epoch, "{:?}", replica.role());
}

/// On a slow link, each request delays the traffic of other Raft groups.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_are_limited_in_size_but_fit_any_batch() {
    let cluster = Cluster::of(1).await;
    let write = async |bytes: usize| {
        let mut builder = BatchBuilder::new();
        builder.append_plain(0, None, Some(&vec![7; bytes]));
        let written = cluster.net.propose(&builder.build().unwrap()).await.unwrap().unwrap();
        assert!(written.last_offset >= 0);
    };
    // The leader's blank entry precedes this.
    write(1).await;
    let mut store = LogStore(cluster.replica(1).clone());
    let first = cluster.replica(1).with_log(|log| log.next_index()).unwrap();
    for bytes in [100_000, 100_000, 100_000, 1_000_000, 100_000] {
        write(bytes).await;
    }
    for (from, carried) in [(0, 2), (2, 1), (3, 1), (4, 1)] {
        let entries = store.limited_get_log_entries(first + from, first + 5).await.unwrap();
        assert_eq!(entries.len(), carried, "from {from}");
    }
}

pub(super) fn batch_entry(index: u64, batch: Bytes) -> Entry {
    let (header, condition) = (batch::verify(&batch).unwrap(), AppendCondition::default());
    let (appended, unappended) = (Some(oneshot::channel().0), UnappendedGuard::new(&Arc::default()));
    let order = BatchCommand { batch, header, condition, now_ms: 0, appended, unappended };
    Entry::new(log_id(1, index), Payload::RaftCommand(RaftCommand::Batch(Box::new(order))))
}

/// Followers get the same bytes from the leader's cache as from its log.
#[tokio::test]
async fn unapplied_batches_are_sent_from_memory() {
    let storage = open_storage(Arc::new(fresh()), 1);
    let replica = make(&storage, ReplicaKind::Voter { node: node(1), voters: &[node(1), node(2)] });
    let first = replica.with_log(Log::next_index).unwrap();
    let orders = (0..3).map(|round| batch_entry(first + round as u64, bytes_of(round)));
    replica.append_entries(orders, Box::new(|_| ())).unwrap();
    let read = replica.with_log(|log| log.frames(first, first + 3, FrameBytes::Whole(1 << 20))).unwrap().unwrap();
    let sent = LogStore(replica.clone()).limited_get_log_entries(first, first + 3).await.unwrap();
    assert_eq!((read.len(), sent.len()), (3, 3));
    for (read, entry) in read.into_iter().zip(sent) {
        let Payload::Frame(frame) = entry.payload else { panic!("no frame") };
        assert!(!frame.head.is_empty(), "it was read");
        assert_eq!([frame.head, frame.bytes].concat(), read.bytes);
    }
}

#[test]
fn the_batch_cache_is_bounded() {
    let (scheduler, batch) = (BatchCache::default(), Bytes::from(vec![7; 1 << 20]));
    let keep = || scheduler.keep(&[0; PATCHED_LEN], &batch);
    let mut kept: Vec<_> = std::iter::from_fn(keep).take(100).collect();
    assert_eq!(kept.len(), 16);
    kept.pop();
    assert!(keep().is_some());
}
