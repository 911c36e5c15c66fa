//! One segment with its file, indexes and cached state. Files are opened on first use.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use tidemark_record::BatchHeader;

use super::{
    error::{LogError, at},
    frame::{CompactionTrailer, HEADER_FRAME_LEN, SegmentHeader},
    index::{BadIndex, COMPACTED, ROW_LEN, Row, SegmentIndex},
    txn_index::{self, TxnIndex},
    walk::FrameWalk,
};
use crate::os::{
    cached, checksum,
    disk::{Disk, OpenMode, SharedFile},
};

/// The name of a segment's file with the given suffix.
pub(crate) fn file_name(base_offset: i64, suffix: &str) -> String {
    format!("{base_offset:020}.{suffix}")
}

/// The largest record timestamp in a frame, or -1 if it has no records. A batch emptied by compaction only preserves
/// producer state.
pub(crate) fn records_timestamp(header: &BatchHeader) -> i64 {
    if header.is_internal() || header.records_count == 0 { -1 } else { header.max_timestamp }
}

/// One segment. The last of a log is the active one; all others are sealed and never written again.
#[derive(Debug)]
pub(super) struct Segment {
    pub base_offset: i64,
    pub size: u32,
    /// Raft index of the first frame after the header frame.
    pub first_index: u64,
    /// The timestamp of the first batch, or -1 if there is none.
    pub first_timestamp: i64,
    /// The largest timestamp of all batches, or -1 if there is none.
    pub max_timestamp: i64,
    pub running_crc: u32,
    pub bytes_since_row: u32,
    /// The trailer of a compacted segment, whose frames no longer have Raft indexes.
    pub compacted: Option<CompactionTrailer>,
    pub index: SegmentIndex,
    pub txn_index: TxnIndex,
    /// The index file cannot be trusted: reads walk from the start until it is rebuilt.
    index_bad: AtomicBool,
    file: OnceLock<SharedFile>,
    internals: OnceLock<Vec<(u32, u32)>>,
}

impl Segment {
    /// A segment without bytes.
    pub fn empty(base_offset: i64, first_index: u64) -> Self {
        Self {
            base_offset,
            size: 0,
            first_index,
            first_timestamp: -1,
            max_timestamp: -1,
            running_crc: 0,
            bytes_since_row: 0,
            compacted: None,
            index: SegmentIndex::default(),
            txn_index: TxnIndex::default(),
            index_bad: AtomicBool::new(false),
            file: OnceLock::new(),
            internals: OnceLock::new(),
        }
    }

    /// A copy for rescanning, which takes over only the state that a scan does not rebuild.
    pub fn unwalked(&mut self, first_index: u64) -> Self {
        let (txn_index, compacted) = (std::mem::take(&mut self.txn_index), self.compacted);
        Self { txn_index, compacted, ..Self::empty(self.base_offset, first_index) }
    }

    /// A segment found on disk; nothing of it has been read.
    pub fn found(disk: &dyn Disk, dir: &Path, base_offset: i64, size: u64) -> Result<Self, LogError> {
        let index_path = dir.join(file_name(base_offset, "index"));
        let rows =
            disk.open(&index_path, OpenMode::Read).and_then(|file| file.size()).map_or(0, |len| len as usize / ROW_LEN);
        let path = dir.join(file_name(base_offset, "log"));
        let too_large = || LogError::Damaged { path, what: format!("{size} bytes exceed the maximum segment size") };
        let size = u32::try_from(size).map_err(|_| too_large())?;
        Ok(Self { size, index: SegmentIndex::with_flushed(rows), ..Self::empty(base_offset, 0) })
    }

    pub fn path(&self, dir: &Path) -> PathBuf {
        dir.join(file_name(self.base_offset, "log"))
    }

    pub fn index_path(&self, dir: &Path) -> PathBuf {
        dir.join(file_name(self.base_offset, "index"))
    }

    pub fn txn_index_path(&self, dir: &Path) -> PathBuf {
        dir.join(file_name(self.base_offset, txn_index::SUFFIX))
    }

    /// The open file.
    pub fn file(&self, disk: &dyn Disk, dir: &Path) -> Result<SharedFile, LogError> {
        if let Some(file) = self.file.get() {
            return Ok(file.clone());
        }
        let path = self.path(dir);
        let file = at(&path, cached::open(disk, &path, OpenMode::ReadWrite))?;
        Ok(self.file.get_or_init(|| file).clone())
    }

    /// Whether it has this file open.
    pub fn is_open_as(&self, file: &SharedFile) -> bool {
        self.file.get().is_some_and(|open| Arc::ptr_eq(open, file))
    }

    /// Makes its file.
    pub fn create_file(&mut self, disk: &dyn Disk, dir: &Path) -> Result<SharedFile, LogError> {
        let path = self.path(dir);
        let file = at(&path, disk.open(&path, OpenMode::Create))?;
        self.file = OnceLock::from(file.clone());
        Ok(file)
    }

    /// Closes the segment's files. They are reopened on demand.
    pub fn close_files(&mut self) {
        self.file = OnceLock::new();
        self.index.close_file();
        self.txn_index.close_file();
    }

    /// Whether `len` more bytes fit within the maximum segment size.
    pub fn holds(&self, len: usize) -> bool {
        self.size as usize + len <= i32::MAX as usize
    }

    pub fn has_batches(&self) -> bool {
        self.size as usize > HEADER_FRAME_LEN
    }

    /// Updates the size, checksum and index for an appended frame. Returns whether the index should be flushed.
    pub fn note_frame(&mut self, header: &BatchHeader, index: u64, frame_crc: u32, interval: u32) -> bool {
        let len = header.size_in_bytes() as u32;
        let internal = header.is_internal();
        let mut flush = false;
        if internal || self.bytes_since_row >= interval {
            let row = Row {
                index,
                offset: header.base_offset,
                timestamp: self.max_timestamp,
                position: self.size,
                running_crc: self.running_crc,
                internal_len: if internal { len } else { 0 },
            };
            flush = self.index.push(row);
            self.bytes_since_row = 0;
            if internal && let Some(internals) = self.internals.get_mut() {
                internals.push((self.size, len));
            }
        }
        let timestamp = records_timestamp(header);
        self.max_timestamp = self.max_timestamp.max(timestamp);
        if self.first_timestamp < 0 {
            self.first_timestamp = timestamp;
        }
        self.running_crc = checksum::combine(self.running_crc, frame_crc, len as usize);
        self.size += len;
        self.bytes_since_row += len;
        flush
    }

    /// The row that a sealed segment's index ends with.
    pub fn last_row(&self, next_index: u64, next_offset: i64) -> Row {
        let (timestamp, position, running_crc) = (self.max_timestamp, self.size, self.running_crc);
        let internal_len = if self.compacted.is_some() { COMPACTED } else { 0 };
        Row { index: next_index, offset: next_offset, timestamp, position, running_crc, internal_len }
    }

    /// Writes the final index row, which holds the segment's largest timestamp. A retry does not add it twice.
    pub fn seal(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        next_index: u64,
        next_offset: i64,
    ) -> Result<Option<SharedFile>, LogError> {
        let row = self.last_row(next_index, next_offset);
        let (path, last) = (self.index_path(dir), self.index.len().checked_sub(1));
        // The row of a failed attempt has just been written, so it is in memory.
        if last.and_then(|last| cached::if_cached(|| self.index.row(disk, &path, last).ok())?) != Some(row) {
            self.index.push(row);
        }
        self.index.flush(disk, &path)
    }

    /// The row with the largest key for which `before` holds, or `None` where the walk must start at the segment's
    /// start.
    pub fn row_where(&self, disk: &dyn Disk, dir: &Path, before: impl Fn(&Row) -> bool) -> Option<Row> {
        if self.index_bad.load(Ordering::Relaxed) {
            return None;
        }
        match self.index.last_where(disk, &self.index_path(dir), before) {
            Ok(row) => row.filter(|row| row.position <= self.size),
            Err(error) => {
                self.index_failed(&error);
                None
            }
        }
    }

    /// Handles an index error. Reads fall back to scanning, and keep doing so if the index is damaged.
    fn index_failed(&self, error: &BadIndex) {
        if *error == BadIndex::Damaged {
            self.index_bad.store(true, Ordering::Relaxed);
        }
    }

    pub fn index_is_bad(&self) -> bool {
        self.index_bad.load(Ordering::Relaxed)
    }

    /// The last row at or before an offset, and the one after it; `None` where the index cannot be used.
    pub fn rows_around(&self, disk: &dyn Disk, dir: &Path, offset: i64) -> Option<(Option<Row>, Option<Row>)> {
        if self.index_is_bad() {
            return None;
        }
        let path = self.index_path(dir);
        let around = self.index.last_place_where(disk, &path, |row| row.offset <= offset).and_then(|found| {
            let next = found.map_or(0, |(place, _)| place + 1);
            let next_row = if next < self.index.len() { Some(self.index.row(disk, &path, next)?) } else { None };
            Ok((found.map(|(_, row)| row), next_row))
        });
        match around {
            Ok((row, next_row)) => {
                let inside = |row: &Row| row.position <= self.size;
                Some((row.filter(inside), next_row.filter(inside)))
            }
            Err(error) => {
                self.index_failed(&error);
                None
            }
        }
    }

    /// The first row at or after a position; `None` if there is none, or the index cannot be used.
    pub fn row_at_or_behind(&self, disk: &dyn Disk, dir: &Path, position: u32) -> Option<Row> {
        if self.index_is_bad() {
            return None;
        }
        let path = self.index_path(dir);
        let found = self.index.last_place_where(disk, &path, |row| row.position < position).and_then(|found| {
            let next = found.map_or(0, |(place, _)| place + 1);
            if next < self.index.len() { self.index.row(disk, &path, next).map(Some) } else { Ok(None) }
        });
        match found {
            Ok(row) => row,
            Err(error) => {
                self.index_failed(&error);
                None
            }
        }
    }

    /// A walk from a row, or from the segment's start.
    pub fn walk_from_row(&self, disk: &dyn Disk, dir: &Path, row: Option<Row>) -> Result<FrameWalk, LogError> {
        let position = row.map_or(0, |row| row.position);
        Ok(FrameWalk::new(self.file(disk, dir)?, &self.path(dir), position.into(), self.size.into()))
    }

    /// Internal frames as (position, length), by position.
    pub fn internals(&self, disk: &dyn Disk, dir: &Path) -> Result<&[(u32, u32)], LogError> {
        if let Some(known) = self.internals.get() {
            return Ok(known);
        }
        let indexed = if self.index_is_bad() {
            Err(BadIndex::Damaged)
        } else {
            self.index.internal_frames(disk, &self.index_path(dir)).and_then(|frames| {
                let whole = frames.first().is_some_and(|(position, _)| *position == 0);
                if whole { Ok(frames) } else { Err(BadIndex::Damaged) }
            })
        };
        let frames = match indexed {
            Ok(frames) => frames,
            Err(error) => {
                self.index_failed(&error);
                let mut frames = Vec::new();
                let mut walk = FrameWalk::new(self.file(disk, dir)?, &self.path(dir), 0, self.size.into());
                while let Some(frame) = walk.next_frame()? {
                    if frame.header.is_internal() {
                        frames.push((frame.position as u32, frame.header.size_in_bytes() as u32));
                    }
                }
                frames
            }
        };
        Ok(self.internals.get_or_init(|| frames))
    }

    /// Applies `find` to the internal frames, newest first, and returns its first result.
    pub fn find_internal<T>(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        find: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, LogError> {
        let (file, path) = (self.file(disk, dir)?, self.path(dir));
        for (position, len) in self.internals(disk, dir)?.iter().rev() {
            let mut bytes = vec![0; *len as usize];
            at(&path, cached::read_exact(&file, &mut bytes, u64::from(*position)))?;
            if let Some(found) = find(&bytes) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Forgets what lies at or after `position`.
    pub fn forget_from(&mut self, disk: &dyn Disk, dir: &Path, position: u32) {
        let index_path = self.index_path(dir);
        if self.index.truncate(disk, &index_path, position).is_err() {
            self.index_bad.store(true, Ordering::Relaxed);
        }
        self.internals = OnceLock::new();
        self.size = self.size.min(position);
    }

    /// The largest timestamp of a sealed segment: in its last row, else by a walk.
    pub fn sealed_max_timestamp(&self, disk: &dyn Disk, dir: &Path) -> Result<i64, LogError> {
        if self.max_timestamp >= 0 {
            return Ok(self.max_timestamp);
        }
        if let Some(row) = self.row_where(disk, dir, |_| true).filter(|row| row.position == self.size) {
            return Ok(row.timestamp);
        }
        let mut walk = FrameWalk::new(self.file(disk, dir)?, &self.path(dir), 0, self.size.into());
        let mut largest = -1;
        while let Some(frame) = walk.next_frame()? {
            largest = largest.max(records_timestamp(&frame.header));
        }
        Ok(largest)
    }

    /// Whether the segment is compacted, according to its index or else its header.
    pub fn is_marked_compacted(&self, disk: &dyn Disk, dir: &Path) -> Result<bool, LogError> {
        let last = self.index.last(disk, &self.index_path(dir));
        match last.filter(|row| row.position == self.size) {
            Some(row) => Ok(row.internal_len == COMPACTED),
            None => match self.read_header(disk, dir) {
                Ok(header) => Ok(header.is_compacted()),
                Err(error @ LogError::NewerVersion { .. }) => Err(error),
                Err(error) if error.lacks_descriptors() => Err(error),
                // Other checks report the damage.
                Err(_) => Ok(false),
            },
        }
    }

    /// Reads and checks the last frame of a compacted segment.
    pub fn read_compacted(&self, disk: &dyn Disk, dir: &Path) -> Result<CompactionTrailer, LogError> {
        CompactionTrailer::read(&self.file(disk, dir)?, &self.path(dir), self.size.into())
    }

    /// Reads and checks the header frame.
    pub fn read_header(&self, disk: &dyn Disk, dir: &Path) -> Result<SegmentHeader, LogError> {
        let path = self.path(dir);
        let damaged = |what: &str| LogError::Damaged { path: path.clone(), what: what.to_owned() };
        let mut bytes = [0; HEADER_FRAME_LEN];
        if (self.size as usize) < HEADER_FRAME_LEN {
            return Err(damaged("the file is shorter than a segment header"));
        }
        at(&path, cached::read_exact(&self.file(disk, dir)?, &mut bytes, 0))?;
        tidemark_record::batch::verify(&bytes)
            .map_err(|cause| damaged(&format!("its header frame is bad: {cause}")))?;
        let header = SegmentHeader::parse(&bytes).ok_or_else(|| damaged("the first frame is not a segment header"))?;
        if header.format > super::frame::SEGMENT_FORMAT {
            return Err(LogError::NewerVersion { path, found: header.format, known: super::frame::SEGMENT_FORMAT });
        }
        Ok(header)
    }
}
