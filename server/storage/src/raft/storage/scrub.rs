//! The scrub reads all sealed segments in the background to find corruption while intact copies still exist.
//!
//! It runs on the checkpoint thread, slowly enough not to affect clients. `log::scrub` checks and quarantines the data.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use tokio::{sync::oneshot, time::Instant};

use super::directory::{ReplicaKey, Storage};
use crate::{
    journal::ReplicaId,
    log::{CorruptRange, ScrubMark, SegmentScrub, Suspect},
    os::disk::SharedFile,
    raft::replica::{Replica, State},
};

/// The size of one read.
const STEP_BYTES: u64 = 4 << 20;
/// Limits the scrub to 32 MiB per second.
const PAUSE_MIN: Duration = Duration::from_millis(125);
/// With little data, one step per hour is enough, so an idle broker rarely wakes.
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// Delays the first step, so that it does not compete with the startup.
const FIRST_PAUSE: Duration = Duration::from_secs(60);

/// Passes over all sealed segments, step by step.
#[derive(Debug)]
pub(in crate::raft) struct Scrubber {
    /// How long one pass takes.
    interval: Duration,
    due: Instant,
    pause: Duration,
    pass_ends: Instant,
    /// The segments that this pass has yet to read.
    ahead: VecDeque<(ReplicaId, ScrubMark)>,
}

impl Scrubber {
    pub fn new(interval: Duration) -> Self {
        let due = Instant::now() + interval.min(FIRST_PAUSE);
        Self { interval, due, pause: PAUSE_MAX, pass_ends: due, ahead: VecDeque::new() }
    }

    /// The time of the next step.
    pub fn due(&self) -> Instant {
        self.due
    }

    /// Runs one step and schedules the next.
    pub fn step(&mut self, storage: &Storage) {
        if self.is_through() {
            self.begin_pass(storage);
        }
        self.read_on(storage);
        let now = Instant::now();
        self.due = if self.is_through() { self.pass_ends.max(now + PAUSE_MIN) } else { now + self.pause };
        self.due = self.due.min(now + PAUSE_MAX.min(self.interval.max(PAUSE_MIN)));
    }

    /// Whether the current pass is complete.
    pub fn is_through(&self) -> bool {
        self.ahead.is_empty()
    }

    fn begin_pass(&mut self, storage: &Storage) {
        let now = Instant::now();
        if now < self.pass_ends {
            return;
        }
        let mut bytes = 0;
        let replicas: Vec<(ReplicaId, Arc<Replica>)> =
            storage.list().by_id.iter().map(|(id, entry)| (*id, entry.replica.clone())).collect();
        for (id, replica) in replicas {
            let sealed = replica.with_log(|log| log.sealed_segments().collect::<Vec<_>>()).unwrap_or_default();
            bytes += sealed.iter().map(|(_, size)| u64::from(*size)).sum::<u64>();
            self.ahead.extend(sealed.into_iter().map(|(base_offset, _)| (id, ScrubMark::start(base_offset))));
        }
        // Vary the starting point, or a broker that restarts daily would always read the same segments.
        if !self.ahead.is_empty() {
            let first = (storage.boot_epoch as usize).wrapping_mul(0x9e37_79b1) % self.ahead.len();
            self.ahead.rotate_left(first);
        }
        let steps = u32::try_from(bytes / STEP_BYTES + 1).unwrap_or(u32::MAX);
        self.pause = (self.interval / steps).max(PAUSE_MIN);
        self.pass_ends = now + self.interval;
    }

    fn read_on(&mut self, storage: &Storage) {
        let mut left = STEP_BYTES;
        while left > 0 {
            let Some((id, scrub)) = self.open_next(storage) else { return };
            match scrub.read_on(left) {
                Ok(scrubbed) => {
                    storage.shared.scheduler.scrubbed.fetch_add(scrubbed.bytes, Relaxed);
                    left = left.saturating_sub(scrubbed.bytes);
                    scrubbed.bad.iter().for_each(|bad| storage.quarantine_range(id, bad));
                    if let Some(mark) = scrubbed.rest {
                        self.ahead.push_front((id, mark));
                    }
                }
                Err(error) => tracing::warn!(%error, "an index cannot be read: its segment is not checked"),
            }
        }
    }

    fn open_next(&mut self, storage: &Storage) -> Option<(ReplicaId, SegmentScrub)> {
        while let Some((id, mark)) = self.ahead.pop_front() {
            let replica = storage.list().by_id.get(&id).map(|entry| entry.replica.clone());
            match replica.map(|replica| replica.with_log(|log| log.scrub(mark))) {
                Some(Ok(Ok(Some(scrub)))) => return Some((id, scrub)),
                Some(Ok(Err(error))) if error.lacks_descriptors() => {
                    // The next step tries again.
                    self.ahead.push_front((id, mark));
                    return None;
                }
                Some(Ok(Err(error))) => tracing::warn!(%error, "a segment cannot be checked"),
                // The segment was deleted, or has no index to check it against.
                _ => {}
            }
        }
        None
    }
}

impl Storage {
    /// The bytes that the scrub has read since startup.
    pub fn scrubbed_bytes(&self) -> u64 {
        self.shared.scheduler.scrubbed.load(Relaxed)
    }

    /// The number of quarantined offset ranges and failed logs.
    pub fn damage_count(&self) -> usize {
        let of =
            |(_, replica): &(ReplicaKey, Arc<Replica>)| replica.with_log(|log| log.quarantined().len()).unwrap_or(1);
        self.replicas().iter().map(of).sum()
    }

    fn quarantine_range(&self, id: ReplicaId, bad: &CorruptRange) {
        let replica = self.list().by_id.get(&id).map(|entry| entry.replica.clone());
        if let Some(replica) = replica {
            replica.quarantine_range(bad);
        }
    }
}

impl Replica {
    /// Scrubs one suspect sealed segment immediately.
    pub(in crate::raft) fn scrub_segment(&self, segment: i64) {
        let mut mark = Some(ScrubMark::start(segment));
        while let Some(Ok(Ok(Some(scrub)))) = mark.take().map(|mark| self.with_log(|log| log.scrub(mark))) {
            let Ok(scrubbed) = scrub.read_on(STEP_BYTES) else { return };
            scrubbed.bad.iter().for_each(|bad| self.quarantine_range(bad));
            mark = scrubbed.rest;
        }
    }

    /// Scrubs all sealed segments in a job, after another broker has rejected a snapshot of this log.
    pub(in crate::raft) fn scrub_sealed(self: Arc<Self>) -> oneshot::Receiver<()> {
        let ((sender, searched), scans) = (oneshot::channel(), self.shared.scans.clone());
        let search = move || {
            let sealed = self.with_log(|log| log.sealed_segments().collect::<Vec<_>>()).unwrap_or_default();
            sealed.into_iter().for_each(|(segment, _)| self.scrub_segment(segment));
            // The receiver may have been dropped.
            let _ = sender.send(());
        };
        scans.spawn(search);
        searched
    }

    fn quarantine_range(&self, bad: &CorruptRange) {
        let Ok(log) = self.with_log(|log| log.dir().display().to_string()) else { return };
        let (segment, (from, to)) = (bad.segment, bad.offsets);
        if self.set_aside(bad) {
            tracing::error!(
                log,
                segment,
                from,
                to,
                "found corruption in a sealed segment: reads of these offsets are refused"
            );
            // A checkpoint persists the quarantine.
            self.shared.scheduler.request();
        } else if from == to {
            tracing::error!(
                log,
                segment,
                offset = from,
                "found corruption in a sealed segment, but only in internal frames"
            );
        }
    }
}

impl Replica {
    /// Checks a location where a reader found a problem, and quarantines it if it is corrupt. Returns true if the
    /// damage is new.
    pub fn suspect(&self, suspect: Suspect<'_>) -> bool {
        let mut held = self.write();
        let State::Open(log) = &mut held.state else { return false };
        let Some((from, to)) = log.quarantine_at(suspect) else { return false };
        let log = log.dir().display();
        tracing::error!(%log, from, to, "a segment is unreadable or corrupt: reads of these offsets are refused");
        // A checkpoint persists the quarantine.
        self.shared.scheduler.request();
        true
    }

    /// Whether `file` is an open segment of this replica.
    pub fn reads_from(&self, file: &SharedFile) -> bool {
        self.with_log(|log| log.reads_from(file)).unwrap_or(false)
    }
}
