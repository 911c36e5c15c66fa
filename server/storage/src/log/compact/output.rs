//! Writes a compacted segment and its index next to the files that they will replace.

use std::{
    io::IoSlice,
    path::{Path, PathBuf},
};

use tidemark_record::BatchHeader;

use super::{
    super::{
        error::{LogError, at},
        frame::CompactionTrailer,
        segment::{Segment, file_name},
    },
    error::CompactionError,
    plan::CompactionPlan,
    source::{Pace, Source},
    swap::{CLEANED, CleanedSegment},
};
use crate::os::{
    checksum,
    disk::{OpenMode, SharedDisk, SharedFile},
};

/// Bytes written at once.
const PIECE: usize = 1 << 20;

/// A segment that is being written.
pub(super) struct Output {
    disk: SharedDisk,
    log_path: PathBuf,
    index_path: PathBuf,
    file: SharedFile,
    segment: Segment,
    interval: u32,
    unwritten: Vec<u8>,
    written: u64,
    /// The earliest time at which a tombstone in the segment may be removed.
    horizon_ms: i64,
}

impl Output {
    /// Creates the segment that replaces `first` and the rest of its group.
    pub fn create(disk: &SharedDisk, dir: &Path, first: &Source, interval: u32) -> Result<Self, LogError> {
        let path = |suffix: &str| dir.join(file_name(first.base_offset, suffix) + CLEANED);
        let (log_path, index_path) = (path("log"), path("index"));
        let file = at(&log_path, disk.open(&log_path, OpenMode::Create))?;
        let mut segment = Segment::empty(first.base_offset, first.header.first_index);
        segment.compacted = Some(first.reach(first.base_offset, i64::MAX));
        let mut output = Self {
            disk: disk.clone(),
            log_path,
            index_path,
            file,
            segment,
            interval,
            unwritten: Vec::new(),
            written: 0,
            horizon_ms: i64::MAX,
        };
        output.push(&first.header.of_compacted().frame(first.base_offset))?;
        Ok(output)
    }

    /// Adds a frame that compaction has built itself.
    fn push(&mut self, frame: &[u8]) -> Result<(), LogError> {
        let damaged = |cause: tidemark_record::BatchError| LogError::Damaged {
            path: self.log_path.clone(),
            what: cause.to_string(),
        };
        let header = BatchHeader::parse(frame).map_err(damaged)?;
        self.segment_note(&header, frame)
    }

    fn segment_note(&mut self, header: &BatchHeader, frame: &[u8]) -> Result<(), LogError> {
        let first_index = self.segment.first_index;
        if self.segment.note_frame(header, first_index, checksum::crc32c(frame), self.interval) {
            self.segment.index.flush(&*self.disk, &self.index_path)?;
        }
        self.unwritten.extend_from_slice(frame);
        if self.unwritten.len() >= PIECE { self.write() } else { Ok(()) }
    }

    /// Adds a retained frame, which may have been filtered.
    pub fn take(
        &mut self,
        header: &BatchHeader,
        frame: &[u8],
        horizon_ms: Option<i64>,
        pace: Pace<'_>,
    ) -> Result<(), CompactionError> {
        if !self.segment.holds(frame.len() + PIECE) {
            return Err(CompactionError::TooLarge { segment: self.segment.base_offset });
        }
        self.horizon_ms = self.horizon_ms.min(horizon_ms.unwrap_or(i64::MAX));
        self.segment_note(header, frame)?;
        if pace(frame.len() as u64) { Ok(()) } else { Err(CompactionError::Abandoned) }
    }

    /// Writes the trailer for the range up to `last` and syncs the segment, which is slow.
    pub fn finish(
        mut self,
        plan: &CompactionPlan,
        last: &Source,
        clean_offset: i64,
        replaced: Vec<(i64, u32)>,
    ) -> Result<CleanedSegment, CompactionError> {
        let compacted =
            CompactionTrailer { position: self.segment.size.into(), ..last.reach(clean_offset, self.horizon_ms) };
        self.segment.compacted = Some(compacted);
        self.push(&compacted.frame())?;
        self.write()?;
        let row = self.segment.last_row(last.next_index, last.next_offset);
        self.segment.index.push(row);
        let index = self.segment.index.flush(&*self.disk, &self.index_path)?;
        at(&self.log_path, self.file.sync_data())?;
        if let Some(index) = index {
            at(&self.index_path, index.sync_data())?;
        }
        self.segment.close_files();
        Ok(CleanedSegment::new(plan, self.segment, replaced))
    }

    fn write(&mut self) -> Result<(), LogError> {
        at(&self.log_path, self.file.write_all_at(&[IoSlice::new(&self.unwritten)], self.written))?;
        self.file.start_writeback(self.written, self.unwritten.len() as u64);
        self.written += self.unwritten.len() as u64;
        self.unwritten.clear();
        Ok(())
    }
}

impl Source {
    /// The trailer for a compacted segment that ends where this source ends.
    fn reach(&self, clean_offset: i64, horizon_ms: i64) -> CompactionTrailer {
        let (next_index, next_offset, last_epoch) = (self.next_index, self.next_offset, self.last_epoch);
        CompactionTrailer { position: 0, next_index, next_offset, last_epoch, clean_offset, horizon_ms }
    }
}
