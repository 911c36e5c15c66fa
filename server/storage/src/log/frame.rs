//! Internal frames hold Raft's own entries and segment headers. Each is a Kafka control batch with no records (count 0,
//! last offset delta -1), followed by a payload that the checksum covers.
//!
//! The base offset is the log end offset at the time of writing, so offsets never decrease and Kafka's dump tool can
//! read the segment.

use std::path::Path;

use bytes::Bytes;
use tidemark_record::{Attributes, BatchHeader, FieldReader, HEADER_LEN, builder};
use uuid::Uuid;

use super::{
    config::LogIdentity,
    error::{LogError, at},
};
use crate::os::disk::SharedFile;

/// The format of a segment whose frames have consecutive Raft indexes.
const PLAIN_FORMAT: u16 = 1;
/// The format of a compacted segment, which has gaps and ends with a [`CompactionTrailer`].
const COMPACTED_FORMAT: u16 = 2;
/// The newest segment format there is.
pub(super) const SEGMENT_FORMAT: u16 = COMPACTED_FORMAT;
const CONTROL: i16 = 0x20;
const HEADER_PAYLOAD_LEN: usize = 1 + 2 + 16 + 4 + 8 + 8 + 4;
const COMPACTED_PAYLOAD_LEN: usize = 1 + 8 + 8 + 8 + 4 + 8 + 8;

/// The kind of an internal frame, stored in the first byte of its payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum InternalKind {
    /// First frame of a segment; takes no Raft index.
    SegmentHeader = 1,
    /// The group's voters; the first entry of every log.
    Membership = 2,
    /// A new leader's first entry.
    Blank = 3,
    /// The placeholder for a batch that the leader rejected while appending it.
    Void = 4,
    /// A replicated command, such as a new log start offset.
    Command = 5,
    /// Last frame of a compacted segment; takes no Raft index.
    Compacted = 6,
}

impl InternalKind {
    /// Decodes the kind from the first byte of the payload.
    pub fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::SegmentHeader,
            2 => Self::Membership,
            3 => Self::Blank,
            4 => Self::Void,
            5 => Self::Command,
            6 => Self::Compacted,
            _ => return None,
        })
    }
}

/// The contents of a segment's first frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentHeader {
    /// Format of the frames after it.
    pub format: u16,
    /// The topic.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: i32,
    /// Raft index of the frame after it.
    pub first_index: u64,
    /// Raft index of the last frame before this segment; u64::MAX if there is none.
    pub previous_index: u64,
    /// Leader epoch of that frame; -1 if there is none.
    pub previous_epoch: i32,
}

/// An internal frame.
pub(super) fn internal(kind: InternalKind, payload: &[u8], base_offset: i64, leader_epoch: i32) -> Bytes {
    let header = BatchHeader {
        base_offset,
        partition_leader_epoch: leader_epoch,
        attributes: Attributes(CONTROL),
        ..BatchHeader::EMPTY
    };
    builder::sealed(header, &[&[kind as u8], payload].concat())
}

impl SegmentHeader {
    /// The header of a new segment whose first frame gets `first_index`.
    pub(super) fn new(identity: &LogIdentity, first_index: u64, previous_epoch: i32) -> Self {
        let LogIdentity { topic_id, partition } = *identity;
        let previous_index = first_index.wrapping_sub(1);
        Self { format: PLAIN_FORMAT, topic_id, partition, first_index, previous_index, previous_epoch }
    }

    /// The header of a compacted segment that begins where this one does.
    pub(super) fn of_compacted(self) -> Self {
        Self { format: COMPACTED_FORMAT, ..self }
    }

    /// Whether the segment is compacted and so ends with a trailer.
    pub fn is_compacted(&self) -> bool {
        self.format >= COMPACTED_FORMAT
    }

    /// The header frame of a segment that starts at `base_offset`.
    pub(super) fn frame(&self, base_offset: i64) -> Bytes {
        let mut payload = Vec::with_capacity(HEADER_PAYLOAD_LEN);
        payload.extend_from_slice(&self.format.to_be_bytes());
        payload.extend_from_slice(self.topic_id.as_bytes());
        payload.extend_from_slice(&self.partition.to_be_bytes());
        payload.extend_from_slice(&self.first_index.to_be_bytes());
        payload.extend_from_slice(&self.previous_index.to_be_bytes());
        payload.extend_from_slice(&self.previous_epoch.to_be_bytes());
        internal(InternalKind::SegmentHeader, &payload, base_offset, self.previous_epoch)
    }

    /// Parses a complete header frame. Returns `None` for any other frame.
    pub fn parse(frame: &[u8]) -> Option<Self> {
        let mut rest = FieldReader::new(frame.get(HEADER_LEN..)?);
        if InternalKind::from_byte(rest.byte()?)? != InternalKind::SegmentHeader {
            return None;
        }
        Some(Self {
            format: rest.be()?,
            topic_id: rest.uuid()?,
            partition: rest.be()?,
            first_index: rest.be()?,
            previous_index: rest.be()?,
            previous_epoch: rest.be()?,
        })
    }
}

/// The trailer of a compacted segment. It records the range of original frames that the segment covers. It is the last
/// frame, so that a truncated segment is detected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompactionTrailer {
    /// The byte position of the trailer itself.
    pub position: u64,
    /// The Raft index that follows the last original frame.
    pub next_index: u64,
    /// The offset at which the next segment begins.
    pub next_offset: i64,
    /// The leader epoch of the last original frame.
    pub last_epoch: i32,
    /// Records below this offset have been deduplicated. It is at most `next_offset`.
    pub clean_offset: i64,
    /// When tombstones in the segment may be removed, in milliseconds since 1970. `i64::MAX` if it has none.
    pub horizon_ms: i64,
}

impl CompactionTrailer {
    /// The last frame of a compacted segment.
    pub(super) fn frame(&self) -> Bytes {
        let mut payload = Vec::with_capacity(COMPACTED_PAYLOAD_LEN);
        payload.extend_from_slice(&self.position.to_be_bytes());
        payload.extend_from_slice(&self.next_index.to_be_bytes());
        payload.extend_from_slice(&self.next_offset.to_be_bytes());
        payload.extend_from_slice(&self.last_epoch.to_be_bytes());
        payload.extend_from_slice(&self.clean_offset.to_be_bytes());
        payload.extend_from_slice(&self.horizon_ms.to_be_bytes());
        internal(InternalKind::Compacted, &payload, self.next_offset, self.last_epoch)
    }

    /// Reads and checks the last frame of a compacted segment of `size` bytes.
    pub(super) fn read(file: &SharedFile, path: &Path, size: u64) -> Result<Self, LogError> {
        let damaged = |what: &str| LogError::Damaged { path: path.to_path_buf(), what: what.to_owned() };
        let position = size.checked_sub(COMPACTED_FRAME_LEN as u64);
        let position = position.ok_or_else(|| damaged("the file is too short for a compacted segment"))?;
        let mut bytes = [0; COMPACTED_FRAME_LEN];
        at(path, file.read_exact_at(&mut bytes, position))?;
        let whole = tidemark_record::batch::verify(&bytes).is_ok();
        let compacted = Self::parse(&bytes).filter(|compacted| whole && compacted.position == position);
        compacted.ok_or_else(|| damaged("the end of a compacted segment is missing"))
    }

    /// Parses a complete trailer frame. Returns `None` for any other frame.
    pub fn parse(frame: &[u8]) -> Option<Self> {
        let mut rest = FieldReader::new(frame.get(HEADER_LEN..)?);
        if InternalKind::from_byte(rest.byte()?)? != InternalKind::Compacted {
            return None;
        }
        let known = Self {
            position: rest.be()?,
            next_index: rest.be()?,
            next_offset: rest.be()?,
            last_epoch: rest.be()?,
            clean_offset: rest.be()?,
            horizon_ms: rest.be()?,
        };
        rest.is_empty().then_some(known)
    }
}

/// Bytes of a header frame.
pub(super) const HEADER_FRAME_LEN: usize = HEADER_LEN + HEADER_PAYLOAD_LEN;
/// Bytes of the last frame of a compacted segment.
pub(super) const COMPACTED_FRAME_LEN: usize = HEADER_LEN + COMPACTED_PAYLOAD_LEN;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_frame_reads_back_and_is_internal() {
        let identity = LogIdentity { topic_id: Uuid::from_u128(7), partition: 3 };
        let frame = SegmentHeader::new(&identity, 9, 2).frame(40);
        let header = tidemark_record::batch::verify(&frame).unwrap();
        assert!(header.is_internal() && header.attributes.is_control());
        assert_eq!((header.base_offset, header.next_offset(), frame.len()), (40, 40, HEADER_FRAME_LEN));
        let parsed = SegmentHeader::parse(&frame).unwrap();
        assert_eq!((parsed.topic_id, parsed.first_index, parsed.previous_index), (identity.topic_id, 9, 8));
        assert_eq!(SegmentHeader::parse(&internal(InternalKind::Void, &[0; 60], 0, 0)), None);
    }

    #[test]
    fn a_compacted_segments_last_frame_reads_back_and_is_internal() {
        let (next_index, next_offset, last_epoch) = (12, 90, 4);
        let known = CompactionTrailer {
            position: 777,
            next_index,
            next_offset,
            last_epoch,
            clean_offset: 50,
            horizon_ms: i64::MAX,
        };
        let frame = known.frame();
        let header = tidemark_record::batch::verify(&frame).unwrap();
        assert!(header.is_internal() && header.attributes.is_control());
        assert_eq!((header.base_offset, header.partition_leader_epoch, frame.len()), (90, 4, COMPACTED_FRAME_LEN));
        assert_eq!(CompactionTrailer::parse(&frame), Some(known));
        assert_eq!(SegmentHeader::parse(&frame), None);
        assert_eq!(CompactionTrailer::parse(&internal(InternalKind::Compacted, &[0; 60], 0, 0)), None);
    }

    #[test]
    fn every_format_has_a_first_level() {
        use crate::metadata::Format;
        Format::InternalFrame.assert_lists(|kind| InternalKind::from_byte(kind).is_some());
        Format::Segment.assert_lists(|format| (PLAIN_FORMAT..=SEGMENT_FORMAT).contains(&format.into()));
    }
}
