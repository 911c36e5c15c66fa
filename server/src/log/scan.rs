//! A segment scan for offline tools that verifies every byte and continues past damage. The broker itself stops at the
//! first bad frame.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use tidemark_record::{BatchError, BatchHeader, HEADER_LEN, batch};

use super::error::{LogError, at};
use crate::os::disk::{Disk, OpenMode, SharedFile};

/// Bytes read at once in search of the next good frame.
const WINDOW: usize = 1 << 20;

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
}

impl FrameScan {
    /// Opens a segment file for reading.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn open(disk: &dyn Disk, path: &Path) -> Result<Self, LogError> {
        let file = at(path, disk.open(path, OpenMode::Read))?;
        let end = at(path, file.size())?;
        Ok(Self { file, path: path.to_path_buf(), position: 0, end })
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

    fn frame_at(&self, position: u64) -> Result<Result<(BatchHeader, Bytes), BatchError>, LogError> {
        let left = self.end - position;
        let mut head = vec![0; HEADER_LEN.min(left as usize)];
        at(&self.path, self.file.read_exact_at(&mut head, position))?;
        let header = match BatchHeader::parse(&head) {
            Ok(header) => header,
            Err(cause) => return Ok(Err(cause)),
        };
        let need = header.size_in_bytes();
        if need as u64 > left {
            return Ok(Err(BatchError::Truncated { have: left as usize, need }));
        }
        let mut bytes = vec![0; need];
        at(&self.path, self.file.read_exact_at(&mut bytes, position))?;
        Ok(batch::verify(&bytes).map(|header| (header, bytes.into())))
    }

    /// Tries every position after `from` until a frame has a valid checksum.
    fn next_good_behind(&self, from: u64) -> Result<Option<u64>, LogError> {
        let mut start = from + 1;
        let mut window = Vec::new();
        while start + HEADER_LEN as u64 <= self.end {
            window.resize(WINDOW.min((self.end - start) as usize), 0);
            at(&self.path, self.file.read_exact_at(&mut window, start))?;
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
