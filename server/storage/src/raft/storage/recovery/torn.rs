//! Makes up for a torn tail of the journal: takes its frames from the segments and its votes from their headers, and
//! records what each Raft member may still lack. `consensus::confirm` decides whether that matters.

use super::{Rebuild, RecoveredReplica};
use crate::{
    journal::{LogEnd, Lsn, ReplicaId, TailContents, TornTail},
    log::SurplusFrame,
    raft::{
        ReplicaKey, StorageError,
        consensus::Doubt,
        replica::State,
        storage::{doubts::Doubts, lost_creations},
    },
};

/// The most bytes of all logs that are kept in memory during the replay.
pub(super) const SURPLUS_BYTES_MAX: usize = 128 << 20;

impl Rebuild<'_> {
    /// Reads the frames that a log has beyond the journal, if that is torn. This must precede opening the log.
    pub(super) fn read_surplus(&mut self, (replica, key): (ReplicaId, ReplicaKey), dir: &str, known: &LogEnd) {
        if self.surplus_bytes_left > 0 {
            let (path, next_index) =
                (self.dir.join(dir), self.next_indexes.get(&replica).copied().unwrap_or(known.next_index));
            let frames =
                SurplusFrame::read_all(&**self.disk, (&path, key.0), known, next_index, &mut self.surplus_bytes_left);
            self.surplus.extend((!frames.is_empty()).then_some((replica, frames)));
        }
    }

    /// Appends the frames of [`Self::read_surplus`] that continue their logs.
    pub(super) fn append_surplus(&mut self) -> Result<(), StorageError> {
        for (replica, frames) in std::mem::take(&mut self.surplus) {
            let Some(RecoveredReplica { state: State::Open(log), last, dir, .. }) = self.replicas.get_mut(&replica)
            else {
                continue;
            };
            let (before, mut appended) = (log.end(), Ok(()));
            for frame in frames.iter().filter(|frame| frame.index >= before.next_index) {
                let current = last.member.as_ref().map_or(self.last_boot_epoch, |member| member.epoch());
                let may_be_truncated =
                    frame.leader_epoch != current && self.truncates.lowest_since(replica, Lsn(0)).is_some();
                // The tail is from the last run. Its start has cut off any older frame, and a power cut has undone that.
                let was_cut = last.member.is_none() && frame.leader_epoch < self.last_boot_epoch;
                if appended.is_err() || may_be_truncated || was_cut || !frame.follows(log, current) {
                    break;
                }
                appended = log.replay(frame.index, &frame.bytes, frame.opens_segment());
                last.member
                    .iter_mut()
                    .for_each(|member| member.note_frame(frame.index, frame.leader_epoch, &frame.bytes));
            }
            if log.next_index() > before.next_index {
                let (from, to) = (before.next_offset, log.log_end_offset());
                tracing::info!(log = dir, from, to, "the segments had an intact copy of the journal's torn tail");
                self.repaired = true;
            }
            self.evaluate(replica, appended)?;
        }
        Ok(())
    }

    /// Marks the members that the torn tail concerns as unconfirmed, and records all doubts for the next start.
    pub(super) fn note_doubts(
        &mut self,
        torn: Option<TornTail>,
        tail: &TailContents,
        boot_epoch: i32,
    ) -> Result<(), StorageError> {
        let earlier = Doubts::read(self.disk, self.dir)
            .filter(|doubts| doubts.boot_epoch >= self.last_boot_epoch)
            .unwrap_or_default();
        let may_have_lost_creations = lost_creations::are_possible(self.disk, self.dir);
        for (id, found) in &mut self.replicas {
            let Some(member) = &mut found.last.member else { continue };
            let (stored, torn) = (earlier.members.get(id), tail.of(*id));
            // The last start may have ended after it had changed the tail, and before it had recorded that in the journal.
            member.kept.unconfirmed |= stored.is_some() && earlier.boot_epoch > self.last_boot_epoch;
            for vote in stored.map(|(_, vote)| *vote).filter(|_| member.kept.unconfirmed).into_iter().chain(torn.vote) {
                let (term, _, committed) = member.vote.unwrap_or_default();
                if (vote.0, vote.2) > (term, committed) {
                    member.vote = Some(vote);
                }
            }
            let older = if member.kept.unconfirmed {
                stored.map_or(Doubt::Anything, |(doubt, _)| *doubt)
            } else {
                Doubt::Nothing
            };
            let up_to = |(epoch, index): (i32, u64)| Doubt::UpTo { term: epoch.max(0).unsigned_abs().into(), index };
            member.doubt = older.max(if torn.has_unknown_votes || may_have_lost_creations {
                Doubt::Anything
            } else if torn.has_unknown_frames {
                up_to((member.epoch(), u64::MAX))
            } else {
                torn.last.map_or(Doubt::Nothing, up_to)
            });
        }
        self.mark_unconfirmed(
            if may_have_lost_creations { Some(TornTail { only: None }) } else { torn },
            Lsn(u64::MAX),
        );
        let members = self.replicas.iter().filter(|(_, found)| matches!(found.state, State::Open(_))).filter_map(
            |(id, found)| {
                let member = found.last.member.as_ref().filter(|member| member.kept.unconfirmed)?;
                Some((*id, (member.doubt, member.vote.unwrap_or_default())))
            },
        );
        Doubts { boot_epoch, members: members.collect() }.write(self.disk, self.dir)
    }
}
