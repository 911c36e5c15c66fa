//! The Raft entries that openraft writes to the log and reads back. `log` defines the bytes of a frame.

use std::fmt;

use bytes::Bytes;
use openraft::{
    entry::{RaftEntry, RaftPayload},
    vote::leader_id_std::CommittedLeaderId,
};
use tidemark_record::{
    BatchHeader, HEADER_LEN,
    batch::{CRC_START, PATCHED_LEN},
};
use tokio::sync::oneshot;

use super::{
    config::{LogId, RaftMembership},
    membership,
    pending::UnappendedGuard,
};
use crate::{
    log::{ALONE, IndexedFrame, InternalKind, ManifestChange},
    os::checksum,
    raft::{condition::AppendCondition, error::ReplicaError, replica::BatchPosition},
};

/// The code of the command that advances the log start offset.
const COMMAND_LOG_START: u8 = 1;

/// A command that is proposed to the leader.
#[derive(Debug)]
pub enum RaftCommand {
    /// A client's batch.
    Batch(Box<BatchCommand>),
    /// Records below this offset may be deleted.
    LogStart(i64),
    /// The list of slices changes.
    Manifest(ManifestChange),
}

/// A proposed batch with the condition that the leader checks again when it appends the batch.
#[derive(Debug)]
pub struct BatchCommand {
    /// The complete, verified batch as the client sent it.
    pub batch: Bytes,
    /// The parsed header of `batch`.
    pub header: BatchHeader,
    /// The precondition of the append.
    pub condition: AppendCondition,
    /// Wall time of the proposal.
    pub now_ms: i64,
    /// Receives the result of the leader's local append.
    pub appended: Option<oneshot::Sender<Result<BatchPosition, ReplicaError>>>,
    /// Counts the batch as unappended until this is dropped.
    pub unappended: UnappendedGuard,
}

impl RaftCommand {
    /// Whether the command must not run in a later epoch, because it was based on the log of the current one.
    pub fn is_of_its_epoch(&self) -> bool {
        matches!(self, Self::Manifest(_))
            || matches!(self, Self::Batch(batch) if matches!(batch.condition, AppendCondition::Decided(_)))
    }
}

impl fmt::Display for RaftCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Batch(order) => write!(f, "batch of {} bytes", order.batch.len()),
            Self::LogStart(offset) => write!(f, "log start {offset}"),
            Self::Manifest(_) => f.write_str("change of the manifest"),
        }
    }
}

/// The content of an entry.
#[derive(Debug)]
pub enum Payload {
    /// A new leader's first entry.
    Blank,
    /// A membership change, as the leader proposes it.
    Membership(RaftMembership),
    /// A command, as the leader proposes it.
    RaftCommand(RaftCommand),
    /// A frame in its stored form.
    Frame(Frame),
}

/// A frame in its stored form.
#[derive(Debug, Clone, Default)]
pub struct Frame {
    /// The first bytes of the frame, if they are not contiguous with the rest.
    pub head: Bytes,
    /// The remaining bytes. Empty if only the frame's effect is needed.
    pub bytes: Bytes,
    /// The size of the whole frame in bytes.
    pub size: usize,
    /// The offset that follows the frame.
    pub next_offset: i64,
    /// The effect of committing the frame.
    pub effect: Effect,
}

/// The effect of committing a frame.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Effect {
    /// The batch's records become visible.
    Batch,
    /// A transaction ends, which lets `read_committed` consumers advance.
    Marker,
    /// No effect: a leader's blank entry, a void frame, or the first frame of a solo log.
    #[default]
    None,
    /// The membership of the Raft group changes.
    Membership(RaftMembership),
    /// The log start offset advances.
    LogStart(i64),
    /// The list of slices changes.
    Manifest(Box<ManifestChange>),
    /// The frame was written by a newer version. It must not be skipped.
    Unknown,
}

impl Effect {
    /// Decodes the effect of an internal frame.
    pub fn of_internal(frame: &[u8]) -> Self {
        let Some((kind, words)) = frame.get(HEADER_LEN..).and_then(<[u8]>::split_first) else { return Self::Unknown };
        match InternalKind::from_byte(*kind) {
            Some(InternalKind::Membership) if words == ALONE => Self::None,
            Some(InternalKind::Membership) => membership::decode(words).map_or(Self::Unknown, Self::Membership),
            Some(InternalKind::Command) => match (words.first(), words.get(1..).and_then(|rest| rest.first_chunk())) {
                (Some(&COMMAND_LOG_START), Some(offset)) => Self::LogStart(i64::from_be_bytes(*offset)),
                _ => ManifestChange::of_internal(frame).map_or(Self::Unknown, |change| Self::Manifest(change.into())),
            },
            Some(InternalKind::Blank | InternalKind::Void) => Self::None,
            Some(InternalKind::SegmentHeader | InternalKind::Compacted) | None => Self::Unknown,
        }
    }

    /// The new membership, if this is a membership change.
    pub fn into_members(self) -> Option<RaftMembership> {
        match self {
            Self::Membership(members) => Some(members),
            _ => None,
        }
    }

    /// Encodes the payload of the command that advances the log start offset.
    pub fn log_start_payload(offset: i64) -> Vec<u8> {
        [&[COMMAND_LOG_START][..], &offset.to_be_bytes()].concat()
    }
}

/// Whether an internal frame contains a Raft membership.
pub fn names_members(frame: &[u8]) -> bool {
    Effect::of_internal(frame).into_members().is_some()
}

impl Frame {
    /// Continues a CRC-32C over the frame. A batch from the leader's cache was verified when it arrived, so its own
    /// checksum stands for its records. One from the disk is read, so that the follower can tell damage from a bad link.
    pub fn extend_checksum(&self, crc: u32) -> u32 {
        let crc = checksum::append(crc, &self.head);
        let parts = self.bytes.split_at_checked(CRC_START - PATCHED_LEN).filter(|_| self.head.len() == PATCHED_LEN);
        match parts {
            Some((before @ &[.., a, b, c, d], covered)) => {
                checksum::combine(checksum::append(crc, before), u32::from_be_bytes([a, b, c, d]), covered.len())
            }
            _ => checksum::append(crc, &self.bytes),
        }
    }

    /// Creates a frame from its header and bytes. For a batch, `bytes` may be empty.
    pub fn new(header: &BatchHeader, bytes: Bytes) -> Self {
        let effect = match (header.is_internal(), header.is_control()) {
            (true, _) => Effect::of_internal(&bytes),
            (false, true) => Effect::Marker,
            (false, false) => Effect::Batch,
        };
        Self { size: header.size_in_bytes(), next_offset: header.next_offset(), effect, bytes, ..Self::default() }
    }
}

/// An entry of the Raft log.
#[derive(Debug)]
pub struct Entry {
    leader: CommittedLeaderId<u64>,
    index: u64,
    pub payload: Payload,
}

impl Entry {
    /// Creates the entry for a frame that was read from the log.
    pub fn stored(found: IndexedFrame) -> Self {
        let term = u64::try_from(found.header.partition_leader_epoch).unwrap_or(0);
        let frame = Frame::new(&found.header, found.bytes);
        Self { leader: CommittedLeaderId::new(term), index: found.index, payload: Payload::Frame(frame) }
    }
}

impl RaftEntry for Entry {
    type CommittedLeaderId = CommittedLeaderId<u64>;
    type Payload = Payload;

    fn new(log_id: LogId, payload: Payload) -> Self {
        Self { leader: log_id.leader_id, index: log_id.index, payload }
    }

    fn log_id_parts(&self) -> (&CommittedLeaderId<u64>, u64) {
        (&self.leader, self.index)
    }

    fn get_membership(&self) -> Option<RaftMembership> {
        self.payload.get_membership()
    }
}

impl Payload {
    /// Whether this is a stored frame with a client's records.
    pub fn has_records(&self) -> bool {
        matches!(self, Self::Frame(Frame { effect: Effect::Batch | Effect::Marker, .. }))
    }

    /// The size of the frame in bytes, or 0 for the small frames that the leader has yet to build.
    pub fn size(&self) -> usize {
        match self {
            Self::Frame(frame) => frame.size,
            Self::RaftCommand(RaftCommand::Batch(command)) => command.batch.len(),
            _ => 0,
        }
    }
}

impl RaftPayload for Payload {
    type D = RaftCommand;
    type Membership = RaftMembership;

    fn blank() -> Self {
        Self::Blank
    }

    fn with_normal(self, order: RaftCommand) -> Self {
        Self::RaftCommand(order)
    }

    fn with_membership(self, membership: RaftMembership) -> Self {
        Self::Membership(membership)
    }

    fn get_membership(&self) -> Option<RaftMembership> {
        match self {
            Self::Membership(membership) => Some(membership.clone()),
            Self::Frame(Frame { effect: Effect::Membership(membership), .. }) => Some(membership.clone()),
            _ => None,
        }
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Blank => f.write_str("blank"),
            Self::Membership(membership) => membership.fmt(f),
            Self::RaftCommand(order) => order.fmt(f),
            Self::Frame(frame) => write!(f, "frame of {} bytes", frame.size),
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}: {}", self.leader, self.index, self.payload)
    }
}
