//! Detects corruption in sealed segments by verifying every byte against the running checksums in the index, which also
//! cover the fields outside the batch checksums.
//!
//! A corrupt range between two index rows is quarantined, whether the scrub or a reader found it.
//! `raft::storage::scrub` schedules the work.

use std::path::PathBuf;

use super::{
    cut::checksum_of,
    error::{LogError, at},
    index::{ROW_LEN, Row},
    log::Log,
    segment::Segment,
};
use crate::os::{
    cached,
    disk::{OpenMode, SharedFile},
};

/// Rows read at once.
const ROWS: usize = 256;

/// A corrupt range of a sealed segment between two index rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CorruptRange {
    /// Base offset of the segment.
    pub segment: i64,
    /// The offsets in the range, with an exclusive end. Empty if it holds only internal frames.
    pub offsets: (i64, i64),
    positions: (u32, u32),
}

/// Where a reader found something wrong.
#[derive(Debug, Clone, Copy)]
pub enum Suspect<'a> {
    /// A byte position in an open segment file.
    Byte(&'a SharedFile, u64),
    /// At a record, by its offset.
    Offset(i64),
}

/// The scrub's progress through a sealed segment.
#[derive(Debug, Clone, Copy)]
pub struct ScrubMark {
    segment: i64,
    next_row: usize,
    /// The row up to which the segment has been verified.
    last: Row,
}

/// The scrub of one sealed segment. It has its own file handles, so it blocks no other operation. Drop it soon, because
/// the handles keep a deleted segment's disk space in use.
#[derive(Debug)]
pub struct SegmentScrub {
    file: SharedFile,
    index: SharedFile,
    path: PathBuf,
    size: u32,
    rows: usize,
    mark: ScrubMark,
}

/// The result of one scrub step.
#[derive(Debug, Default)]
pub struct ScrubProgress {
    /// Bytes read.
    pub bytes: u64,
    /// The corrupt ranges.
    pub bad: Vec<CorruptRange>,
    /// The position at which the check continues, or `None` at the end of the segment.
    pub rest: Option<ScrubMark>,
}

impl ScrubMark {
    /// The beginning of a segment.
    pub fn start(segment: i64) -> Self {
        let last = Row { index: 0, offset: segment, timestamp: -1, position: 0, running_crc: 0, internal_len: 0 };
        Self { segment, next_row: 0, last }
    }
}

impl Log {
    /// Sealed segments: base offset and bytes.
    pub fn sealed_segments(&self) -> impl Iterator<Item = (i64, u32)> {
        let sealed = self.segments.len().saturating_sub(1);
        self.segments.iter().take(sealed).map(|segment| (segment.base_offset, segment.size))
    }

    /// Opens a sealed segment for scrubbing. Returns `None` if it is gone or has no index, which the next startup
    /// rebuilds.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn scrub(&self, mark: ScrubMark) -> Result<Option<SegmentScrub>, LogError> {
        let Some(segment) = self.sealed_segment(mark.segment) else { return Ok(None) };
        let (path, index_path) = (segment.path(&self.dir), segment.index_path(&self.dir));
        if !self.disk.exists(&index_path) {
            return Ok(None);
        }
        let file = at(&path, self.disk.open(&path, OpenMode::Read))?;
        let index = at(&index_path, self.disk.open(&index_path, OpenMode::Read))?;
        let rows = at(&index_path, index.size())? as usize / ROW_LEN;
        Ok(Some(SegmentScrub { file, index, path, size: segment.size, rows, mark }))
    }

    /// Quarantines a range after verifying that it is still corrupt, since the segment may have been replaced. Returns
    /// true if the damage is new.
    pub fn set_aside(&mut self, bad: &CorruptRange) -> bool {
        let Some(segment) = self.sealed_segment(bad.segment) else { return false };
        let row_at = |position: u32| {
            let row = segment.row_where(&*self.disk, &self.dir, |row| row.position <= position);
            row.filter(|row| row.position == position)
        };
        let (Some(start), Some(end)) = (row_at(bad.positions.0), row_at(bad.positions.1)) else { return false };
        let Some(place) = self.place_of(bad.segment) else { return false };
        self.quarantine_between(place, &start, &end).is_some()
    }

    /// Quarantines the range around a suspect location if it is corrupt. Returns its offsets if the damage is new.
    pub fn quarantine_at(&mut self, suspect: Suspect<'_>) -> Option<(i64, i64)> {
        let (disk, dir) = (&*self.disk, &*self.dir);
        let (place, start) = match suspect {
            Suspect::Byte(file, position) => {
                let place = self.segments.iter().position(|segment| segment.is_open_as(file))?;
                (place, self.segments[place].row_where(disk, dir, |row| u64::from(row.position) <= position))
            }
            Suspect::Offset(offset) => {
                let place = self.segments.partition_point(|segment| segment.base_offset <= offset).checked_sub(1)?;
                (place, self.segments[place].row_where(disk, dir, |row| row.offset <= offset))
            }
        };
        let segment = &self.segments[place];
        let start = start.unwrap_or(ScrubMark::start(segment.base_offset).last);
        let is_active = place + 1 == self.segments.len();
        let end = segment.row_at_or_behind(disk, dir, start.position.saturating_add(1));
        let end = end.or_else(|| is_active.then(|| segment.last_row(self.next_index, self.next_offset)))?;
        self.quarantine_between(place, &start, &end)
    }

    /// Whether one of its segments has this file open.
    pub fn reads_from(&self, file: &SharedFile) -> bool {
        self.segments.iter().any(|segment| segment.is_open_as(file))
    }

    fn quarantine_between(&mut self, place: usize, start: &Row, end: &Row) -> Option<(i64, i64)> {
        let segment = &self.segments[place];
        let (from, to) = (start.offset.max(self.local_start_offset()), end.offset);
        let known = self.quarantined.iter().any(|(first, behind)| *first <= from && to <= *behind);
        if known || from >= to {
            return None;
        }
        let (path, range) = (segment.path(&self.dir), (u64::from(start.position), u64::from(end.position)));
        let crc =
            segment.file(&*self.disk, &self.dir).and_then(|file| checksum_of(&file, &path, range, start.running_crc));
        let good = match crc {
            Ok(crc) => crc == end.running_crc,
            Err(error) => error.is_shortage(),
        };
        // A miss in the index may have widened the range.
        if good || cached::has_missed() {
            return None;
        }
        self.quarantine(start.offset, to);
        Some((from, to))
    }

    fn place_of(&self, base_offset: i64) -> Option<usize> {
        self.segments.binary_search_by_key(&base_offset, |segment| segment.base_offset).ok()
    }

    fn sealed_segment(&self, base_offset: i64) -> Option<&Segment> {
        let place = self.place_of(base_offset)?;
        self.segments.get(place).filter(|_| place + 1 < self.segments.len())
    }
}

impl SegmentScrub {
    /// Verifies about `bytes_max` more bytes.
    ///
    /// # Errors
    /// Fails if the index cannot be read, which leaves the rest of the segment unchecked.
    pub fn read_on(mut self, bytes_max: u64) -> Result<ScrubProgress, LogError> {
        let mut scrubbed = ScrubProgress::default();
        while self.mark.next_row < self.rows {
            let count = ROWS.min(self.rows - self.mark.next_row);
            let mut bytes = vec![0; count * ROW_LEN];
            at(&self.path, self.index.read_exact_at(&mut bytes, (self.mark.next_row * ROW_LEN) as u64))?;
            for row in bytes.chunks(ROW_LEN) {
                if scrubbed.bytes >= bytes_max {
                    scrubbed.rest = Some(self.mark);
                    return Ok(scrubbed);
                }
                self.mark.next_row += 1;
                // Skip a corrupt row, because the next one covers its bytes too.
                if let Some(row) = Row::decode(row) {
                    self.compare(&row, &mut scrubbed);
                }
            }
        }
        Ok(scrubbed)
    }

    fn compare(&mut self, row: &Row, scrubbed: &mut ScrubProgress) {
        let last = self.mark.last;
        if row.position > self.size || row.position < last.position || row.offset < last.offset {
            return;
        }
        self.mark.last = *row;
        scrubbed.bytes += u64::from(row.position - last.position);
        let range = (u64::from(last.position), u64::from(row.position));
        // Unreadable bytes count as corrupt.
        if !checksum_of(&self.file, &self.path, range, last.running_crc).is_ok_and(|crc| crc == row.running_crc) {
            let (offsets, positions) = ((last.offset, row.offset), (last.position, row.position));
            scrubbed.bad.push(CorruptRange { segment: self.mark.segment, offsets, positions });
        }
    }
}
