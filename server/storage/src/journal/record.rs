//! The kinds of journal records and their encoding.
//!
//! ```text
//!  0 magic u16   2 kind u8   3 flags u8   4 payload length u32   8 lsn u64   16 synced mark u64   24 replica u64
//! 32 index u64  40 number i64  48 epoch i32  52 previous record's header crc u32  56 payload crc u32
//! 60 crc of the payload's first 61 bytes u32   64 writer's boot epoch u32   68 crc of salt and bytes 0..68 u32
//! ```
//!
//! The salt is a random number stored in the file headers. It keeps a client from crafting a payload that recovery
//! would accept as a record when it searches past a torn tail.

use std::io::IoSlice;

use bytes::Bytes;
use tidemark_record::FieldReader;

use super::checkpoint::{LogEnd, ReplicaCheckpoint};
use crate::os::checksum;

/// Bytes before a payload.
pub(super) const RECORD_HEADER_LEN: usize = 72;
/// The most that one payload may hold; far above any batch.
pub(super) const PAYLOAD_BYTES_MAX: usize = 256 * 1024 * 1024;
const MAGIC: u16 = 0x544a;
/// The length of the frame prefix that has its own checksum, which is one batch header.
const FRAME_HEAD: usize = 61;

/// A position in the endless stream of record bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Lsn(pub u64);

/// A replica of a partition on this broker. Never used again after the replica is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId(pub u64);

/// Invalid data after the last good record. It is either an interrupted write or corruption of the last synced records,
/// and the two cannot be distinguished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TornTail {
    /// The only affected replica, if the data is a single record with an intact header.
    pub only: Option<ReplicaId>,
}

/// A record to write, with borrowed contents.
#[derive(Debug, Clone, Copy)]
pub enum Record<'a> {
    /// A frame appended to a replica's log, exactly as stored in the segment.
    Entry {
        /// The replica.
        replica: ReplicaId,
        /// Raft index of the frame.
        index: u64,
        /// Leader epoch of the frame.
        leader_epoch: i32,
        /// Base offset of the frame.
        base_offset: i64,
        /// The frame's bytes, in parts.
        frame: &'a [IoSlice<'a>],
        /// CRC-32C of the whole frame.
        frame_crc: u32,
        /// The frame is the first of its segment, so replay must start a segment here too.
        opens_segment: bool,
    },
    /// A replica's log now ends before this index and offset.
    Truncate {
        /// The replica.
        replica: ReplicaId,
        /// The first index that is gone.
        next_index: u64,
        /// The first offset that is gone.
        next_offset: i64,
    },
    /// A replica's log now starts at this offset.
    LogStart {
        /// The replica.
        replica: ReplicaId,
        /// Records below this offset are deleted.
        log_start_offset: i64,
    },
    /// A Raft vote.
    Vote {
        /// The voting replica.
        replica: ReplicaId,
        /// The term voted in.
        term: u64,
        /// The node that received the vote.
        node: u64,
        /// Whether a quorum granted the vote.
        committed: bool,
    },
    /// A new start of this broker.
    BootEpoch {
        /// The previous boot epoch plus one.
        epoch: i32,
        /// The torn tail that this record overwrites, if any.
        torn: Option<TornTail>,
        /// A random number. Without it, a startup could write a record identical to a lost one, and the stale records
        /// after that would become valid again.
        nonce: u64,
    },
    /// A solo replica was created.
    CreateReplica {
        /// The id.
        replica: ReplicaId,
        /// The topic.
        topic_id: [u8; 16],
        /// The partition.
        partition: i32,
        /// The directory's name.
        dir: &'a str,
    },
    /// A replica is gone; its directory may still be there.
    DeleteReplica {
        /// The id.
        replica: ReplicaId,
    },
    /// A replica was created as a Raft member.
    CreateMember {
        /// The id.
        replica: ReplicaId,
        /// The topic.
        topic_id: [u8; 16],
        /// The partition.
        partition: i32,
        /// The Raft node id.
        node: u64,
        /// The directory's name.
        dir: &'a str,
        /// The membership in the log's first frame. Empty if that frame will come from a leader.
        membership: &'a [u8],
    },
    /// A replica has joined or left a Raft group.
    Join {
        /// The replica.
        replica: ReplicaId,
        /// The Raft node id, or `None` if the replica becomes solo.
        node: Option<u64>,
        /// The term in which the replica has voted for itself.
        term: u64,
        /// The Raft index, leader epoch and next offset of the last frame that it committed as a solo replica.
        committed: Option<(u64, i32, i64)>,
    },
    /// A replica's log was emptied and continues at this position.
    Reset {
        /// The replica.
        replica: ReplicaId,
        /// The next frame's Raft index.
        next_index: u64,
        /// The next record's offset.
        next_offset: i64,
        /// Leader epoch of the frame before.
        leader_epoch: i32,
    },
    /// A synced snapshot directory replaces a replica's log, and is then renamed to the log's name.
    Install {
        /// The replica.
        replica: ReplicaId,
        /// The snapshot.
        installed: &'a InstalledSnapshot,
    },
    /// A replica's segments were synced, including frames that the journal does not have.
    Synced {
        /// The replica.
        replica: ReplicaId,
        /// What was synced.
        synced: SyncedLog,
    },
}

/// The synced state of one log. Recovery starts from it as from a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SyncedLog {
    /// The journal's records up to this position are in the segments.
    pub captured: Lsn,
    /// The log start offset.
    pub log_start_offset: i64,
    /// The end of the log.
    pub end: LogEnd,
}

impl SyncedLog {
    /// Frames that bypass the journal do not advance its position, so the ends are compared too.
    pub(crate) fn is_later_than(&self, known: &ReplicaCheckpoint) -> bool {
        let order = |captured: Lsn, end: &LogEnd| (captured, end.next_index, end.segment_base_offset);
        order(self.captured, &self.end) > order(known.captured, &known.end)
    }
}

/// A log that came from another member of the group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct InstalledSnapshot {
    /// The name of the staging directory.
    pub dir: String,
    /// The log start offset.
    pub log_start_offset: i64,
    /// The end of the log.
    pub end: LogEnd,
    /// The Raft index, leader epoch and payload of the snapshot's membership.
    pub membership: Option<(u64, i32, Vec<u8>)>,
}

impl InstalledSnapshot {
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.extend_from_slice(&self.log_start_offset.to_le_bytes());
        self.end.encode(&mut out);
        out.extend_from_slice(&(self.dir.len() as u16).to_le_bytes());
        out.extend_from_slice(self.dir.as_bytes());
        if let Some((index, leader_epoch, words)) = &self.membership {
            out.extend_from_slice(&index.to_le_bytes());
            out.extend_from_slice(&leader_epoch.to_le_bytes());
            out.extend_from_slice(words);
        }
        out
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = FieldReader::new(bytes);
        let (log_start_offset, end, dir_len) = (fields.le()?, LogEnd::decode(&mut fields)?, fields.le::<u16>()?);
        let dir = fields.utf8(dir_len.into())?.to_owned();
        let membership =
            if fields.is_empty() { None } else { Some((fields.le()?, fields.le()?, fields.rest().to_vec())) };
        Some(Self { dir, log_start_offset, end, membership })
    }
}

/// A record as returned by replay.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of `Record`")]
pub enum OwnedRecord {
    /// See [`Record::Entry`].
    Entry { replica: ReplicaId, index: u64, leader_epoch: i32, base_offset: i64, frame: Bytes, opens_segment: bool },
    /// See [`Record::Truncate`].
    Truncate { replica: ReplicaId, next_index: u64, next_offset: i64 },
    /// See [`Record::LogStart`].
    LogStart { replica: ReplicaId, log_start_offset: i64 },
    /// See [`Record::Vote`].
    Vote { replica: ReplicaId, term: u64, node: u64, committed: bool },
    /// See [`Record::BootEpoch`].
    BootEpoch { epoch: i32, torn: Option<TornTail> },
    /// See [`Record::CreateReplica`].
    CreateReplica { replica: ReplicaId, topic_id: [u8; 16], partition: i32, dir: String },
    /// See [`Record::DeleteReplica`].
    DeleteReplica { replica: ReplicaId },
    /// See [`Record::CreateMember`].
    CreateMember { replica: ReplicaId, topic_id: [u8; 16], partition: i32, node: u64, dir: String, membership: Bytes },
    /// See [`Record::Join`].
    Join { replica: ReplicaId, node: Option<u64>, term: u64, committed: Option<(u64, i32, i64)> },
    /// See [`Record::Install`].
    Install { replica: ReplicaId, installed: Box<InstalledSnapshot> },
    /// See [`Record::Synced`].
    Synced { replica: ReplicaId, synced: SyncedLog },
    /// See [`Record::Reset`].
    Reset { replica: ReplicaId, next_index: u64, next_offset: i64, leader_epoch: i32 },
}

/// A record header's fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Header {
    pub kind: u8,
    pub flags: u8,
    pub payload_len: u32,
    pub lsn: Lsn,
    pub synced: Lsn,
    pub replica: u64,
    pub index: u64,
    pub number: i64,
    pub epoch: i32,
    pub previous: u32,
    pub payload_crc: u32,
    pub frame_head_crc: u32,
    pub boot_epoch: u32,
}

impl Header {
    pub fn encode(&self, salt: u64) -> [u8; RECORD_HEADER_LEN] {
        let mut out = [0; RECORD_HEADER_LEN];
        out[0..2].copy_from_slice(&MAGIC.to_le_bytes());
        out[2] = self.kind;
        out[3] = self.flags;
        out[4..8].copy_from_slice(&self.payload_len.to_le_bytes());
        out[8..16].copy_from_slice(&self.lsn.0.to_le_bytes());
        out[16..24].copy_from_slice(&self.synced.0.to_le_bytes());
        out[24..32].copy_from_slice(&self.replica.to_le_bytes());
        out[32..40].copy_from_slice(&self.index.to_le_bytes());
        out[40..48].copy_from_slice(&self.number.to_le_bytes());
        out[48..52].copy_from_slice(&self.epoch.to_le_bytes());
        out[52..56].copy_from_slice(&self.previous.to_le_bytes());
        out[56..60].copy_from_slice(&self.payload_crc.to_le_bytes());
        out[60..64].copy_from_slice(&self.frame_head_crc.to_le_bytes());
        out[64..68].copy_from_slice(&self.boot_epoch.to_le_bytes());
        let crc = salted_crc(salt, &out);
        out[68..72].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Decodes a header. Returns `None` if the bytes are not a valid header under this salt.
    pub fn decode(bytes: &[u8; RECORD_HEADER_LEN], salt: u64) -> Option<Self> {
        if bytes[0..2] != MAGIC.to_le_bytes() || bytes[68..72] != salted_crc(salt, bytes).to_le_bytes() {
            return None;
        }
        let header = Self {
            kind: bytes[2],
            flags: bytes[3],
            payload_len: u32::from_le_bytes(part(bytes, 4)),
            lsn: Lsn(u64::from_le_bytes(part(bytes, 8))),
            synced: Lsn(u64::from_le_bytes(part(bytes, 16))),
            replica: u64::from_le_bytes(part(bytes, 24)),
            index: u64::from_le_bytes(part(bytes, 32)),
            number: i64::from_le_bytes(part(bytes, 40)),
            epoch: i32::from_le_bytes(part(bytes, 48)),
            previous: u32::from_le_bytes(part(bytes, 52)),
            payload_crc: u32::from_le_bytes(part(bytes, 56)),
            frame_head_crc: u32::from_le_bytes(part(bytes, 60)),
            boot_epoch: u32::from_le_bytes(part(bytes, 64)),
        };
        (header.payload_len as usize <= PAYLOAD_BYTES_MAX).then_some(header)
    }

    /// The value that the next record carries as `previous`.
    pub fn chain(bytes: &[u8; RECORD_HEADER_LEN]) -> u32 {
        u32::from_le_bytes(part(bytes, 68))
    }

    /// Bytes of the whole record in the stream.
    pub fn record_len(&self) -> u64 {
        record_len(self.payload_len as usize)
    }

    /// The replica and offset of a `LogStart` record.
    pub fn log_start(&self) -> Option<(ReplicaId, i64)> {
        (self.kind == KIND_LOG_START).then_some((ReplicaId(self.replica), self.number))
    }

    /// The replica of an `Install` record.
    pub fn install(&self) -> Option<ReplicaId> {
        (self.kind == KIND_INSTALL).then_some(ReplicaId(self.replica))
    }

    /// The contents of a `Synced` record.
    pub fn synced_log(&self, payload: &[u8]) -> Option<(ReplicaId, SyncedLog)> {
        let end = (self.kind == KIND_SYNCED).then(|| LogEnd::decode(&mut FieldReader::new(payload)))??;
        Some((ReplicaId(self.replica), SyncedLog { captured: Lsn(self.index), log_start_offset: self.number, end }))
    }

    /// The replica of a `DeleteReplica` record.
    pub fn delete(&self) -> Option<ReplicaId> {
        (self.kind == KIND_DELETE_REPLICA).then_some(ReplicaId(self.replica))
    }

    /// The replica, first removed index and first removed offset of a `Truncate` record.
    pub fn truncate(&self) -> Option<(ReplicaId, u64, i64)> {
        (self.kind == KIND_TRUNCATE).then_some((ReplicaId(self.replica), self.index, self.number))
    }

    /// Whether this is a `Vote` record.
    pub fn is_vote(&self) -> bool {
        self.kind == KIND_VOTE
    }

    /// The replica, and the Raft index of its next frame, if the record moves the end of its log.
    pub fn next_index(&self, payload: &[u8]) -> Option<(ReplicaId, u64)> {
        let next_index = match self.kind {
            KIND_ENTRY => self.index.saturating_add(1),
            KIND_TRUNCATE | KIND_RESET => self.index,
            _ => self.synced_log(payload)?.1.end.next_index,
        };
        Some((ReplicaId(self.replica), next_index))
    }

    /// The replica that the record refers to, if any.
    pub fn about(&self) -> Option<ReplicaId> {
        (self.kind != KIND_BOOT_EPOCH).then_some(ReplicaId(self.replica))
    }
}

fn salted_crc(salt: u64, header: &[u8; RECORD_HEADER_LEN]) -> u32 {
    checksum::append(checksum::crc32c(&salt.to_le_bytes()), &header[..68])
}

/// Bytes that a record with such a payload takes.
pub(super) fn record_len(payload_len: usize) -> u64 {
    ((RECORD_HEADER_LEN + payload_len) as u64).next_multiple_of(8)
}

fn part<const N: usize>(bytes: &[u8; RECORD_HEADER_LEN], at: usize) -> [u8; N] {
    std::array::from_fn(|i| bytes[at + i])
}

const KIND_ENTRY: u8 = 1;
const KIND_TRUNCATE: u8 = 2;
const KIND_LOG_START: u8 = 3;
const KIND_VOTE: u8 = 4;
const KIND_BOOT_EPOCH: u8 = 5;
const KIND_CREATE_REPLICA: u8 = 6;
const KIND_DELETE_REPLICA: u8 = 7;
const KIND_CREATE_MEMBER: u8 = 8;
const KIND_JOIN: u8 = 9;
const KIND_RESET: u8 = 10;
const KIND_INSTALL: u8 = 11;
pub(crate) const KIND_SYNCED: u8 = 12;
/// The newest kind that this program knows.
pub(super) const KIND_MAX: u8 = KIND_SYNCED;
/// On an entry: the frame is the first of its segment.
const FLAG_OPENS_SEGMENT: u8 = 1;
/// On a boot epoch: the record overwrites a torn tail.
const FLAG_TORN: u8 = 2;
/// On a boot epoch: the torn tail affected only one replica.
const FLAG_TORN_ONE: u8 = 4;

/// A record's payload and header, without the fields that the writer fills in.
#[doc(hidden)]
pub struct Parts<'a> {
    pub header: Header,
    pub small: Vec<u8>,
    pub frame: &'a [IoSlice<'a>],
}

fn plain(kind: u8, replica: ReplicaId, index: u64, number: i64, epoch: i32) -> Header {
    Header { kind, replica: replica.0, index, number, epoch, ..Header::default() }
}

impl<'a> Record<'a> {
    pub(super) fn parts(&self) -> Parts<'a> {
        let mut small = Vec::new();
        let mut frame_parts: &[IoSlice<'_>] = &[];
        let header = match *self {
            Self::Entry { replica, index, leader_epoch, base_offset, frame, frame_crc, opens_segment } => {
                frame_parts = frame;
                let len: usize = frame.iter().map(|part| part.len()).sum();
                let flags = if opens_segment { FLAG_OPENS_SEGMENT } else { 0 };
                let header = Header { flags, ..plain(KIND_ENTRY, replica, index, base_offset, leader_epoch) };
                Header { payload_len: len as u32, payload_crc: frame_crc, frame_head_crc: head_crc(frame), ..header }
            }
            Self::Truncate { replica, next_index, next_offset } => {
                plain(KIND_TRUNCATE, replica, next_index, next_offset, 0)
            }
            Self::LogStart { replica, log_start_offset } => plain(KIND_LOG_START, replica, 0, log_start_offset, 0),
            Self::Vote { replica, term, node, committed } => {
                plain(KIND_VOTE, replica, term, node as i64, i32::from(committed))
            }
            Self::BootEpoch { epoch, torn, nonce } => {
                Header { flags: torn_flags(torn), ..plain(KIND_BOOT_EPOCH, torn_one(torn), nonce, 0, epoch) }
            }
            Self::CreateReplica { replica, topic_id, partition, dir } => {
                small.extend_from_slice(&topic_id);
                small.extend_from_slice(dir.as_bytes());
                plain(KIND_CREATE_REPLICA, replica, 0, i64::from(partition), 0)
            }
            Self::DeleteReplica { replica } => plain(KIND_DELETE_REPLICA, replica, 0, 0, 0),
            Self::CreateMember { replica, topic_id, partition, node, dir, membership } => {
                small.extend_from_slice(&topic_id);
                small.extend_from_slice(&(dir.len() as u16).to_le_bytes());
                small.extend_from_slice(dir.as_bytes());
                small.extend_from_slice(membership);
                plain(KIND_CREATE_MEMBER, replica, node, i64::from(partition), 0)
            }
            Self::Join { replica, node, term, committed } => {
                if let Some((index, leader_epoch, offset)) = committed {
                    small.extend_from_slice(&index.to_le_bytes());
                    small.extend_from_slice(&leader_epoch.to_le_bytes());
                    small.extend_from_slice(&offset.to_le_bytes());
                }
                plain(KIND_JOIN, replica, node.unwrap_or(0), term as i64, i32::from(node.is_some()))
            }
            Self::Reset { replica, next_index, next_offset, leader_epoch } => {
                plain(KIND_RESET, replica, next_index, next_offset, leader_epoch)
            }
            Self::Install { replica, installed } => {
                small = installed.encode();
                plain(KIND_INSTALL, replica, 0, 0, 0)
            }
            Self::Synced { replica, synced } => {
                synced.end.encode(&mut small);
                plain(KIND_SYNCED, replica, synced.captured.0, synced.log_start_offset, 0)
            }
        };
        let header = if small.is_empty() {
            header
        } else {
            Header { payload_len: small.len() as u32, payload_crc: checksum::crc32c(&small), ..header }
        };
        Parts { header, small, frame: frame_parts }
    }
}

fn torn_one(torn: Option<TornTail>) -> ReplicaId {
    torn.and_then(|torn| torn.only).unwrap_or(ReplicaId(0))
}

fn torn_flags(torn: Option<TornTail>) -> u8 {
    match torn {
        None => 0,
        Some(TornTail { only: None }) => FLAG_TORN,
        Some(TornTail { only: Some(_) }) => FLAG_TORN | FLAG_TORN_ONE,
    }
}

fn head_crc(frame: &[IoSlice<'_>]) -> u32 {
    let mut left = FRAME_HEAD;
    frame.iter().fold(0, |crc, part| {
        let take = part.len().min(left);
        left -= take;
        checksum::append(crc, &part[..take])
    })
}

impl OwnedRecord {
    /// Decodes a record with verified checksums. Returns `None` for an unknown kind or a payload that does not match
    /// the kind.
    pub(super) fn read(header: &Header, payload: &[u8]) -> Option<Self> {
        let replica = ReplicaId(header.replica);
        Some(match header.kind {
            KIND_ENTRY => Self::Entry {
                replica,
                index: header.index,
                leader_epoch: header.epoch,
                base_offset: header.number,
                frame: Bytes::copy_from_slice(payload),
                opens_segment: header.flags & FLAG_OPENS_SEGMENT != 0,
            },
            KIND_TRUNCATE => Self::Truncate { replica, next_index: header.index, next_offset: header.number },
            KIND_LOG_START => Self::LogStart { replica, log_start_offset: header.number },
            KIND_VOTE => {
                Self::Vote { replica, term: header.index, node: header.number as u64, committed: header.epoch != 0 }
            }
            KIND_BOOT_EPOCH => {
                let torn = TornTail { only: (header.flags & FLAG_TORN_ONE != 0).then_some(replica) };
                Self::BootEpoch { epoch: header.epoch, torn: (header.flags & FLAG_TORN != 0).then_some(torn) }
            }
            KIND_CREATE_REPLICA => {
                let (topic_id, dir) = payload.split_first_chunk::<16>()?;
                let dir = std::str::from_utf8(dir).ok()?.to_owned();
                Self::CreateReplica { replica, topic_id: *topic_id, partition: i32::try_from(header.number).ok()?, dir }
            }
            KIND_DELETE_REPLICA => Self::DeleteReplica { replica },
            KIND_CREATE_MEMBER => {
                let mut fields = FieldReader::new(payload);
                let (topic_id, dir_len) = (fields.take()?, fields.le::<u16>()?);
                Self::CreateMember {
                    replica,
                    topic_id,
                    partition: i32::try_from(header.number).ok()?,
                    node: header.index,
                    dir: fields.utf8(dir_len.into())?.to_owned(),
                    membership: Bytes::copy_from_slice(fields.rest()),
                }
            }
            KIND_JOIN => {
                let mut fields = FieldReader::new(payload);
                let committed = fields.le().and_then(|index| Some((index, fields.le()?, fields.le()?)));
                let node = (header.epoch != 0).then_some(header.index);
                Self::Join { replica, node, term: header.number as u64, committed }
            }
            KIND_RESET => Self::Reset {
                replica,
                next_index: header.index,
                next_offset: header.number,
                leader_epoch: header.epoch,
            },
            KIND_INSTALL => Self::Install { replica, installed: Box::new(InstalledSnapshot::decode(payload)?) },
            KIND_SYNCED => Self::Synced { replica, synced: header.synced_log(payload)?.1 },
            _ => return None,
        })
    }
}

/// Fuzz target that decodes arbitrary bytes as a record and returns whether they were valid. It fixes the header
/// checksum first, which would otherwise reject every input. It must never panic.
pub fn fuzz_journal_record(bytes: &[u8]) -> bool {
    let Some((head, payload)) = bytes.split_first_chunk::<RECORD_HEADER_LEN>() else { return false };
    let mut head = *head;
    head[0..2].copy_from_slice(&MAGIC.to_le_bytes());
    let crc = salted_crc(0, &head);
    head[68..72].copy_from_slice(&crc.to_le_bytes());
    let Some(header) = Header::decode(&head, 0) else { return false };
    let _ = (header.record_len(), header.about());
    let payload = payload.get(..header.payload_len as usize).unwrap_or(payload);
    OwnedRecord::read(&header, payload).is_some()
}
