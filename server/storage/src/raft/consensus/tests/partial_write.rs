//! Frames from one request are written together. If the disk fills up partway, the log still matches the journal.

use openraft::entry::RaftEntry;

use super::{
    crash::{frames, open_inline, source},
    *,
};
use crate::{
    log::{FrameBytes, Log},
    os::disk::sim::Fault,
    raft::consensus::entry::Entry,
};

const ENOSPC: i32 = 28;

fn entries(source: &Replica, from: u64) -> Vec<Entry> {
    let frames = source.with_log(|log| log.frames(from, u64::MAX, FrameBytes::Whole(1 << 20))).unwrap().unwrap();
    frames.into_iter().map(Entry::stored).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_full_disk_claims_only_recoverable_frames() {
    let source = source().await;
    let source = source.replica(9);
    let last = entries(source, 0).last().unwrap().log_id().index;
    let mut refused = 0;
    for nth in 1..100 {
        let disk = fresh();
        let storage = open_inline(&disk).unwrap();
        let learner = make(&storage, ReplicaKind::Learner { node: node(1) });
        disk.fail(Fault::Write(nth, ENOSPC));
        let appended = learner.append_entries(entries(source, 0), Box::new(|result| result.unwrap()));
        let claimed = learner.with_log(Log::next_index).unwrap();
        let found = |disk: &SimDisk| {
            let storage = open_inline(&disk.process_killed()).unwrap();
            let (_, replica) = storage.replicas().pop().unwrap();
            replica.with_log(Log::next_index).unwrap()
        };
        assert!(found(&disk) >= claimed, "write {nth}: {} of {claimed}", found(&disk));
        disk.clear_faults();
        refused += u32::from(appended.is_err());
        learner.append_entries(entries(source, claimed), Box::new(|result| result.unwrap())).unwrap();
        assert_eq!((learner.with_log(Log::next_index).unwrap(), found(&disk)), (last + 1, last + 1), "write {nth}");
        assert_eq!(frames(&learner, last + 1), frames(source, last + 1), "write {nth}");
    }
    assert!(refused > 5, "{refused} writes for many segments");
}
