//! Advances a replica's log start offset, and deletes the segments below it once that is durable.

use tokio::sync::oneshot;

use super::{
    error::ReplicaError,
    replica::{Durability, LockedState, Replica},
    role::Role,
};
use crate::journal::{JournalError, JournalFailure};

impl Replica {
    /// Advances the log start offset to `offset`. It never decreases. In a Raft group, every member applies the change
    /// once it is committed. The receiver is notified when the change is durable here, after which
    /// [`Self::delete_segments_below`] may run.
    ///
    /// # Errors
    /// Fails if there is no log, this replica is not the leader, or the journal has failed.
    pub fn move_log_start(&self, offset: i64) -> Result<(i64, oneshot::Receiver<()>), ReplicaError> {
        if !matches!(self.role(), Role::Solo { .. }) {
            return self.propose_log_start(offset);
        }
        let (sender, receiver) = oneshot::channel();
        let mut held = self.write_alone()?;
        let LockedState { state, bypass, .. } = &mut *held;
        let log = state.log_mut()?;
        let start = log.log_start_offset().max(offset.min(log.log_end_offset()));
        if self.durability() == Durability::Volatile || start == log.durable_log_start() {
            log.set_log_start(start);
            // The receiver may have been dropped.
            let _ = sender.send(());
            return Ok((start, receiver));
        }
        let on_synced = Box::new(move |result: Result<(), JournalFailure>| {
            if result.is_ok() {
                let _ = sender.send(());
            }
        });
        match self.journal_log_start(bypass, start, on_synced) {
            Ok(()) => {
                log.begin_log_start(start);
                Ok((start, receiver))
            }
            // Nothing was written, and the offset is unchanged.
            Err(error @ JournalError::Full { .. }) => Err(ReplicaError::Storage(error.to_string())),
            Err(error) => Err(self.fail(&mut held.state, &error.to_string())),
        }
    }

    /// Like [`Self::delete_segments_below`], when the current log start offset is durable.
    ///
    /// # Errors
    /// Fails if there is no log or the disk fails.
    pub fn delete_old_segments(&self) -> Result<usize, ReplicaError> {
        self.delete_segments_below(i64::MAX)
    }

    /// Deletes the segments below a log start offset that is durable, even if a higher one is not yet. Under `write.caching`, it
    /// deletes only segments that a checkpoint covers and requests a checkpoint for the rest. A Raft member's segments
    /// are deleted by the purge instead, once no member needs them.
    ///
    /// # Errors
    /// Fails if there is no log or the disk fails.
    pub fn delete_segments_below(&self, durable_start: i64) -> Result<usize, ReplicaError> {
        let mut held = self.write();
        if held.member.is_some() {
            return Ok(0);
        }
        let log = held.state.log_mut()?;
        log.confirm_log_start(durable_start);
        match log.delete_old_segments() {
            Ok(deleted) => {
                if log.holds_back() {
                    self.shared.scheduler.request();
                }
                Ok(deleted)
            }
            Err(error) => Err(self.fail(&mut held.state, &error.to_string())),
        }
    }
}
