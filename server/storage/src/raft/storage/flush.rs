//! Syncs a replica's segments, and switches `write.caching` on and off. `checkpoint` decides when checkpoints happen.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use super::captured_state::{CaptureGuard, CapturedState};
use crate::{
    log::{Capture, Log, LogError},
    os::thread,
    raft::{
        consensus::RaftMember,
        error::ReplicaError,
        replica::{Durability, LockedState, Replica, State},
    },
};

/// The pause before a sync is tried again after file descriptors ran out.
pub(super) const DESCRIPTOR_PAUSE: Duration = Duration::from_millis(100);

type CaptureLog = fn(&mut Log) -> Result<Capture, LogError>;

impl Replica {
    /// Counts records that bypass the journal, and calls `done` after any sync that `flush.messages` or `must_sync`
    /// requires. A call that needs no sync still follows the earlier ones.
    pub(in crate::raft) fn when_flushed(
        self: &Arc<Self>,
        records: i64,
        must_sync: bool,
        done: impl FnOnce(io::Result<()>) + Send + 'static,
    ) {
        let before = self.unflushed.fetch_add(records, Ordering::AcqRel);
        let must_sync = must_sync || before.saturating_add(records) >= self.flush_messages.load(Ordering::Relaxed);
        let mut flushing = self.flushing.lock();
        if let Some(waiting) = &mut *flushing {
            return waiting.push(Box::new(done));
        }
        *flushing = must_sync.then(Vec::new);
        if let Some(waiting) = &mut *flushing {
            waiting.push(Box::new(done));
            drop(flushing);
            let replica = Arc::clone(self);
            return self.shared.syncs.spawn(move || replica.flush_for_waiting());
        }
        drop(flushing);
        if before == 0 {
            self.flush_later();
        }
        done(Ok(()));
    }

    /// Syncs once for the appends that wait. If more have arrived, it queues again behind the other logs.
    fn flush_for_waiting(self: Arc<Self>) {
        let waiting = self.flushing.lock().replace(Vec::new()).unwrap_or_default();
        let mut flushed = self.flush();
        // Without a failure of the storage, only file descriptors were lacking.
        while flushed.is_err() && self.shared.check().is_ok() && !self.shared.scheduler.is_closing() {
            thread::sleep(DESCRIPTOR_PAUSE);
            flushed = self.flush();
        }
        for done in waiting {
            done(flushed.as_ref().copied().map_err(|error| io::Error::other(error.to_string())));
        }
        if self.flushing.lock().take_if(|waiting| waiting.is_empty()).is_none() {
            self.shared.syncs.clone().spawn(move || self.flush_for_waiting());
        }
    }

    /// Schedules a sync after `flush.ms`, if that is set.
    pub(in crate::raft) fn flush_later(self: &Arc<Self>) {
        let flush_ms = self.flush_ms.load(Ordering::Relaxed);
        if flush_ms != i64::MAX {
            self.shared.flush_later(self, u64::try_from(flush_ms).unwrap_or(0));
        }
    }

    /// Blocks until everything appended is durable.
    pub(in crate::raft) fn flush(&self) -> Result<(), ReplicaError> {
        self.flush_captured(Log::capture)
    }

    /// Like [`Self::flush`], but it leaves the index rows and the producer state to the next checkpoint, which spares the disk.
    pub(in crate::raft) fn flush_records(&self) -> Result<(), ReplicaError> {
        self.flush_captured(|log| Ok(log.capture_written()))
    }

    fn flush_captured(&self, capture: CaptureLog) -> Result<(), ReplicaError> {
        self.unflushed.store(0, Ordering::Release);
        let synced = self.capture_with(capture).and_then(|capturing| match capturing {
            Some(capturing) => capturing.sync().inspect_err(|error| {
                if error.lacks_descriptors() {
                    self.take_back(&capturing);
                }
            }),
            None => Ok(()),
        });
        synced.map_err(|error| match error.lacks_descriptors() {
            true => ReplicaError::Storage(format!("{error}; the written records are not flushed yet")),
            false => self.fail(&mut self.write().state, &error.to_string()),
        })
    }

    /// Syncs the entries that bypass the journal, in a job.
    pub(in crate::raft) async fn flush_unjournaled(self: &Arc<Self>) -> io::Result<()> {
        #[cfg(any(test, feature = "test-hooks"))]
        if crate::os::planted::Bug::VoteOvertakesSync.is_planted() && self.durability() == Durability::Journaled {
            return Ok(());
        }
        self.bypass_ended().await?;
        if self.durability() != Durability::WriteCaching {
            return Ok(());
        }
        let replica = Arc::clone(self);
        self.shared.syncs.run(move || replica.flush()).await.map_err(io::Error::other)
    }

    /// Marks captured files as unsynced again after their sync failed for lack of file descriptors.
    pub(in crate::raft) fn take_back(&self, capturing: &CaptureGuard<'_>) {
        if let State::Open(log) = &mut self.write().state {
            log.take_back(&capturing.capture);
        }
    }

    /// Captures the log's unsynced files and the state to checkpoint once they are synced. Returns `None` if there is
    /// no log.
    pub(in crate::raft) fn capture(&self) -> Result<Option<CaptureGuard<'_>>, LogError> {
        self.capture_with(Log::capture)
    }

    fn capture_with(&self, capture: CaptureLog) -> Result<Option<CaptureGuard<'_>>, LogError> {
        let syncing = self.syncing.lock();
        let mut held = self.write();
        let LockedState { state, member, bypass } = &mut *held;
        let State::Open(log) = state else { return Ok(None) };
        let idle = !log.is_dirty();
        let capture = capture(log)?;
        log.close_files(idle);
        // Read this under the same lock as the log end. Entries between a capture and a switch of durability exist only
        // in segments.
        let unjournaled = self.is_unjournaled();
        let member = member.as_deref().map(RaftMember::captured);
        let lsn = self.shared.journal.written();
        self.captured.store(lsn.0, Ordering::Release);
        Ok(Some(CaptureGuard { capture, lsn, unjournaled, member, is_awaited: bypass.is_running(), _syncing: syncing }))
    }

    /// Records a durable checkpoint, and keeps the segments that recovery needs. Where entries after the checkpoint exist only
    /// in the segments, it rebuilds the producer state from them.
    pub(in crate::raft) fn checkpointed(&self, captured: &CapturedState) {
        let mut held = self.write();
        let has_bypassed = held.bypass.note_checkpointed(captured);
        if let State::Open(log) = &mut held.state {
            log.keep_from(if has_bypassed { captured.end.segment_base_offset } else { captured.kept_from() });
        }
    }

    /// The checkpoint state of a replica without a log: the previous state with the current Raft state.
    pub(in crate::raft) fn not_captured(&self, last: &CapturedState) -> CapturedState {
        let member = self.read().member.as_deref().map(RaftMember::captured);
        CapturedState { member: member.or_else(|| last.member.clone()), ..last.clone() }
    }

    /// Whether a checkpoint must record that entries bypass the journal.
    fn is_unjournaled(&self) -> bool {
        self.announced.load(Ordering::Acquire) || self.durability() == Durability::WriteCaching
    }

    /// Lets entries bypass the journal. A checkpoint that records this must already be durable.
    pub(in crate::raft) fn leave_journal(&self) {
        self.durability.store(Durability::WriteCaching as u8, Ordering::Release);
    }

    /// Sets whether the next checkpoint records that entries bypass the journal. Recovery then accepts the frames after
    /// the checkpoint, so the file on disk must match what this process sees.
    pub(in crate::raft) fn announce_write_caching(&self, on: bool) -> Result<(), ReplicaError> {
        let mut held = self.write();
        if let (true, State::Open(log)) = (on, &mut held.state) {
            log.distrust_cache().map_err(|error| ReplicaError::Storage(error.to_string()))?;
        }
        self.announced.store(on, Ordering::Release);
        Ok(())
    }

    /// Runs work that syncs the log under its lock. Two syncs without the lock leave next to nothing for it.
    pub(in crate::raft) fn after_flush<T>(
        &self,
        work: impl FnOnce() -> Result<T, ReplicaError>,
    ) -> Result<T, ReplicaError> {
        if self.durability() != Durability::WriteCaching {
            return work();
        }
        self.flush()?;
        self.with_appends_paused(|| self.flush().and_then(|()| work()))
    }

    /// Routes entries through the journal again. It first syncs the log while appends are blocked, so that replay finds
    /// no gap.
    pub(in crate::raft) fn enter_journal(&self) -> Result<(), ReplicaError> {
        let _syncing = self.syncing.lock();
        let mut held = self.write();
        let synced = match &mut held.state {
            State::Open(log) => log.capture().and_then(|capture| {
                capture.sync().inspect_err(|error| {
                    if error.lacks_descriptors() {
                        log.take_back(&capture);
                    }
                })
            }),
            _ => Ok(()),
        };
        if let Err(error) = synced {
            if error.lacks_descriptors() {
                return Err(ReplicaError::Storage(error.to_string()));
            }
            return Err(self.fail(&mut held.state, &error.to_string()));
        }
        self.durability.store(Durability::Journaled as u8, Ordering::Release);
        Ok(())
    }
}
