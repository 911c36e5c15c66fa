//! A member that waits for a stalled disk does not block the broker's other Raft groups.

use std::{io, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use openraft::storage::RaftLogStorage;

use super::{
    gated_disk::{Gate, GatedDisk},
    *,
};
use crate::{
    journal::Record,
    log::Log,
    os::disk::sim::Delays,
    raft::consensus::{
        config::Vote,
        entry::{Entry, Payload},
        member::log_id,
        store::LogStore,
    },
};

#[tokio::test]
async fn a_member_waiting_for_the_disk_blocks_no_other() {
    wait_for_the_disk(false).await;
}

#[tokio::test]
async fn a_write_caching_member_waiting_for_the_disk_blocks_no_other() {
    wait_for_the_disk(true).await;
}

/// The test has a single thread, so an operation that blocked it could never be observed as pending.
async fn wait_for_the_disk(caching: bool) {
    let gate = Gate::new(Duration::ZERO);
    let storage = open_storage(Arc::new(GatedDisk { disk: fresh(), gate: gate.clone() }), 1);
    let replica = make(&storage, ReplicaKind::Learner { node: node(1) });
    if caching {
        storage.set_write_caching(std::slice::from_ref(&replica), true).unwrap();
    }
    let append = |index| {
        let entry = openraft::entry::RaftEntry::new(log_id(1, index), Payload::Blank);
        replica.append_entries([entry] as [Entry; 1], Box::new(|_| ())).unwrap();
    };
    (0..9).for_each(append);
    let store = || LogStore(replica.clone());
    let vote = Vote::new(2, node(2));
    let waits: [(&str, BoxFuture<'_, io::Result<()>>); 3] = [
        ("vote", Box::pin(async { store().save_vote(&vote).await })),
        ("truncation", Box::pin(async { store().truncate_after(Some(log_id(1, 7))).await })),
        ("purge", Box::pin(async { store().purge(log_id(1, 3)).await })),
    ];
    for (what, mut wait) in waits {
        storage.sync().unwrap();
        gate.close();
        replica.shared.journal.append(&Record::BootEpoch { epoch: 0, torn: None, nonce: 0 }, None).unwrap();
        assert!((&mut wait).now_or_never().is_none(), "a {what} blocks, write caching: {caching}");
        assert!(replica.drop_purged().now_or_never().is_some(), "there is nothing to delete");
        gate.open();
        wait.await.unwrap();
    }
    assert_eq!(replica.with_log(Log::next_index).unwrap(), 8);
    storage.close().unwrap();
}

/// Recovery skips journal records that a checkpoint covers, so a checkpoint must not hide a pending truncation.
#[tokio::test]
async fn a_checkpoint_may_come_while_a_truncation_waits() {
    let (disk, gate) = (fresh(), Gate::new(Duration::ZERO));
    let storage = open_storage(Arc::new(GatedDisk { disk: disk.clone(), gate: gate.clone() }), 1);
    let replica = make(&storage, ReplicaKind::Learner { node: node(1) });
    for index in 0..9 {
        let entry = openraft::entry::RaftEntry::new(log_id(1, index), Payload::Blank);
        replica.append_entries([entry] as [Entry; 1], Box::new(|_| ())).unwrap();
    }
    storage.sync().unwrap();
    gate.close();
    let mut truncating = Box::pin(replica.truncate_frames(4));
    assert!((&mut truncating).now_or_never().is_none());
    gate.open();
    storage.checkpoint().unwrap();
    truncating.await.unwrap();
    for after in [disk.process_killed(), disk.power_cut(1)] {
        let (_, found) = open_storage(Arc::new(after), 1).replicas().pop().unwrap();
        assert!(!found.has_failed());
        assert_eq!(found.with_log(Log::next_index).unwrap(), 4);
    }
    storage.close().unwrap();
}

#[tokio::test]
async fn a_purge_reads_no_header_on_its_task_after_the_sync() {
    let (disk, gate) = (fresh(), Gate::new(Duration::ZERO));
    let storage = open_storage(Arc::new(GatedDisk { disk: disk.clone(), gate: gate.clone() }), 1);
    let replica = make(&storage, ReplicaKind::Voter { node: node(1), voters: &[node(1), node(2)] });
    let first = replica.with_log(Log::next_index).unwrap();
    let entries =
        (0..200).map(|round| backpressure::batch_entry(first + round as u64, crate::fixtures::bytes_of(round)));
    replica.append_entries(entries, Box::new(|_| ())).unwrap();
    replica.purge_frames(&log_id(1, first + 199)).await.unwrap();
    let (end, size) = replica.with_log(|log| (log.log_end_offset(), log.size_bytes())).unwrap();
    replica.write().state.log_mut().unwrap().set_log_start(end);
    storage.checkpoint().unwrap();
    gate.close();
    replica.shared.journal.append(&Record::BootEpoch { epoch: 0, torn: None, nonce: 0 }, None).unwrap();
    let purging = replica.clone();
    let mut purge = Box::pin(async move { purging.drop_purged().await });
    assert!((&mut purge).now_or_never().is_none());
    disk.evict();
    disk.set_delays(Delays { read: Duration::from_millis(1), ..Delays::default() });
    gate.open();
    tokio::task::JoinSet::from_iter([purge]).join_next().await.unwrap().unwrap().unwrap();
    assert!(replica.with_log(Log::size_bytes).unwrap() < size);
    assert_eq!(disk.stalls(), [""; 0]);
    storage.close().unwrap();
}
