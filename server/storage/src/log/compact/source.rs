//! Reads a segment frame by frame and verifies it against the checksum in its index.

use std::path::PathBuf;

use tidemark_record::{BatchHeader, HEADER_LEN, batch};

use super::{
    super::{
        error::at,
        frame::{CompactionTrailer, SegmentHeader},
    },
    error::CompactionError,
};
use crate::os::{
    checksum,
    disk::{OpenMode, SharedDisk, SharedFile},
    zeros,
};

/// Bytes read at once; more where one frame is larger.
const WINDOW: usize = 1 << 20;

/// A segment that is to be compacted, as a plan found it.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub base_offset: i64,
    pub size: u32,
    /// The checksum of the whole segment.
    pub crc: u32,
    pub path: PathBuf,
    pub header: SegmentHeader,
    pub compacted: Option<CompactionTrailer>,
    /// The Raft index and offset that follow the segment, and the leader epoch of its last original frame.
    pub next_index: u64,
    pub next_offset: i64,
    pub last_epoch: i32,
}

/// Receives the number of bytes read or written, and returns false to cancel the pass.
pub(super) type Pace<'a> = &'a mut dyn FnMut(u64) -> bool;

/// A walk through a source's frames.
pub(super) struct SourceReader<'a> {
    source: &'a Source,
    file: SharedFile,
    window: Vec<u8>,
    /// The next frame's place in the window, and the window's end in the file.
    at: usize,
    read: u64,
    crc: u32,
}

impl Source {
    pub fn open(&self, disk: &SharedDisk) -> Result<SourceReader<'_>, CompactionError> {
        // The file is missing if the log was deleted or replaced.
        let gone = |cause: &std::io::Error| cause.kind() == std::io::ErrorKind::NotFound;
        let file = match disk.open(&self.path, OpenMode::Read) {
            Err(cause) if gone(&cause) => return Err(CompactionError::Abandoned),
            opened => at(&self.path, opened)?,
        };
        Ok(SourceReader { source: self, file, window: Vec::new(), at: 0, read: 0, crc: 0 })
    }

    pub fn damaged(&self) -> CompactionError {
        CompactionError::Damaged { segment: self.base_offset }
    }
}

impl SourceReader<'_> {
    /// Returns the next verified frame. At the end, verifies the checksum of the whole segment and returns `None`.
    pub fn next_frame(&mut self, pace: Pace<'_>) -> Result<Option<(BatchHeader, &[u8])>, CompactionError> {
        if self.at == self.window.len() && self.read == u64::from(self.source.size) {
            return if self.crc == self.source.crc { Ok(None) } else { Err(self.source.damaged()) };
        }
        self.fill(HEADER_LEN, pace)?;
        let header = BatchHeader::parse(&self.window[self.at..]).map_err(|_| self.source.damaged())?;
        let len = header.size_in_bytes();
        self.fill(len, pace)?;
        let frame = &self.window[self.at..self.at + len];
        batch::verify(frame).map_err(|_| self.source.damaged())?;
        self.crc = checksum::append(self.crc, frame);
        self.at += len;
        Ok(Some((header, frame)))
    }

    /// Ensures that the window holds `len` unread bytes.
    fn fill(&mut self, len: usize, pace: Pace<'_>) -> Result<(), CompactionError> {
        if self.window.len() - self.at >= len {
            return Ok(());
        }
        let left = (u64::from(self.source.size) - self.read) as usize;
        self.window.drain(..self.at);
        self.at = 0;
        let lacking = len - self.window.len();
        if lacking > left {
            return Err(self.source.damaged());
        }
        let more = lacking.max(WINDOW.saturating_sub(self.window.len())).min(left);
        let from = self.window.len();
        zeros::resize(&mut self.window, from + more);
        self.file.read_exact_at(&mut self.window[from..], self.read).map_err(|_| self.source.damaged())?;
        self.read += more as u64;
        if pace(more as u64) { Ok(()) } else { Err(CompactionError::Abandoned) }
    }
}
