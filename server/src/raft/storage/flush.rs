//! What makes a replica's log survive a power cut: captures of what is unsynced, their syncs, `write.caching` on and off.
//! Not here: when a checkpoint is made (`checkpoint`), the journal's syncs.

use std::{
    io,
    sync::{Arc, PoisonError, atomic::Ordering},
};

use tokio::sync::oneshot;

use super::captured::{Captured, Capturing};
use crate::{
    log::LogError,
    os::thread,
    raft::{
        consensus::RaftMember,
        error::ReplicaError,
        replica::{Durability, Held, Replica, State},
    },
};

impl Replica {
    /// `flush.messages` and `flush.ms`: a sync now, or one in time.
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

    /// Once `flush.ms` has passed, if that is set.
    pub(in crate::raft) fn flush_later(self: &Arc<Self>) {
        let flush_ms = self.flush_ms.load(Ordering::Relaxed);
        if flush_ms != i64::MAX {
            self.shared.flush_later(self, u64::try_from(flush_ms).unwrap_or(0));
        }
    }

    /// Makes everything that was appended survive a power cut. Blocks.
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
            true => ReplicaError::Storage(format!("{error}; what was written is not flushed yet")),
            false => self.fail(&mut self.write().state, &error.to_string()),
        })
    }

    /// Makes what bypasses the journal survive a power cut. That may have to wait for a checkpoint, which takes seconds on a slow disk:
    /// on a thread of its own, as those that run tasks are few, and all groups need them.
    pub(in crate::raft) async fn flush_unjournaled(self: &Arc<Self>) -> io::Result<()> {
        if self.durability() != Durability::WriteCaching {
            return Ok(());
        }
        let (replica, (sender, flushed)) = (Arc::clone(self), oneshot::channel());
        // whoever waits may have gone
        thread::spawn("flush", move || drop(sender.send(replica.flush())))?;
        flushed.await.map_err(io::Error::other)?.map_err(io::Error::other)
    }

    /// Takes back what was captured and could not be synced, for want of descriptors alone.
    pub(in crate::raft) fn take_back(&self, capturing: &Capturing<'_>) {
        if let State::Open(log) = &mut self.write().state {
            log.take_back(&capturing.capture);
        }
    }

    /// Takes what has to be synced of the log, and what a checkpoint may say once it is. `None` for a replica without a log.
    pub(in crate::raft) fn capture(&self) -> Result<Option<Capturing<'_>>, LogError> {
        let syncing = self.syncing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut held = self.write();
        let Held { state, member } = &mut *held;
        let State::Open(log) = state else { return Ok(None) };
        let idle = !log.is_dirty();
        let capture = log.capture()?;
        log.close_files(idle);
        // told under the same lock as the end: entries between a capture and a switch are in segments only
        let unjournaled = self.is_unjournaled();
        let member = member.as_deref().map(RaftMember::captured);
        let lsn = self.shared.journal.written();
        self.captured.store(lsn.0, Ordering::Release);
        Ok(Some(Capturing { capture, lsn, unjournaled, member, _syncing: syncing }))
    }

    /// A checkpoint is on the disk under which a start needs segments from here on ([`Captured::kept_from`]). While it says that
    /// entries bypass the journal, what follows its end lies in segments only, and a start that went on without them would not
    /// know what producers wrote there.
    pub(in crate::raft) fn checkpointed(&self, kept_from: i64) {
        if let State::Open(log) = &mut self.write().state {
            log.keep_from(kept_from);
        }
    }

    /// What a checkpoint says of a replica without a log: what the last one said, and what it has promised since.
    pub(in crate::raft) fn not_captured(&self, last: &Captured) -> Captured {
        let member = self.read().member.as_deref().map(RaftMember::captured);
        Captured { member: member.or_else(|| last.member.clone()), ..last.clone() }
    }

    /// Whether a checkpoint must say that entries bypass the journal.
    fn is_unjournaled(&self) -> bool {
        self.announced.load(Ordering::Acquire) || self.durability() == Durability::WriteCaching
    }

    /// From now on entries may bypass the journal. A checkpoint that says so must lie on the disk.
    pub(in crate::raft) fn leave_journal(&self) {
        self.durability.store(Durability::WriteCaching as u8, Ordering::Release);
    }

    /// Lets the next checkpoint say that entries bypass the journal, or not any more. From then on a start takes what lies
    /// behind a checkpoint, so that one must lie on the disk as it is read here.
    pub(in crate::raft) fn announce_write_caching(&self, on: bool) -> Result<(), ReplicaError> {
        let mut held = self.write();
        if let (true, State::Open(log)) = (on, &mut held.state) {
            log.distrust_cache().map_err(|error| ReplicaError::Storage(error.to_string()))?;
        }
        self.announced.store(on, Ordering::Release);
        Ok(())
    }

    /// From now on entries go through the journal. What lies before the first of them is synced, or replay could find a
    /// gap; nobody appends meanwhile.
    pub(in crate::raft) fn enter_journal(&self) -> Result<(), ReplicaError> {
        let _syncing = self.syncing.lock().unwrap_or_else(PoisonError::into_inner);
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
