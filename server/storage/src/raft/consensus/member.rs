//! The Raft state of a replica: its vote, commit index, memberships and unapplied entries.
//!
//! The replica's lock guards this state, and `write` persists it.

use std::collections::VecDeque;

use openraft::impls::leader_id_std::LeaderId;
use tokio::sync::oneshot;

use super::{
    batch_cache::CachedBatch,
    config::{LogId, RaftMembership, StoredMembership, Vote},
    doubt::Doubt,
    entry::{Effect, Frame},
    membership,
    unknown_producers::UnknownProducers,
};
use crate::{
    journal::{InstalledSnapshot, MemberCheckpoint},
    log::{FrameBytes, Log, LogError},
    raft::node_id::NodeId,
};

/// A vote as stored in the journal: the term, the node, and whether a quorum granted it.
type SavedVote = (u64, u64, bool);

/// The state of a member that the journal and the checkpoint persist.
#[derive(Debug, Clone, Default)]
pub struct RecoveredMember {
    pub vote: Option<SavedVote>,
    pub kept: MemberCheckpoint,
    /// What the member may have lost, if it is unconfirmed.
    pub doubt: Doubt,
}

impl RecoveredMember {
    /// A member that has not voted yet. `first` is the membership in the first frame of its log.
    pub fn new(node: NodeId, first: Option<Vec<u8>>) -> Self {
        let memberships = first.map(|words| (0, 0, words)).into_iter().collect();
        let kept = MemberCheckpoint { node: node.as_u64(), memberships, ..MemberCheckpoint::default() };
        Self { kept, ..Self::default() }
    }

    /// The latest epoch that the member knows.
    pub fn epoch(&self) -> i32 {
        self.vote.map_or(0, |(term, _, _)| i32::try_from(term).unwrap_or(i32::MAX))
    }

    /// Whether this is the only voter according to the latest membership in the log or the checkpoint. If so, no other
    /// member relies on its votes or acknowledgements, because learners accept whatever they are sent.
    pub fn is_sole_voter(&self, log: &mut Log) -> bool {
        let Ok(in_log) = log.find_internal(|frame| Effect::of_internal(frame).into_members()) else { return false };
        let known = || membership::decode(&self.kept.memberships.last()?.2);
        let newest = in_log.or_else(known);
        newest.is_some_and(|members| members.voter_ids().all(|voter| voter.as_u64() == self.kept.node))
    }

    /// The membership in the log's first frame, or `None` for a log that is copied from a leader.
    pub fn first_membership(&self) -> Option<&[u8]> {
        self.kept.memberships.first().filter(|(index, _, _)| *index == 0).map(|(_, _, words)| &**words)
    }

    /// Records an appended frame.
    pub fn note_frame(&mut self, index: u64, leader_epoch: i32, frame: &[u8]) {
        self.truncate(index);
        if let Effect::Membership(members) = Effect::of_internal(frame) {
            self.kept.memberships.push((index, leader_epoch, membership::encode(&members)));
        }
    }

    /// A formerly solo replica. It has voted for itself in `term`, and its frames up to `committed` are committed.
    pub fn joined(node: NodeId, term: u64, committed: Option<(u64, i32, i64)>) -> Self {
        let mut joined = Self::new(node, None);
        joined.vote = Some((term, node.as_u64(), false));
        joined.kept.committed = committed;
        joined
    }

    /// Records that a snapshot has replaced the log. The whole snapshot is committed.
    pub fn note_installed(&mut self, installed: &InstalledSnapshot) {
        let end = &installed.end;
        self.kept.committed = end.next_index.checked_sub(1).map(|last| (last, end.last_leader_epoch, end.next_offset));
        self.kept.memberships = installed.membership.clone().into_iter().collect();
    }

    /// Records that the frames from `next_index` on were truncated.
    pub fn truncate(&mut self, next_index: u64) {
        self.kept.memberships.retain(|(index, _, _)| *index < next_index);
    }
}

/// The in-memory state of a Raft member.
#[derive(Debug)]
pub struct RaftMember {
    pub node: NodeId,
    pub vote: Option<Vote>,
    pub applied: Option<LogId>,
    /// The offset that follows the last applied frame.
    high_watermark: i64,
    pub applied_membership: StoredMembership,
    /// The last applied membership and all later ones, in log order.
    memberships: Vec<(LogId, RaftMembership)>,
    /// The last frame that openraft has purged.
    pub purged: Option<LogId>,
    /// The unapplied frames of the log, contiguous from `applied` on.
    unapplied: VecDeque<UnappliedFrame>,
    /// Whether a snapshot is available.
    pub snapshot: bool,
    /// An instance is being loaded, which needs only the snapshot's position and not its files.
    pub is_loading: bool,
    /// That instance must not take the stored vote for a lease.
    pub has_no_lease: bool,
    /// The member must never vote or acknowledge again. See `Replica::give_up`.
    pub given_up: bool,
    /// The log may have lost its tail. See [`confirm`](super::confirm).
    pub unconfirmed: bool,
    pub doubt: Doubt,
    /// Callers that wait for a proposed log start offset to become durable here.
    pub log_start_waiters: Vec<(i64, oneshot::Sender<()>)>,
    /// The batches of unknown producers that this member rejected as the leader.
    pub unknown_producers: UnknownProducers,
}

/// A frame of the log that is not applied.
#[derive(Debug)]
struct UnappliedFrame {
    log_id: LogId,
    /// The frame without its bytes.
    frame: Frame,
    kept: Option<CachedBatch>,
}

impl RaftMember {
    /// Builds the member's state over a recovered log.
    ///
    /// # Errors
    /// Fails on an I/O error or if the log is damaged.
    pub fn open(recovered: &RecoveredMember, log: &Log) -> Result<Self, LogError> {
        let purged = log.before_first()?.map(|(index, epoch)| log_id(epoch, index));
        let mut applied = applied_at_open(recovered, log)?;
        if let Some(purged) = purged.filter(|purged| applied.is_none_or(|(applied, _)| applied < *purged)) {
            applied = Some((purged, log.first_offset()));
        }
        let mut member = Self {
            node: NodeId::from(recovered.kept.node),
            vote: recovered.vote.map(|(term, node, committed)| Vote {
                leader_id: LeaderId { term, voted_for: NodeId::from(node) },
                committed,
            }),
            applied: applied.map(|(applied, _)| applied),
            high_watermark: applied.map_or(log.log_start_offset(), |(_, offset)| offset),
            applied_membership: StoredMembership::default(),
            memberships: Vec::new(),
            purged,
            unapplied: VecDeque::new(),
            snapshot: purged.is_some(),
            is_loading: false,
            has_no_lease: false,
            given_up: recovered.kept.given_up,
            unconfirmed: recovered.kept.unconfirmed,
            doubt: recovered.doubt,
            log_start_waiters: Vec::new(),
            unknown_producers: UnknownProducers::default(),
        };
        for (index, epoch, words) in &recovered.kept.memberships {
            if let Some(members) = membership::decode(words) {
                member.memberships.push((log_id(*epoch, *index), members));
            }
        }
        let next = member.applied.map_or(0, |applied| applied.index + 1);
        for found in log.frames(next, log.next_index(), FrameBytes::Headers)? {
            let log_id = log_id(found.header.partition_leader_epoch, found.index);
            member.note_appended(log_id, Frame::new(&found.header, found.bytes), None);
        }
        let last = member.memberships.iter().rfind(|(id, _)| Some(*id) <= member.applied);
        if let Some((id, members)) = last {
            member.applied_membership = StoredMembership::new(Some(*id), members.clone());
        }
        Ok(member)
    }

    /// The elected leader according to the stored vote, unless it is this member.
    pub fn voted_leader(&self) -> Option<NodeId> {
        let elected = self.vote.filter(|vote| vote.committed).map(|vote| vote.leader_id.voted_for);
        elected.filter(|leader| *leader != self.node)
    }

    /// The latest epoch that the member knows.
    pub fn epoch(&self) -> i32 {
        self.vote.map_or(0, |vote| i32::try_from(vote.leader_id.term).unwrap_or(i32::MAX))
    }

    /// The offset that follows the last applied record.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The latest membership in the log.
    pub fn newest_members(&self) -> Option<&RaftMembership> {
        self.memberships.last().map(|(_, members)| members)
    }

    /// Whether the latest membership is joint or not known to be committed.
    pub fn is_changing(&self) -> bool {
        self.memberships
            .last()
            .is_some_and(|(id, members)| Some(*id) > self.applied || members.get_joint_config().len() > 1)
    }

    /// The memberships that may be in effect: the latest one and, until that is known to be committed, its predecessor.
    /// Older ones cannot be, because openraft proposes a change only after the previous one is committed.
    pub fn memberships_in_force(&self) -> impl Iterator<Item = &RaftMembership> {
        let is_settled = self.memberships.last().is_some_and(|(id, _)| Some(*id) <= self.applied);
        let count = if is_settled { 1 } else { 2 };
        self.memberships.iter().rev().take(count).map(|(_, members)| members)
    }

    /// Whether this is the only voter, which makes its log authoritative.
    pub fn is_sole_voter(&self) -> bool {
        let mut voters = self.memberships_in_force().flat_map(RaftMembership::voter_ids).peekable();
        voters.peek().is_some() && voters.all(|voter| voter == self.node)
    }

    /// The state to store in a checkpoint.
    pub fn captured(&self) -> RecoveredMember {
        let committed = self.applied.map(|id| (id.index, epoch_of(&id), self.high_watermark));
        let memberships =
            self.memberships.iter().map(|(id, members)| (id.index, epoch_of(id), membership::encode(members)));
        RecoveredMember {
            vote: self.vote.map(|vote| (vote.leader_id.term, vote.leader_id.voted_for.as_u64(), vote.committed)),
            doubt: self.doubt,
            kept: MemberCheckpoint {
                node: self.node.as_u64(),
                given_up: self.given_up,
                unconfirmed: self.unconfirmed,
                committed,
                memberships: memberships.collect(),
            },
        }
    }

    /// Records an appended frame and, optionally, its cached bytes.
    pub fn note_appended(&mut self, log_id: LogId, frame: Frame, kept: Option<CachedBatch>) {
        if let Effect::Membership(members) = &frame.effect
            && self.memberships.last().is_none_or(|(id, _)| *id < log_id)
        {
            self.memberships.push((log_id, members.clone()));
        }
        let frame = Frame { bytes: bytes::Bytes::new(), ..frame };
        self.unapplied.push_back(UnappliedFrame { log_id, frame, kept });
    }

    /// Records that the frames from `next_index` on were truncated.
    pub fn note_truncated(&mut self, next_index: u64) {
        self.memberships.retain(|(id, _)| id.index < next_index);
        self.unapplied.retain(|waiting| waiting.log_id.index < next_index);
    }

    /// Records that the log was emptied.
    pub fn forget_unapplied(&mut self) {
        self.unapplied.clear();
    }

    /// Records that a snapshot has replaced the log.
    pub fn note_installed(&mut self, last: LogId, high_watermark: i64, members: StoredMembership) {
        self.unapplied.clear();
        self.memberships.clear();
        if let Some(id) = members.log_id() {
            self.memberships.push((*id, members.membership().clone()));
        }
        (self.applied, self.purged, self.snapshot) = (Some(last), Some(last), true);
        self.high_watermark = self.high_watermark.max(high_watermark);
        self.applied_membership = members;
    }

    /// The unapplied frames in `start..end` without their bytes, if all of them are in memory.
    pub fn unapplied(&self, start: u64, end: u64) -> Option<Vec<(LogId, Frame)>> {
        let (from, to) = (self.place_of(start)?, self.place_of(end)?);
        let known = from <= to && to <= self.unapplied.len();
        known.then(|| self.unapplied.range(from..to).map(|waiting| (waiting.log_id, waiting.frame.clone())).collect())
    }

    /// The position that the frame with this index has, or would have, in `unapplied`.
    fn place_of(&self, index: u64) -> Option<usize> {
        usize::try_from(index.checked_sub(self.unapplied.front()?.log_id.index)?).ok()
    }

    /// The leading frames of `start..end` whose bytes are cached, up to `bytes_max`. The first frame may exceed the
    /// limit.
    pub fn kept(&self, start: u64, end: u64, bytes_max: usize) -> Vec<(LogId, Frame)> {
        let Some(from) = self.place_of(start) else { return Vec::new() };
        let (mut bytes, mut frames) = (0, Vec::new());
        for waiting in self.unapplied.iter().skip(from).take_while(|waiting| waiting.log_id.index < end) {
            bytes += waiting.frame.size;
            match &waiting.kept {
                Some(kept) if frames.is_empty() || bytes <= bytes_max => {
                    frames.push((waiting.log_id, kept.fill(&waiting.frame)));
                }
                _ => break,
            }
        }
        frames
    }

    /// Records an applied frame and returns the new high watermark.
    pub fn note_applied(&mut self, log_id: LogId, frame: &Frame) -> i64 {
        while self.unapplied.front().is_some_and(|waiting| waiting.log_id.index <= log_id.index) {
            self.unapplied.pop_front();
        }
        self.applied = Some(log_id);
        self.high_watermark = self.high_watermark.max(frame.next_offset);
        if let Effect::Membership(members) = &frame.effect {
            self.applied_membership = StoredMembership::new(Some(log_id), members.clone());
            let older = self.memberships.partition_point(|(id, _)| id.index < log_id.index);
            self.memberships.drain(..older);
        }
        self.high_watermark
    }
}

/// The stored commit position, checked against the log. A power cut may have lost frames that were only in the page
/// cache.
fn applied_at_open(recovered: &RecoveredMember, log: &Log) -> Result<Option<(LogId, i64)>, LogError> {
    let Some((index, epoch, _)) = recovered.kept.committed else { return Ok(None) };
    let last = log.next_index().checked_sub(1);
    let Some(index) = last.map(|last| index.min(last)) else { return Ok(None) };
    let Some(header) = log.header_at(index)? else { return Ok(None) };
    if header.partition_leader_epoch > epoch {
        tracing::error!(log = %log.dir().display(), index, "the frame at the commit index differs from the committed one");
        return Ok(None);
    }
    Ok(Some((log_id(header.partition_leader_epoch, index), header.next_offset())))
}

/// Builds the log id of a frame.
pub fn log_id(epoch: i32, index: u64) -> LogId {
    LogId::new_term_index(u64::try_from(epoch).unwrap_or(0), index)
}

/// The leader epoch of a stored log id.
pub fn epoch_of(id: &LogId) -> i32 {
    i32::try_from(id.leader_id.term).unwrap_or(i32::MAX)
}
