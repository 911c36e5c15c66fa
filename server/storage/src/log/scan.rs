//! A segment scan for offline tools that verifies every byte and continues past damage. The broker itself stops at the
//! first bad frame.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use tidemark_record::{BatchError, BatchHeader, HEADER_LEN, batch};

use super::error::{LogError, at};
use crate::os::{
    disk::{Disk, OpenMode, SharedFile},
    mapped::MappedFile,
};

/// Bytes that are mapped or read at once.
const WINDOW: usize = 4 << 20;
/// Bytes that are searched at once for the next good frame.
const SEARCH_BYTES: u64 = 1 << 20;

/// A frame or a damaged range in a segment.
#[derive(Debug, Clone)]
pub enum ScanItem {
    /// A complete frame with a valid checksum.
    Frame {
        /// The byte position in the segment.
        position: u64,
        /// The header.
        header: BatchHeader,
        /// The whole frame.
        bytes: Bytes,
    },
    /// Bytes that are not a valid frame.
    Bad {
        /// The first bad byte.
        from: u64,
        /// The first byte of the next good frame; `None` if there is none.
        to: Option<u64>,
        /// Why no frame could be read at `from`.
        cause: BatchError,
    },
}

/// Frames of one segment file, from its start.
#[derive(Debug)]
pub struct FrameScan {
    file: SharedFile,
    path: PathBuf,
    position: u64,
    end: u64,
    maps: bool,
    window_bytes: usize,
    /// The bytes that were loaded last, and their position.
    window: (u64, Bytes),
}

impl FrameScan {
    /// Opens a segment file for reading.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn open(disk: &dyn Disk, path: &Path) -> Result<Self, LogError> {
        let file = at(path, disk.open(path, OpenMode::Read))?;
        let end = at(path, file.size())?;
        Ok(Self {
            file,
            path: path.to_path_buf(),
            position: 0,
            end,
            maps: false,
            window_bytes: WINDOW,
            window: (0, Bytes::new()),
        })
    }

    /// Maps the file instead of reading it. The caller must hold the lock of its data directory, and must not pause.
    #[must_use]
    pub fn with_mapping(self) -> Self {
        Self { maps: true, ..self }
    }

    /// Bytes in the file.
    pub fn size(&self) -> u64 {
        self.end
    }

    /// The next frame or damaged range, or `None` at the end.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn next_scanned(&mut self) -> Result<Option<ScanItem>, LogError> {
        if self.position >= self.end {
            return Ok(None);
        }
        let from = self.position;
        match self.frame_at(from)? {
            Ok((header, bytes)) => {
                self.position += bytes.len() as u64;
                Ok(Some(ScanItem::Frame { position: from, header, bytes }))
            }
            Err(cause) => {
                let to = self.next_good_behind(from)?;
                self.position = to.unwrap_or(self.end);
                Ok(Some(ScanItem::Bad { from, to, cause }))
            }
        }
    }

    /// Returns a range that lies within the file. After a window that cannot be read, ranges are read alone, so that all
    /// frames before a bad sector are returned.
    fn bytes_at(&mut self, position: u64, len: usize) -> Result<Bytes, LogError> {
        let (start, window) = &self.window;
        if position < *start || position + len as u64 > start + window.len() as u64 {
            let wanted = (self.end - position).min(self.window_bytes.max(len) as u64) as usize;
            let read = |len| {
                let mut bytes = vec![0; len];
                at(&self.path, self.file.read_exact_at(&mut bytes, position)).map(|()| Bytes::from(bytes))
            };
            let mapped = self.maps.then(|| MappedFile::populated(&*self.file, position, wanted)).flatten();
            let window = mapped.map_or_else(|| read(wanted), |mapped| Ok(Bytes::from_owner(mapped)));
            if window.is_err() {
                self.window_bytes = 0;
            }
            self.window = (position, window.or_else(|_| read(len))?);
        }
        Ok(self.window.1.slice((position - self.window.0) as usize..).slice(..len))
    }

    fn frame_at(&mut self, position: u64) -> Result<Result<(BatchHeader, Bytes), BatchError>, LogError> {
        let left = self.end - position;
        let header = match BatchHeader::parse(&self.bytes_at(position, left.min(HEADER_LEN as u64) as usize)?) {
            Ok(header) => header,
            Err(cause) => return Ok(Err(cause)),
        };
        let need = header.size_in_bytes();
        if need as u64 > left {
            return Ok(Err(BatchError::Truncated { have: left as usize, need }));
        }
        let bytes = self.bytes_at(position, need)?;
        Ok(batch::verify(&bytes).map(|header| (header, bytes)))
    }

    /// Tries every position after `from` until a frame has a valid checksum.
    fn next_good_behind(&mut self, from: u64) -> Result<Option<u64>, LogError> {
        let mut start = from + 1;
        while start + HEADER_LEN as u64 <= self.end {
            let window = self.bytes_at(start, (self.end - start).min(SEARCH_BYTES) as usize)?;
            for (place, head) in window.windows(HEADER_LEN).enumerate() {
                let position = start + place as u64;
                let likely = BatchHeader::parse(head).is_ok_and(|header| {
                    header.last_offset_delta >= -1
                        && header.records_count >= 0
                        && position + header.size_in_bytes() as u64 <= self.end
                });
                if likely && self.frame_at(position)?.is_ok() {
                    return Ok(Some(position));
                }
            }
            start += (window.len() - HEADER_LEN + 1) as u64;
        }
        Ok(None)
    }
}
