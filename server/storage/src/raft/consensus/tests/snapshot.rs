//! Entries after a snapshot are kept, and a log with a damaged range is not sent.

use std::{
    future::pending,
    io::IoSlice,
    path::PathBuf,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use openraft::entry::RaftEntry;

use super::{cluster::*, crash::source, members::move_start, *};
use crate::{
    log::{FrameBytes, Log},
    os::disk::{OpenMode, sim::Delays},
    raft::{
        Lane, RaftTransport, RaftTransportError,
        consensus::{
            config::Vote,
            entry::{Entry, Payload},
            member::log_id,
            peer::Peer,
        },
    },
    tasks::{self, TaskKind},
};

/// A learner with all frames of another log, none of which is applied.
fn follower(disk: &SimDisk, source: &Replica) -> (Arc<Storage>, Arc<Replica>) {
    let storage = open_storage(Arc::new(disk.clone()), 1);
    let replica = make(&storage, ReplicaKind::Learner { node: node(1) });
    let frames = source.with_log(|log| log.frames(0, u64::MAX, FrameBytes::Whole(1 << 20))).unwrap().unwrap();
    replica.append_entries(frames.into_iter().map(Entry::stored), Box::new(|_| ())).unwrap();
    (storage, replica)
}

/// openraft continues after the snapshot's last frame, and the leader may rely on entries acknowledged there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_extends_past_a_snapshot_keeps_its_entries() {
    let source = source().await;
    let sent = source.replica(9).pin_applied().unwrap();
    for round in 60..70 {
        source.write(9, round).await.unwrap();
    }
    let (disk, end) = (fresh(), source.replica(9).with_log(Log::next_index).unwrap());
    let (storage, replica) = follower(&disk, source.replica(9));
    assert!(replica.keeps_log(&sent.meta).await.unwrap());
    assert_eq!((replica.with_log(Log::next_index).unwrap(), replica.high_watermark()), (end, 180));
    assert_eq!(rounds(&replica), (0..60).collect::<Vec<_>>());
    let applied = replica.read().member.as_ref().unwrap().applied;
    assert_eq!(applied, sent.meta.last_log_id);
    storage.sync().unwrap();
    let after = open_storage(Arc::new(disk.power_cut(1)), 1);
    assert_eq!(after.replicas()[0].1.with_log(Log::next_index).unwrap(), end);
}

/// The search holds the replica's lock, so it must leave the waiting to a job.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_frame_of_a_snapshot_is_found_in_a_cold_log_without_a_stall() {
    let source = source().await;
    let (sent, disk) = (source.replica(9).pin_applied().unwrap(), fresh());
    let (storage, replica) = follower(&disk, source.replica(9));
    storage.checkpoint().unwrap();
    disk.evict();
    disk.set_delays(Delays { read: Duration::from_millis(1), ..Delays::default() });
    let is_kept = tasks::spawn(TaskKind::Lease, async move { replica.keeps_log(&sent.meta).await.unwrap() });
    assert!(is_kept.await.unwrap());
    assert_eq!(disk.stalls(), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_of_another_history_is_replaced_by_the_snapshot() {
    let source = source().await;
    let mut sent = source.replica(9).pin_applied().unwrap();
    let last = sent.meta.last_log_id.unwrap();
    let (_storage, replica) = follower(&fresh(), source.replica(9));
    // Write the same index in a later term.
    replica.truncate_frames(last.index).await.unwrap();
    let other = Entry::new(log_id(3, last.index), Payload::Blank);
    replica.append_entries([other], Box::new(|_| ())).unwrap();
    sent.meta.last_log_id = Some(last);
    assert!(!replica.keeps_log(&sent.meta).await.unwrap());
    replica.install_snapshot(&sent.meta, sent.snapshot).unwrap();
    assert_eq!(replica.with_log(|log| (log.next_index(), log.last_leader_epoch())).unwrap(), (last.index + 1, 1));
    assert_eq!(rounds(&replica), (0..60).collect::<Vec<_>>());
}

/// The journal has the new log start offset at once, but only a checkpoint has the commit index.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_does_not_start_above_its_last_frame() {
    let source = source().await;
    let sender = source.replica(9);
    sender.write().state.log_mut().unwrap().restore_log_start(200);
    let sent = sender.pin_applied().unwrap();
    let storage = open_storage(Arc::new(fresh()), 1);
    let replica = make(&storage, ReplicaKind::Learner { node: node(1) });
    replica.install_snapshot(&sent.meta, sent.snapshot).unwrap();
    assert_eq!(replica.with_log(Log::log_end_offset).unwrap(), 180);
}

/// Counts calls.
#[derive(Default)]
struct CountingTransport(AtomicU32);

impl RaftTransport for CountingTransport {
    fn call(&self, _: NodeId, _: Lane, _: Vec<Bytes>) -> BoxFuture<'static, Result<Bytes, RaftTransportError>> {
        self.0.fetch_add(1, Ordering::Relaxed);
        std::future::ready(Err(RaftTransportError::Timeout)).boxed()
    }
}

/// The receiver would detect the damage only after the whole transfer, which would then repeat.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_with_a_damaged_range_is_not_sent() {
    let source = source().await;
    source.replica(9).write().state.log_mut().unwrap().quarantine(30, 33);
    let transport = Arc::new(CountingTransport::default());
    let peer = Peer::new(transport.clone(), Arc::default(), KEY, node(9)).to(node(1));
    let snapshot = source.replica(9).pin_applied().unwrap();
    assert!(peer.send_snapshot(Vote::new_committed(1, node(9)), snapshot, pending()).await.is_err());
    assert_eq!(transport.0.load(Ordering::Relaxed), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corruption_found_by_a_new_member_is_quarantined_at_the_source() {
    let mut cluster = Cluster::of(1).await;
    for round in 0..100 {
        cluster.write(1, round).await.unwrap();
    }
    // After this, a new member needs a snapshot.
    move_start(&cluster, 90).await;
    let sealed = cluster.replica(1).with_log(|log| log.sealed_segments().collect::<Vec<_>>()).unwrap();
    let (base, size) = sealed[sealed.len() - 1];
    let path = PathBuf::from(format!("/data/broker/t-0/{base:020}.log"));
    let file = cluster.disks[&1].open(&path, OpenMode::ReadWrite).unwrap();
    file.write_all_at(&[IoSlice::new(b"rot")], u64::from(size) / 2).unwrap();
    cluster.add(2, ReplicaKind::Learner { node: node(2) }).await;
    let leader = &cluster.running[&1];
    leader.groups.learn(&leader.replica, node(2)).await.unwrap();
    let damaged = || leader.replica.with_log(|log| !log.quarantined().is_empty()).unwrap();
    until("the leader knows of the damage", damaged).await;
    assert!(leader.replica.role().leads(), "nobody else could");
}
