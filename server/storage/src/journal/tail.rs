//! Finds out which records a torn tail may have held after their sync.
//!
//! The headers form a chain, so the search follows them past bad payloads, and corrects a single flipped bit. It ends
//! where no header is readable. If that place was never written, nothing from there on was synced, since a sync covers
//! all earlier writes. Otherwise it may have held any record.

use std::collections::BTreeMap;

use super::{
    error::JournalError,
    file::{FILE_HEADER_LEN, JournalFile},
    former::SECTOR,
    mark::Mark,
    record::{Header, Lsn, OwnedRecord, RECORD_HEADER_LEN, ReplicaId},
    scan::Part,
};
use crate::os::{checksum, disk::SharedDisk};

/// Only payloads up to this size are read. That includes those of `Synced` records.
const PAYLOAD_READ_MAX: u32 = 48;

/// What a torn tail may have held for one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct TornRecords {
    /// The highest leader epoch and Raft index of the frames that a header names.
    pub last: Option<(i32, u64)>,
    /// The last vote, as the term, the node, and whether a quorum granted it.
    pub vote: Option<(u64, u64, bool)>,
    pub has_unknown_frames: bool,
    pub has_unknown_votes: bool,
}

/// What a torn tail may have held.
#[derive(Debug, Default)]
pub(crate) struct TailContents {
    named: BTreeMap<ReplicaId, TornRecords>,
    pub(super) has_unknown: bool,
    /// The mark outside the journal, if the good records reach it.
    pub(super) mark: Option<Mark>,
}

impl TailContents {
    /// Searches from the end of the good records, which is in the first of `parts`.
    pub(super) fn read(
        disk: &SharedDisk,
        parts: &[Part],
        (mut at, mut chain): (Lsn, u32),
    ) -> Result<Self, JournalError> {
        let (mut contents, mut records) = (Self::default(), Vec::new());
        for (place, part) in parts.iter().enumerate() {
            let offset_of = |at: Lsn| FILE_HEADER_LEN + at.0.saturating_sub(part.header.start.0);
            while let Some(header) = corrected(bytes_at(&part.file, offset_of(at), RECORD_HEADER_LEN)?, |bytes| {
                Header::decode(bytes.first_chunk()?, part.header.salt)
                    .filter(|header| (header.lsn, header.previous) == (at, chain))
            }) {
                let len = if header.payload_len > PAYLOAD_READ_MAX { 0 } else { header.payload_len as usize };
                let payload = bytes_at(&part.file, offset_of(at) + RECORD_HEADER_LEN as u64, len)?;
                let payload =
                    corrected(payload, |bytes| (checksum::crc32c(bytes) == header.payload_crc).then(|| bytes.to_vec()));
                records.push((header.about(), OwnedRecord::read(&header, &payload.unwrap_or_default())));
                (at, chain) = (Lsn(at.0 + header.record_len()), Header::chain(&header.encode(part.header.salt)));
            }
            if parts.get(place + 1).is_some_and(|next| next.header.start == at) {
                continue;
            }
            match Place::of(disk, &part.file, offset_of(at))? {
                Place::Zeros => {}
                // The write of the last record would have put zeros there.
                Place::Former => drop(records.pop()),
                Place::Unknown => contents.has_unknown = true,
            }
            break;
        }
        for (replica, record) in records.into_iter().filter_map(|(replica, record)| Some((replica?, record))) {
            contents.named.entry(replica).or_default().add(record.as_ref());
        }
        Ok(contents)
    }

    /// Returns what concerns one replica.
    pub fn of(&self, replica: ReplicaId) -> TornRecords {
        if self.mark.is_some_and(|mark| mark.replica == Some(replica)) {
            return TornRecords::default();
        }
        let mut torn = self.named.get(&replica).copied().unwrap_or_default();
        torn.has_unknown_frames |= self.has_unknown;
        torn.has_unknown_votes = self.has_unknown && self.mark.is_none();
        torn
    }
}

impl TornRecords {
    fn add(&mut self, record: Option<&OwnedRecord>) {
        match record {
            Some(&OwnedRecord::Entry { index, leader_epoch, .. }) => {
                self.last = self.last.max(Some((leader_epoch, index)))
            }
            Some(OwnedRecord::Synced { synced, .. }) => {
                self.last = self
                    .last
                    .max(synced.end.next_index.checked_sub(1).map(|last| (synced.end.last_leader_epoch, last)));
            }
            Some(&OwnedRecord::Vote { term, node, committed, .. }) => self.vote = Some((term, node, committed)),
            Some(OwnedRecord::Truncate { .. } | OwnedRecord::LogStart { .. } | OwnedRecord::DeleteReplica { .. }) => {}
            _ => self.has_unknown_frames = true,
        }
    }
}

/// What is in the place of a header.
enum Place {
    /// The zeros with which the previous write has ended, in all of it or in one of its two sectors.
    Zeros,
    /// The former contents of a reused file.
    Former,
    Unknown,
}

impl Place {
    fn of(disk: &SharedDisk, file: &JournalFile, offset: u64) -> Result<Self, JournalError> {
        let (bytes, is_blank) =
            (bytes_at(file, offset, 2 * RECORD_HEADER_LEN)?, |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0));
        let Some(header) = bytes.get(..RECORD_HEADER_LEN) else { return Ok(Self::Zeros) };
        let (first, second) = header.split_at(RECORD_HEADER_LEN.min((SECTOR - offset % SECTOR) as usize));
        // A write that a full disk has ended can stop at any byte.
        let has_stopped = is_blank(&bytes[RECORD_HEADER_LEN - 8..]);
        Ok(if is_blank(first) || (!second.is_empty() && is_blank(second)) || has_stopped {
            Self::Zeros
        } else if file.is_former(disk, offset) || file.is_former(disk, offset + RECORD_HEADER_LEN as u64 - 1) {
            Self::Former
        } else {
            Self::Unknown
        })
    }
}

/// Reads `len` bytes, or fewer at the end of the file.
fn bytes_at(file: &JournalFile, offset: u64, len: usize) -> Result<Vec<u8>, JournalError> {
    let mut bytes = vec![0; (len as u64).min(file.len.saturating_sub(offset)) as usize];
    if !bytes.is_empty() {
        file.read(&mut bytes, offset)?;
    }
    Ok(bytes)
}

/// Decodes the bytes as they are, or with one bit flipped. At these sizes, CRC-32C tells any two such errors apart.
fn corrected<T>(mut bytes: Vec<u8>, decode: impl Fn(&[u8]) -> Option<T>) -> Option<T> {
    decode(&bytes).or_else(|| {
        (0..bytes.len() * 8).find_map(|bit| {
            bytes[bit / 8] ^= 1 << (bit % 8);
            let decoded = decode(&bytes);
            bytes[bit / 8] ^= 1 << (bit % 8);
            decoded
        })
    })
}
