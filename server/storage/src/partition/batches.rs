//! Lists committed batches by their headers, for a reader that sends only some of them. `fetch` reads whole ranges.

use std::{io, ops::Range};

use bytes::Bytes;
use tidemark_record::{BatchHeader, HEADER_LEN};

use super::{FetchError, FetchParams, FetchedRecords, Partition, RecordSlice};

/// One call lists batches up to this size, and at least one.
const LISTED_BYTES_MAX: usize = 256 << 10;
/// One read finds the headers of several small batches.
const WINDOW_BYTES: usize = 4 << 10;

/// A batch and its place.
#[derive(Debug, Clone)]
#[doc(hidden)]
pub struct StoredBatch {
    pub header: BatchHeader,
    pub slice: RecordSlice,
    /// This is known only to a read of committed transactions.
    pub is_aborted: bool,
}

impl RecordSlice {
    fn part(&self, range: Range<usize>) -> Self {
        match self {
            Self::File { file, position, .. } => {
                Self::File { file: file.clone(), position: position + range.start as u64, len: range.len() }
            }
            Self::Memory(bytes) => Self::Memory(bytes.slice(range)),
        }
    }

    /// Reads the bytes. A task calls this inside `when_cached`.
    #[doc(hidden)]
    pub fn read(&self) -> Result<Bytes, FetchError> {
        let read: io::Result<Bytes> = FetchedRecords { bytes: self.len(), slices: vec![self.clone()] }.read_all();
        read.map_err(|error| failed(&error))
    }
}

impl FetchedRecords {
    /// Adds a slice, and joins it with the last one if it follows that in the same file.
    #[doc(hidden)]
    pub fn push(&mut self, slice: RecordSlice) {
        self.bytes += slice.len();
        if let (
            Some(RecordSlice::File { file, position, len }),
            RecordSlice::File { file: next, position: start, len: more },
        ) = (self.slices.last_mut(), &slice)
            && std::sync::Arc::ptr_eq(file, next)
            && *position + *len as u64 == *start
        {
            *len += more;
        } else {
            self.slices.push(slice);
        }
    }
}

fn failed(error: &dyn std::fmt::Display) -> FetchError {
    FetchError::Storage(error.to_string().into())
}

impl Partition {
    /// Lists the first batches that have these offsets, or the next one after a gap. A task calls this inside
    /// `when_cached`.
    #[doc(hidden)]
    pub fn list_batches(&self, offsets: Range<i64>, read_committed: bool) -> Result<Vec<StoredBatch>, FetchError> {
        let fetched =
            self.fetch(&FetchParams { read_committed, ..FetchParams::whole_batch(offsets.start, LISTED_BYTES_MAX) })?;
        let (mut batches, mut next_offset) = (Vec::new(), offsets.start);
        'slices: for slice in &fetched.records.slices {
            let (mut at, mut window) = (0, Bytes::new());
            while at < slice.len() {
                if next_offset >= offsets.end || at + HEADER_LEN > slice.len() {
                    break 'slices;
                } else if window.len() < HEADER_LEN {
                    window = slice.part(at..slice.len().min(at + WINDOW_BYTES)).read()?;
                }
                let header = BatchHeader::parse(&window).map_err(|error| failed(&error))?;
                let end = at + header.size_in_bytes();
                if end > slice.len() {
                    break 'slices;
                } else if header.next_offset() <= next_offset || header.next_offset() > fetched.high_watermark {
                    return Err(failed(&"a batch has impossible offsets"));
                }
                batches.push(StoredBatch { header, slice: slice.part(at..end), is_aborted: false });
                (window, at, next_offset) = (window.slice(window.len().min(end - at)..), end, header.next_offset());
            }
        }
        if fetched.aborted.is_some_and(|aborted| !aborted.is_empty()) {
            let aborted = self.aborted_between(offsets.start..next_offset)?;
            for StoredBatch { header, is_aborted, .. } in &mut batches {
                *is_aborted = aborted.iter().any(|one| one.includes(header));
            }
        }
        Ok(batches)
    }
}
