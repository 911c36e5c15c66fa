//! When file descriptors run out, a Raft group postpones its work and the broker keeps running.

use futures_util::FutureExt;

use super::{
    cluster::*,
    crash::source,
    members::{agree, move_start},
    *,
};
use crate::{
    os::disk::sim::Fault,
    raft::consensus::snapshot::{Snapshot, copy},
};

const EMFILE: i32 = 24;

fn continues(storage: &Storage) {
    assert!(storage.failed().now_or_never().is_none(), "the broker has failed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_segments_go_once_there_are_descriptors_again() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    for round in 0..100 {
        cluster.write(leader, round).await.unwrap();
    }
    agree(&cluster, 300).await;
    // Find the segment in which the log will start.
    let bases = cluster.replica(leader).with_log(|log| log.sealed_segments().map(|(base, _)| base).collect::<Vec<_>>());
    let first = bases.unwrap().into_iter().rfind(|base| *base <= 150).unwrap();
    let name: &'static str = format!("{first:020}.log").leak();
    // Use a follower, because the leader reads that segment for replication.
    let follower = leader % 3 + 1;
    let Broker { storage, replica, .. } = &cluster.running[&follower];
    // An idle log closes its files.
    (0..2).for_each(|_| storage.checkpoint().unwrap());
    cluster.disks[&follower].fail(Fault::Open(name, EMFILE));
    let (_, durable) = cluster.replica(leader).move_log_start(150).unwrap();
    tokio::time::timeout(SOON, durable).await.unwrap().unwrap();
    until("log start", || replica.with_log(|log| log.log_start_offset()).unwrap() == 150).await;
    // The purge that the new log start offset triggered fails in the same way.
    assert!(replica.purgeable().is_err(), "it has no descriptor for it");
    continues(storage);
    cluster.disks[&follower].clear_faults();
    move_start(&cluster, 200).await;
    let end = cluster.write_somewhere(100).await.last_offset + 1;
    agree(&cluster, end).await;
    cluster.running.values().for_each(|running| continues(&running.storage));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_is_replaced_once_there_are_descriptors_again() {
    let source = source().await;
    for end in ["broker", ".log", "t-0", "install", ""] {
        let disk = fresh();
        let storage = open_storage(Arc::new(disk.clone()), 1);
        let replica = make(&storage, ReplicaKind::Learner { node: node(1) });
        storage.sync().unwrap();
        let received = || {
            let sent = source.replica(9).pin_applied().unwrap();
            let Snapshot::Pinned(pinned) = sent.snapshot else { panic!("it is whole") };
            let staging = replica.new_staging_dir().unwrap();
            copy(&staging, &pinned).unwrap();
            (sent.meta.clone(), staging.finish(&sent.meta, pinned.log_start_offset).unwrap())
        };
        let install = || {
            let (meta, log) = received();
            replica.install_snapshot(&meta, Snapshot::Received(Box::new(log)))
        };
        let (meta, log) = received();
        disk.fail(Fault::Open(end, EMFILE));
        let refused = replica.install_snapshot(&meta, Snapshot::Received(Box::new(log)));
        disk.clear_faults();
        continues(&storage);
        if refused.is_err() {
            install().unwrap_or_else(|error| panic!("{end}: {error}"));
        }
        for after in [disk.process_killed(), disk.power_cut(1)] {
            let after = open_storage(Arc::new(after), 1);
            assert_eq!(rounds(&after.replicas()[0].1), (0..60).collect::<Vec<_>>(), "{end}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_for_which_descriptors_lack_does_not_end_the_group() {
    let source = source().await;
    let broker = &source.running[&9];
    (0..2).for_each(|_| broker.storage.checkpoint().unwrap());
    source.disks[&9].fail(Fault::Open(".log", EMFILE));
    assert!(broker.replica.pin_applied().is_ok(), "what it stands for is known without a file");
    source.disks[&9].clear_faults();
    continues(&broker.storage);
}
