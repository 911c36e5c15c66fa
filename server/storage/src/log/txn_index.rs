//! The index of the aborted transactions whose markers are in one segment, in marker order.
//!
//! The file has Kafka's format (`TransactionIndex`, `AbortedTxn`). Entries after a producer snapshot are rebuilt from
//! the frames.
//!
//! ```text
//! version i16 = 0, producer id i64, first offset i64, last offset i64, last stable offset i64      34 bytes, big-endian
//! ```

use std::{
    io::{self, IoSlice},
    ops::Range,
    path::Path,
    sync::OnceLock,
};

use tidemark_record::BatchHeader;

use super::error::{LogError, at};
use crate::os::{
    cached,
    disk::{Disk, OpenMode, SharedFile},
};

/// Bytes of an entry.
pub(super) const ENTRY_LEN: usize = 34;
/// The file extension.
pub(super) const SUFFIX: &str = "txnindex";
const VERSION: i16 = 0;
/// Entries read at once.
const PIECE: usize = 128;

/// A transaction that was aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The producer.
    pub producer_id: i64,
    /// Offset of its first record.
    pub first_offset: i64,
    /// Offset of its marker.
    pub last_offset: i64,
    /// The last stable offset after the marker. Transactions that end later start at or after it.
    pub last_stable_offset: i64,
}

impl AbortedTransaction {
    /// Whether a batch belongs to this transaction.
    pub(crate) fn includes(&self, header: &BatchHeader) -> bool {
        header.attributes.is_transactional()
            && header.producer_id == self.producer_id
            && (self.first_offset..=self.last_offset).contains(&header.last_offset())
    }
    fn encode(&self) -> [u8; ENTRY_LEN] {
        let mut out = [0; ENTRY_LEN];
        out[..2].copy_from_slice(&VERSION.to_be_bytes());
        let fields = [self.producer_id, self.first_offset, self.last_offset, self.last_stable_offset];
        for (place, field) in out[2..].as_chunks_mut().0.iter_mut().zip(fields) {
            *place = field.to_be_bytes();
        }
        out
    }

    /// Decodes an entry. Returns `None` if it is invalid.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (version, rest) = bytes.split_first_chunk()?;
        let mut fields = rest.as_chunks().0.iter().copied().map(i64::from_be_bytes);
        let mut next = || fields.next();
        let (producer_id, first_offset, last_offset, last_stable_offset) = (next()?, next()?, next()?, next()?);
        let good = i16::from_be_bytes(*version) == VERSION
            && producer_id >= 0
            && (0..=last_offset).contains(&first_offset)
            && last_stable_offset >= 0;
        good.then_some(Self { producer_id, first_offset, last_offset, last_stable_offset })
    }
}

/// The index of one segment.
#[derive(Debug, Default)]
pub(super) struct TxnIndex {
    /// The number of entries in the file, which is created with the first entry.
    saved: usize,
    /// Later entries that are not written yet.
    unsaved: Vec<AbortedTransaction>,
    file: OnceLock<SharedFile>,
}

impl TxnIndex {
    /// The index for an existing file of `len` bytes.
    pub fn found(len: u64) -> Self {
        Self { saved: len as usize / ENTRY_LEN, ..Self::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.saved == 0 && self.unsaved.is_empty()
    }

    pub fn push(&mut self, aborted: AbortedTransaction) {
        self.unsaved.push(aborted);
    }

    /// Writes the pending entries. The caller syncs the file.
    pub fn flush(&mut self, disk: &dyn Disk, path: &Path) -> Result<Option<SharedFile>, LogError> {
        if self.unsaved.is_empty() {
            return Ok(None);
        }
        let file = self.file(disk, path)?;
        let bytes: Vec<u8> = self.unsaved.iter().flat_map(AbortedTransaction::encode).collect();
        at(path, file.append_at(&[IoSlice::new(&bytes)], (self.saved * ENTRY_LEN) as u64))?;
        self.saved += self.unsaved.len();
        self.unsaved.clear();
        Ok(Some(file))
    }

    /// Drops the transactions whose marker is at or after `offset`. Returns the file if it shrank and must be synced.
    pub fn truncate(&mut self, disk: &dyn Disk, path: &Path, offset: i64) -> Result<Option<SharedFile>, LogError> {
        self.unsaved.retain(|aborted| aborted.last_offset < offset);
        if self.saved == 0 {
            return Ok(None);
        }
        let file = self.file(disk, path)?;
        let kept = if offset == i64::MIN { 0 } else { self.saved_before(&file, path, offset)? };
        let len = (kept * ENTRY_LEN) as u64;
        // Also remove a partial entry.
        let shorter = kept < self.saved || at(path, file.size())? > len;
        self.saved = kept;
        if !shorter {
            return Ok(None);
        }
        at(path, file.set_len(len))?;
        Ok(Some(file))
    }

    /// Adds the transactions that overlap `from..upper`. Returns false if later segments must be searched too.
    pub fn collect(
        &self,
        (disk, path): (&dyn Disk, &Path),
        (from, upper): (i64, i64),
        out: &mut Vec<AbortedTransaction>,
    ) -> Result<bool, LogError> {
        if self.saved > 0 {
            let file = self.file(disk, path)?;
            let mut next = self.saved_before(&file, path, from)?;
            while next < self.saved {
                let (piece, count) = self.read_piece(&file, path, next)?;
                for entry in piece[..count * ENTRY_LEN].as_chunks::<ENTRY_LEN>().0 {
                    let aborted = AbortedTransaction::decode(entry).ok_or_else(|| damaged(path))?;
                    if take(aborted, (from, upper), out) {
                        return Ok(true);
                    }
                }
                next += count;
            }
        }
        Ok(self.unsaved.iter().any(|aborted| take(*aborted, (from, upper), out)))
    }

    /// Whether all entries are valid and have their markers in the given range.
    pub fn is_whole(&self, (disk, path): (&dyn Disk, &Path), markers: Range<i64>) -> Result<bool, LogError> {
        if self.saved == 0 {
            return Ok(true);
        }
        let file = self.file(disk, path)?;
        let (mut next, mut last_offset) = (0, markers.start - 1);
        while next < self.saved {
            let (piece, count) = self.read_piece(&file, path, next)?;
            for entry in piece[..count * ENTRY_LEN].as_chunks::<ENTRY_LEN>().0 {
                match AbortedTransaction::decode(entry) {
                    Some(aborted) if aborted.last_offset > last_offset => last_offset = aborted.last_offset,
                    _ => return Ok(false),
                }
            }
            next += count;
        }
        Ok(last_offset < markers.end)
    }

    fn read_piece(
        &self,
        file: &SharedFile,
        path: &Path,
        next: usize,
    ) -> Result<([u8; PIECE * ENTRY_LEN], usize), LogError> {
        let mut piece = [0; PIECE * ENTRY_LEN];
        let count = PIECE.min(self.saved - next);
        at(path, cached::read_exact(file, &mut piece[..count * ENTRY_LEN], (next * ENTRY_LEN) as u64))?;
        Ok((piece, count))
    }

    /// How many of the entries in the file have their marker below `offset`.
    fn saved_before(&self, file: &SharedFile, path: &Path, offset: i64) -> Result<usize, LogError> {
        let (mut low, mut high) = (0, self.saved);
        while low < high {
            let middle = low + (high - low) / 2;
            let mut entry = [0; ENTRY_LEN];
            at(path, cached::read_exact(file, &mut entry, (middle * ENTRY_LEN) as u64))?;
            let aborted = AbortedTransaction::decode(&entry).ok_or_else(|| damaged(path))?;
            if aborted.last_offset < offset { low = middle + 1 } else { high = middle }
        }
        Ok(low)
    }

    fn file(&self, disk: &dyn Disk, path: &Path) -> Result<SharedFile, LogError> {
        if let Some(file) = self.file.get() {
            return Ok(file.clone());
        }
        let opened = match cached::open(disk, path, OpenMode::ReadWrite) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => disk.open(path, OpenMode::Create),
            opened => opened,
        };
        let file = at(path, opened)?;
        Ok(self.file.get_or_init(|| file).clone())
    }

    /// Closes the file. It is reopened on demand.
    pub fn close_file(&mut self) {
        self.file = OnceLock::new();
    }
}

/// Adds a transaction if it overlaps the range. Returns true if no later one can.
fn take(aborted: AbortedTransaction, (from, upper): (i64, i64), out: &mut Vec<AbortedTransaction>) -> bool {
    if aborted.last_offset >= from && aborted.first_offset < upper {
        out.push(aborted);
    }
    aborted.last_stable_offset >= upper
}

fn damaged(path: &Path) -> LogError {
    LogError::Io { path: path.to_path_buf(), cause: io::Error::from(io::ErrorKind::InvalidData) }
}
