//! What a member of a group writes besides entries (`append`): votes, truncations, purges, each to the log and then to the journal,
//! under the replica's lock. So the journal has them in the order in which they happened, and one sync covers all that came before.
//! Not here: what openraft means by them.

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
    journal::{Completion, JournalError, JournalFailed, Lsn, Record},
    log::LogError,
    raft::{
        commit::Visible,
        error::ReplicaError,
        node_id::NodeId,
        replica::{Held, Replica, State},
        role::Role,
    },
};

impl Replica {
    /// Empties the log, which goes on at `next_index`.
    pub(super) fn reset(&self, held: &mut Held, next_index: u64, leader_epoch: i32) -> io::Result<()> {
        let log = held.state.log_mut().map_err(io::Error::other)?;
        let next_offset = log.log_end_offset();
        let record = Record::Reset { replica: self.id, next_index, next_offset, leader_epoch };
        if let Some(member) = &mut held.member {
            member.forget_unapplied();
        }
        if let Err(error) = log.reset(next_index, next_offset, leader_epoch) {
            return Err(self.came_halfway(held, &error));
        }
        let written = self.shared.write_record(&record, None);
        written.map(drop).map_err(|error| io::Error::other(self.fail(&mut held.state, &error.to_string())))
    }

    /// The log could not do something that leaves it as it was. Where only room or a descriptor lacked, that is tried again later. One
    /// that is damaged is given up, and any other refusal of the disk ends the broker.
    fn left_as_it_was(&self, held: &mut Held, error: &LogError) -> io::Error {
        match error {
            _ if error.is_lack() => {}
            LogError::Io { .. } => _ = self.fail(&mut held.state, &error.to_string()),
            _ => self.give_up(held, &error.to_string()),
        }
        io::Error::other(error.to_string())
    }

    /// The log could not do something, and is neither what it was nor what it should be. Where only room or a descriptor lacked, a new
    /// member takes its place; else the broker ends, and the next start has the log from the journal.
    fn came_halfway(&self, held: &mut Held, error: &LogError) -> io::Error {
        if error.is_lack() {
            self.give_up(held, &error.to_string());
        }
        if matches!(held.state, State::Open(_)) {
            self.fail(&mut held.state, &error.to_string());
        }
        io::Error::other(error.to_string())
    }

    /// Writes a vote; the receiver hears when it is durable, and all that was appended before it, if whoever calls this has
    /// flushed what bypasses the journal ([`Self::flush_unjournaled`]). A leadership that ends with it has ended when this returns.
    pub(super) fn write_vote(&self, vote: &Vote) -> io::Result<oneshot::Receiver<Result<(), JournalFailed>>> {
        if i32::try_from(vote.leader_id.term).is_err() {
            return Err(io::Error::other("the Raft term is above what a leader epoch can be"));
        }
        let (sender, receiver) = oneshot::channel();
        let mut held = self.write();
        let Held { state, member: Some(member) } = &mut *held else {
            return Err(io::Error::other("the replica is in no group"));
        };
        #[cfg(test)]
        let (sender, receiver) = match crate::os::planted::Bug::VoteBeforeSync.is_planted() {
            true => (drop(sender.send(Ok(()))), (oneshot::channel().0, receiver)).1,
            false => (sender, receiver),
        };
        let (term, node) = (vote.leader_id.term, vote.leader_id.voted_for.as_u64());
        let record = Record::Vote { replica: self.id, term, node, committed: vote.committed };
        let told: Completion = Box::new(move |result| {
            // whoever waits may have gone with its group
            let _ = sender.send(result);
        });
        if let Err(error) = self.shared.write_record(&record, Some(told)) {
            return Err(io::Error::other(self.refused(state, &error)));
        }
        member.vote = Some(*vote);
        let leads = vote.committed && vote.leader_id.voted_for == member.node;
        if !leads {
            member.log_start_told.clear();
        }
        drop(held);
        if !leads {
            self.follow(vote);
        }
        Ok(receiver)
    }

    /// The role that a durable vote gives.
    pub(super) fn take_role_of(&self, vote: &Vote) {
        let node = self.read().member.as_ref().map(|member| member.node);
        if vote.committed && node == Some(vote.leader_id.voted_for) {
            self.set_role(Role::Leader { epoch: i32::try_from(vote.leader_id.term).unwrap_or(i32::MAX) });
        }
    }

    /// At a start: whoever led when this member stopped may lead still, and sends no new vote then.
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

    /// Takes back the frames from `next_index` on.
    pub(super) async fn truncate_frames(self: &Arc<Self>, next_index: u64) -> io::Result<()> {
        // it comes first: once the files have less than the last checkpoint says, a start must know why
        loop {
            let Some(told) = self.tell_truncation(next_index)? else { return Ok(()) };
            self.journal_synced().await?;
            if self.truncate_told(next_index, told)? {
                break;
            }
        }
        self.flush_unjournaled().await
    }

    /// Has the journal say that frames are taken back; the position behind that. `None`: there are none.
    fn tell_truncation(&self, next_index: u64) -> io::Result<Option<Lsn>> {
        let mut held = self.write();
        let log = held.state.log().map_err(io::Error::other)?;
        if next_index >= log.next_index() {
            return Ok(None);
        }
        #[cfg(test)]
        if crate::os::planted::Bug::TruncationNotJournaled.is_planted() {
            return Ok(Some(Lsn(u64::MAX)));
        }
        let next_offset = match log.end_before(next_index) {
            Ok(end) => end.next_offset,
            Err(error) => return Err(self.left_as_it_was(&mut held, &error)),
        };
        let record = Record::Truncate { replica: self.id, next_index, next_offset };
        let told = self.shared.write_record(&record, None);
        told.map(Some).map_err(|error| io::Error::other(self.refused(&mut held.state, &error)))
    }

    /// Takes back frames of which the journal says so below `told`. False: a checkpoint may have taken the log as it was behind that
    /// place, and a start would not look at it.
    fn truncate_told(&self, next_index: u64, told: Lsn) -> io::Result<bool> {
        let mut held = self.write();
        if self.captured.load(Ordering::Acquire) >= told.0 {
            return Ok(false);
        }
        if let Err(error) = held.state.log_mut().map_err(io::Error::other)?.truncate(next_index) {
            return Err(self.came_halfway(&mut held, &error));
        }
        if let Some(member) = &mut held.member {
            member.note_truncated(next_index);
        }
        Ok(true)
    }

    /// Frames up to `upto` are not openraft's any more; files that lie wholly below the log start go, once that start survives a
    /// crash. Those that cannot go now do so at the next purge.
    pub(super) async fn purge_frames(&self, upto: &LogId) -> io::Result<()> {
        if self.read().member.as_ref().is_some_and(|member| member.purged >= Some(*upto)) {
            return Ok(());
        }
        self.journal_synced().await?;
        let mut held = self.write();
        if upto.index >= held.state.log().map_err(io::Error::other)?.next_index() {
            self.reset(&mut held, upto.index + 1, epoch_of(upto))?;
        }
        if let Some(member) = &mut held.member {
            member.purged = member.purged.max(Some(*upto));
        }
        match held.state.log_mut().map_err(io::Error::other)?.delete_purged_segments(upto.index) {
            Err(error) if error.is_lack() => {
                tracing::warn!(%error, "segments below the log start stay for now");
                Ok(())
            }
            deleted => deleted.map_err(|error| self.left_as_it_was(&mut held, &error)),
        }
    }

    /// Files that lie wholly below the log start and hold nothing but frames that were given up before go, once that start
    /// survives a crash.
    pub(super) async fn drop_purged(&self) -> io::Result<()> {
        let Some(purged) = self.purged_in_files().map_err(io::Error::other)? else { return Ok(()) };
        self.journal_synced().await?;
        let mut held = self.write();
        let deleted = held.state.log_mut().map_err(io::Error::other)?.delete_purged_segments(purged.index);
        deleted.map_err(|error| self.left_as_it_was(&mut held, &error))
    }

    /// The last frame that was given up, if files are left that can go with it.
    fn purged_in_files(&self) -> Result<Option<LogId>, LogError> {
        let held = self.read();
        let (Ok(log), Some(member)) = (held.state.log(), held.member.as_deref()) else { return Ok(None) };
        let Some(purged) = member.purged else { return Ok(None) };
        Ok(log.has_purged_segments(purged.index)?.then_some(purged))
    }

    /// The journal did not take a record. Where it only had no room, nothing was written: the group stops, the broker goes on.
    pub(super) fn refused(&self, state: &mut State, error: &JournalError) -> ReplicaError {
        match error {
            JournalError::Full { .. } => ReplicaError::Storage(error.to_string()),
            _ => self.fail(state, &error.to_string()),
        }
    }

    /// Takes committed frames: the high watermark moves, and with an order the log start. Whether that moved.
    pub(super) fn apply_frames(&self, frames: &[(LogId, Frame)]) -> io::Result<bool> {
        let mut held = self.write();
        let Held { state, member: Some(member) } = &mut *held else {
            return Err(io::Error::other("the replica is in no group"));
        };
        let (mut visible, mut log_start, mut left) = (Visible::default(), None, false);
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
                Effect::None => {}
                Effect::Unknown => {
                    let what =
                        format!("this version does not know what the frame with index {} says: upgrade", id.index);
                    return Err(io::Error::other(what));
                }
            }
        }
        if let Some(offset) = log_start {
            // others wait for a move that is still to come
            let told: Vec<_> = member.log_start_told.extract_if(.., |(awaited, _)| *awaited <= offset).collect();
            let told: Completion = Box::new(move |result: Result<(), JournalFailed>| {
                if result.is_ok() {
                    // whoever waits may have gone: there is nobody to tell
                    for (_, told) in told {
                        let _ = told.send(());
                    }
                }
            });
            let record = Record::LogStart { replica: self.id, log_start_offset: offset };
            if let Err(error) = self.shared.write_record(&record, Some(told)) {
                return Err(io::Error::other(self.refused(state, &error)));
            }
            state.log_mut().map_err(io::Error::other)?.set_log_start(offset);
        }
        for (id, frame) in frames {
            member.note_applied(*id, frame);
        }
        // a log that is applied from an early frame on, as after a start, tells of times before this member came
        left &= member.newest_members().is_none_or(|members| !votes(members, member.node));
        drop(held);
        self.commit(high_watermark, visible);
        if left && let Role::Leader { epoch } = self.role() {
            // openraft steps down soon, without a new vote
            self.set_role(Role::Follower { leader: None, epoch });
        }
        Ok(log_start.is_some())
    }

    /// The Raft index up to which openraft may forget: the last one in segments that lie below the log start.
    pub(super) fn purgeable(&self) -> io::Result<Option<u64>> {
        let mut held = self.write();
        let purged = held.member.as_ref().and_then(|member| member.purged).map(|purged| purged.index);
        let log = held.state.log_mut().map_err(io::Error::other)?;
        let last = log.last_expired_index();
        if log.holds_back() {
            self.shared.keeper.ask();
        }
        match last {
            Ok(last) => Ok(last.filter(|last| Some(*last) > purged)),
            Err(error) => Err(self.left_as_it_was(&mut held, &error)),
        }
    }
}

fn votes(members: &RaftMembership, node: NodeId) -> bool {
    members.voter_ids().any(|voter| voter == node)
}
