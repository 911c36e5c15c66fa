//! Syncs a replica's segments, and switches `write.caching` on and off. `checkpoint` decides when checkpoints happen.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use tokio::sync::oneshot;

use super::captured_state::{CaptureGuard, CapturedState};
use crate::{
    log::LogError,
    os::thread,
    raft::{
        consensus::RaftMember,
        error::ReplicaError,
        replica::{Durability, LockedState, Replica, State},
    },
};

impl Replica {
    /// Counts unsynced records, and runs or schedules a sync as `flush.messages` and `flush.ms` require.
    pub(in crate::raft) fn count_unflushed(self: &Arc<Self>, records: i64) -> Result<(), ReplicaError> {
        let before = self.unflushed.fetch_add(records, Ordering::AcqRel);
        if before.saturating_add(records) >= self.flush_messages.load(Ordering::Relaxed) {
            return self.flush();
        }
        if before == 0 {
            self.flush_later();
        }
        Ok(())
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
        self.unflushed.store(0, Ordering::Release);
        let synced = self.capture().and_then(|capturing| match capturing {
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

    /// Syncs the entries that bypass the journal. This may wait seconds for a checkpoint on a slow disk, so it uses a
    /// separate thread and leaves the runtime's workers to the other Raft groups.
    pub(in crate::raft) async fn flush_unjournaled(self: &Arc<Self>) -> io::Result<()> {
        if self.durability() != Durability::WriteCaching {
            return Ok(());
        }
        let (replica, (sender, flushed)) = (Arc::clone(self), oneshot::channel());
        // The receiver may have been dropped.
        thread::spawn("flush", move || drop(sender.send(replica.flush())))?;
        flushed.await.map_err(io::Error::other)?.map_err(io::Error::other)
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
        let syncing = self.syncing.lock();
        let mut held = self.write();
        let LockedState { state, member } = &mut *held;
        let State::Open(log) = state else { return Ok(None) };
        let idle = !log.is_dirty();
        let capture = log.capture()?;
        log.close_files(idle);
        // Read this under the same lock as the log end. Entries between a capture and a switch of durability exist only
        // in segments.
        let unjournaled = self.is_unjournaled();
        let member = member.as_deref().map(RaftMember::captured);
        let lsn = self.shared.journal.written();
        self.captured.store(lsn.0, Ordering::Release);
        Ok(Some(CaptureGuard { capture, lsn, unjournaled, member, _syncing: syncing }))
    }

    /// Records that the durable checkpoint needs the segments from `kept_from` on ([`CapturedState::kept_from`]). Under
    /// write caching, entries after the checkpoint exist only in those segments, and recovery needs them to rebuild the
    /// producer state.
    pub(in crate::raft) fn checkpointed(&self, kept_from: i64) {
        if let State::Open(log) = &mut self.write().state {
            log.keep_from(kept_from);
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
