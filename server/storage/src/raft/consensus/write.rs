//! Writes a member's votes, truncations and purges. `append` writes its entries.
//!
//! All of these writes happen under the replica's lock, so the journal records them in order and one sync covers
//! everything before it.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use tokio::sync::oneshot;

use super::{
    config::{LogId, RaftMembership, Vote},
    entry::{Effect, Frame},
    member::epoch_of,
};
use crate::{
    journal::{Completion, JournalError, JournalFailure, Lsn, Record},
    log::{Log, LogError, LogIdentity},
    os::blocking::off_runtime,
    raft::{
        commit::VisibleData,
        error::ReplicaError,
        node_id::NodeId,
        replica::{LockedState, Replica, State},
        role::Role,
    },
};

impl Replica {
    /// Deletes all records and restarts the empty log at `next_index`.
    pub(super) fn reset(&self, held: &mut LockedState, next_index: u64, leader_epoch: i32) -> io::Result<()> {
        let log = held.state.log_mut().map_err(io::Error::other)?;
        let next_offset = log.log_end_offset();
        let record = Record::Reset { replica: self.id, next_index, next_offset, leader_epoch };
        if let Some(member) = &mut held.member {
            member.forget_unapplied();
        }
        if let Err(error) = log.reset(next_index, next_offset, leader_epoch) {
            return Err(self.failed_partway(held, &error));
        }
        let written = self.shared.write_record(&record, None);
        written.map(drop).map_err(|error| io::Error::other(self.fail(&mut held.state, &error.to_string())))
    }

    /// Handles an error that left the log unchanged. A shortage of disk space or file descriptors is retried later, a
    /// damaged log is given up, and any other I/O error stops the broker.
    fn failed_unchanged(&self, held: &mut LockedState, error: &LogError) -> io::Error {
        match error {
            _ if error.is_shortage() => {}
            LogError::Io { .. } => _ = self.fail(&mut held.state, &error.to_string()),
            _ => self.give_up(held, &error.to_string()),
        }
        io::Error::other(error.to_string())
    }

    /// Handles an error that left the log partially changed. After a shortage of disk space or file descriptors, the
    /// member is replaced. Any other error stops the broker, and recovery restores the log from the journal.
    fn failed_partway(&self, held: &mut LockedState, error: &LogError) -> io::Error {
        if error.is_shortage() {
            self.give_up(held, &error.to_string());
        }
        if matches!(held.state, State::Open(_)) {
            self.fail(&mut held.state, &error.to_string());
        }
        io::Error::other(error.to_string())
    }

    /// Writes a vote. The receiver is notified when the vote and all earlier entries are durable, provided that the
    /// caller has run [`Self::flush_unjournaled`]. If the vote ends this member's leadership, it has stepped down when
    /// this returns.
    pub(super) fn write_vote(&self, vote: &Vote) -> io::Result<oneshot::Receiver<Result<(), JournalFailure>>> {
        if i32::try_from(vote.leader_id.term).is_err() {
            return Err(io::Error::other("the Raft term exceeds the maximum leader epoch"));
        }
        let (sender, receiver) = oneshot::channel();
        let mut held = self.write();
        let LockedState { state, member: Some(member), .. } = &mut *held else {
            return Err(io::Error::other("the replica is not a member of a Raft group"));
        };
        #[cfg(any(test, feature = "test-hooks"))]
        let (sender, receiver) = match crate::os::planted::Bug::VoteBeforeSync.is_planted() {
            true => (drop(sender.send(Ok(()))), (oneshot::channel().0, receiver)).1,
            false => (sender, receiver),
        };
        let (term, node) = (vote.leader_id.term, vote.leader_id.voted_for.as_u64());
        let record = Record::Vote { replica: self.id, term, node, committed: vote.committed };
        let on_synced: Completion = Box::new(move |result| {
            // The receiver is gone if the Raft group has stopped.
            let _ = sender.send(result);
        });
        if let Err(error) = self.shared.write_record(&record, Some(on_synced)) {
            return Err(io::Error::other(self.refused(state, &error)));
        }
        member.vote = Some(*vote);
        let leads = vote.committed && vote.leader_id.voted_for == member.node;
        if !leads {
            member.log_start_waiters.clear();
        }
        drop(held);
        if !leads {
            self.follow(vote);
        }
        Ok(receiver)
    }

    /// Sets the role that follows from a durable vote.
    pub(super) fn take_role_of(&self, vote: &Vote) {
        let held = self.read();
        let epoch = i32::try_from(vote.leader_id.term).unwrap_or(i32::MAX);
        let node = held.member.as_ref().map(|member| member.node);
        if vote.committed && node == Some(vote.leader_id.voted_for) && !self.has_stepped_down(epoch) {
            self.set_role(Role::Leader { epoch });
            drop(held);
            self.log_step("the Raft member has become the leader");
        }
    }

    /// Follows the last known leader at startup. If it is still the leader, it will not send a new vote.
    pub(super) fn follow_known_leader(&self) {
        let known = self.read().member.as_ref().and_then(|member| member.vote.map(|vote| (vote, member.node)));
        if let Some((vote, _)) = known.filter(|(vote, own)| vote.leader_id.voted_for != *own) {
            self.follow(&vote);
        }
    }

    fn follow(&self, vote: &Vote) {
        let epoch = i32::try_from(vote.leader_id.term).unwrap_or(i32::MAX);
        self.set_role(Role::Follower { leader: vote.committed.then_some(vote.leader_id.voted_for), epoch });
    }

    /// Truncates the frames from `next_index` on.
    pub(super) async fn truncate_frames(self: &Arc<Self>, next_index: u64) -> io::Result<()> {
        self.bypass_ended().await?;
        // This loads most of what the truncation reads under the lock, which reports any error.
        drop(self.read_log(|log| log.end_before(next_index.min(log.next_index()))).await);
        // Journal the truncation first. If the files are shorter than the last checkpoint, recovery must find the
        // reason.
        loop {
            let Some(journaled) = self.journal_truncation(next_index)? else { return Ok(()) };
            self.journal_synced().await?;
            // After a restart, the producer state is rebuilt from the files.
            if off_runtime(|| self.truncate_journaled(next_index, journaled))? {
                break;
            }
        }
        self.log_step("the Raft member has truncated its log");
        self.stir_group();
        self.flush_unjournaled().await
    }

    /// Logs a step of the member with its current term. The simulation checks Raft's rules on these lines.
    pub(super) fn log_step(&self, message: &str) {
        if !tracing::enabled!(tracing::Level::DEBUG) {
            return;
        }
        let held = self.read();
        if let (Ok(log), Some(member)) = (held.state.log(), &held.member) {
            let LogIdentity { topic_id, partition } = log.identity();
            tracing::debug!(%topic_id, partition, node = %member.node, term = member.epoch(), "{message}");
        }
    }

    /// Writes a truncation record and returns the journal position after it, or `None` if there is nothing to truncate.
    fn journal_truncation(&self, next_index: u64) -> io::Result<Option<Lsn>> {
        let mut held = self.write();
        let log = held.state.log().map_err(io::Error::other)?;
        if next_index >= log.next_index() {
            return Ok(None);
        }
        #[cfg(any(test, feature = "test-hooks"))]
        if crate::os::planted::Bug::TruncationNotJournaled.is_planted() {
            return Ok(Some(Lsn(u64::MAX)));
        }
        let next_offset = match log.end_before(next_index) {
            Ok(end) => end.next_offset,
            Err(error) => return Err(self.failed_unchanged(&mut held, &error)),
        };
        let record = Record::Truncate { replica: self.id, next_index, next_offset };
        let journaled = self.shared.write_record(&record, None);
        journaled.map(Some).map_err(|error| io::Error::other(self.refused(&mut held.state, &error)))
    }

    /// Carries out a truncation that was journaled before position `journaled`. Returns false if a checkpoint may have
    /// captured the untruncated log after that position, because recovery would then skip the record.
    fn truncate_journaled(&self, next_index: u64, journaled: Lsn) -> io::Result<bool> {
        let mut held = self.write();
        if self.captured.load(Ordering::Acquire) >= journaled.0 {
            return Ok(false);
        }
        let log = held.state.log_mut().map_err(io::Error::other)?;
        let end = log.log_end_offset();
        if let Err(error) = log.truncate(next_index) {
            return Err(self.failed_partway(&mut held, &error));
        }
        if log.log_end_offset() < end {
            tracing::warn!(
                log = %log.dir().display(),
                first_offset = log.log_end_offset(),
                last_offset = end - 1,
                "this replica has discarded records that its leader does not have"
            );
        }
        if let Some(member) = &mut held.member {
            member.note_truncated(next_index);
        }
        Ok(true)
    }

    /// Marks the frames up to `upto` as purged. Segments entirely below the log start offset are deleted once that
    /// offset is durable. A failed deletion is retried at the next purge.
    pub(super) async fn purge_frames(&self, upto: &LogId) -> io::Result<()> {
        if self.read().member.as_ref().is_some_and(|member| member.purged >= Some(*upto)) {
            return Ok(());
        }
        self.journal_synced().await?;
        self.load_expired_headers().await;
        let mut held = self.write();
        if upto.index >= held.state.log().map_err(io::Error::other)?.next_index() {
            self.reset(&mut held, upto.index + 1, epoch_of(upto))?;
        }
        if let Some(member) = &mut held.member {
            member.purged = member.purged.max(Some(*upto));
        }
        match held.state.log_mut().map_err(io::Error::other)?.delete_purged_segments(upto.index) {
            Err(error) if error.is_shortage() => {
                tracing::warn!(%error, "cannot delete the segments below the log start offset yet");
                Ok(())
            }
            deleted => deleted.map_err(|error| self.failed_unchanged(&mut held, &error)),
        }
    }

    /// Deletes the segments below the log start offset whose frames were purged earlier, once that offset is durable.
    pub(super) async fn drop_purged(&self) -> io::Result<()> {
        let Some(purged) = self.purged_in_files().map_err(io::Error::other)? else { return Ok(()) };
        self.journal_synced().await?;
        // The log start offset may have advanced during the sync.
        self.load_expired_headers().await;
        let mut held = self.write();
        let deleted = held.state.log_mut().map_err(io::Error::other)?.delete_purged_segments(purged.index);
        deleted.map_err(|error| self.failed_unchanged(&mut held, &error))
    }

    /// Loads the segment headers that a purge reads under the lock.
    pub(super) async fn load_expired_headers(&self) {
        drop(self.read_log(Log::read_expired_headers).await);
    }

    /// The last purged frame, if there are segments left to delete.
    fn purged_in_files(&self) -> Result<Option<LogId>, LogError> {
        let held = self.read();
        let (Ok(log), Some(member)) = (held.state.log(), held.member.as_deref()) else { return Ok(None) };
        let Some(purged) = member.purged else { return Ok(None) };
        Ok(log.has_purged_segments(purged.index)?.then_some(purged))
    }

    /// Handles a failed journal write. If the disk was only full, nothing was written, so the Raft group stops but the
    /// broker keeps running.
    pub(super) fn refused(&self, state: &mut State, error: &JournalError) -> ReplicaError {
        match error {
            JournalError::Full { .. } => ReplicaError::Storage(error.to_string()),
            _ => self.fail(state, &error.to_string()),
        }
    }

    /// Applies committed frames and advances the high watermark. Returns whether a command moved the log start offset.
    pub(super) fn apply_frames(&self, frames: &[(LogId, Frame)]) -> io::Result<bool> {
        let mut held = self.write();
        let LockedState { state, member: Some(member), bypass } = &mut *held else {
            return Err(io::Error::other("the replica is not a member of a Raft group"));
        };
        let (mut visible, mut log_start, mut left) = (VisibleData::default(), None, false);
        let mut high_watermark = member.high_watermark();
        for (id, frame) in frames {
            high_watermark = high_watermark.max(frame.next_offset);
            match frame.effect {
                Effect::Batch | Effect::Marker => {
                    visible.bytes += frame.size;
                    visible.ends_transaction |= frame.effect == Effect::Marker;
                }
                Effect::LogStart(offset) => log_start = log_start.max(Some(offset.min(high_watermark))),
                Effect::Membership(ref members) => left = !votes(members, member.node),
                Effect::Manifest(ref change) => {
                    let applied =
                        state.log_mut().map_err(io::Error::other)?.apply_to_manifest(change, frame.next_offset);
                    // The only voter uploads the records again.
                    if let (Err(lacks), false) = (applied, member.is_sole_voter()) {
                        self.give_up(&mut held, &lacks.to_string());
                        return Err(io::Error::other(lacks));
                    }
                }
                Effect::None => {}
                Effect::Unknown => {
                    let what = format!(
                        "the frame with index {} was written by a newer version: upgrade this broker",
                        id.index
                    );
                    return Err(io::Error::other(what));
                }
            }
        }
        if let Some(offset) = log_start {
            // Callers that wait for a higher offset keep waiting.
            let waiters: Vec<_> = member.log_start_waiters.extract_if(.., |(awaited, _)| *awaited <= offset).collect();
            let on_synced: Completion = Box::new(move |result: Result<(), JournalFailure>| {
                if result.is_ok() {
                    // The receivers may have been dropped.
                    for (_, waiter) in waiters {
                        let _ = waiter.send(());
                    }
                }
            });
            if let Err(error) = self.journal_log_start(bypass, offset, on_synced) {
                return Err(io::Error::other(self.refused(state, &error)));
            }
            state.log_mut().map_err(io::Error::other)?.set_log_start(offset);
        }
        for (id, frame) in frames {
            member.note_applied(*id, frame);
        }
        // After a restart, old memberships from before this member joined are applied again.
        left &= member.newest_members().is_none_or(|members| !votes(members, member.node));
        drop(held);
        self.commit(high_watermark, visible);
        if left && let Role::Leader { epoch } = self.role() {
            // openraft will step down soon, without writing a new vote.
            self.set_role(Role::Follower { leader: None, epoch });
        }
        Ok(log_start.is_some())
    }

    /// The last Raft index in the segments below the log start offset. openraft may purge up to it.
    pub(super) fn purgeable(&self) -> io::Result<Option<u64>> {
        let mut held = self.write();
        let purged = held.member.as_ref().and_then(|member| member.purged).map(|purged| purged.index);
        let log = held.state.log_mut().map_err(io::Error::other)?;
        let last = log.last_expired_index();
        if log.holds_back() {
            self.shared.scheduler.request();
        }
        match last {
            Ok(last) => Ok(last.filter(|last| Some(*last) > purged)),
            Err(error) => Err(self.failed_unchanged(&mut held, &error)),
        }
    }
}

fn votes(members: &RaftMembership, node: NodeId) -> bool {
    members.voter_ids().any(|voter| voter == node)
}
