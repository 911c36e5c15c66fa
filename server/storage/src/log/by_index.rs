//! Reads frames or their headers by Raft index. `read` handles reads by offset, which skip internal frames.

use bytes::Bytes;
use tidemark_record::BatchHeader;

use super::{
    LogEnd,
    error::{LogError, at},
    log::Log,
    segment::Segment,
    walk::{FrameWalk, WalkedFrame},
};
use crate::os::{buffers, cached};

/// A frame with its Raft index.
#[derive(Debug, Clone)]
pub struct IndexedFrame {
    /// The Raft index.
    pub index: u64,
    /// The header.
    pub header: BatchHeader,
    /// The whole frame. Empty for a batch if only headers were requested.
    pub bytes: Bytes,
}

/// How much of the frames is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameBytes {
    /// Whole frames up to this total size. The first frame is returned even if it is larger.
    Whole(usize),
    /// Headers, and the whole of internal frames.
    Headers,
}

impl Log {
    /// The first Raft index in the log, which follows the compacted segments.
    ///
    /// # Errors
    /// Fails on an I/O error or if the log is damaged.
    pub fn first_index(&self) -> Result<u64, LogError> {
        let header = self.first_plain().read_header(&*self.disk, &self.dir)?;
        Ok(header.first_index)
    }

    /// The base offset of the first segment whose frames have Raft indexes.
    pub fn first_offset(&self) -> i64 {
        self.first_plain().base_offset
    }

    /// The number of compacted segments. They are always at the start of the log.
    pub(super) fn compacted_count(&self) -> usize {
        self.segments.partition_point(|segment| segment.compacted.is_some())
    }

    fn first_plain(&self) -> &Segment {
        // The active segment is never compacted.
        &self.segments[self.compacted_count().min(self.segments.len() - 1)]
    }

    /// Deletes all records and restarts the empty log at this index and offset.
    ///
    /// # Errors
    /// After an I/O error, the log must not be used any more.
    pub fn reset(&mut self, next_index: u64, next_offset: i64, leader_epoch: i32) -> Result<(), LogError> {
        let end = LogEnd { next_index, next_offset, last_leader_epoch: leader_epoch, ..LogEnd::default() };
        *self = Self::open_emptied(self.disk.clone(), &self.dir, self.identity, self.config, &end)?;
        Ok(())
    }

    /// The index and epoch of the frame that precedes the first Raft index, or `None` if the log has all its frames.
    ///
    /// # Errors
    /// Fails on an I/O error or if the log is damaged.
    pub fn before_first(&self) -> Result<Option<(u64, i32)>, LogError> {
        let header = self.first_plain().read_header(&*self.disk, &self.dir)?;
        Ok((header.first_index > 0 && header.previous_epoch >= 0)
            .then_some((header.previous_index, header.previous_epoch)))
    }

    /// The existing frames with indexes in `start..end`.
    ///
    /// # Errors
    /// Fails on an I/O error or if the log is damaged.
    pub fn frames(&self, start: u64, end: u64, what: FrameBytes) -> Result<Vec<IndexedFrame>, LogError> {
        let (mut next, end) = (start.max(self.first_index()?), end.min(self.next_index()));
        let mut out = Vec::new();
        let mut bytes_left = match what {
            FrameBytes::Whole(bytes_max) => bytes_max,
            FrameBytes::Headers => usize::MAX,
        };
        while next < end && (bytes_left > 0 || out.is_empty()) {
            let place = self.place_of_index(next)?;
            let before = out.len();
            self.frames_of_segment(place, (next, end), (what, &mut bytes_left), &mut out)?;
            if out.len() == before {
                break;
            }
            next += (out.len() - before) as u64;
        }
        Ok(out)
    }

    /// The header of the frame with this Raft index, or `None` if the index is outside the log.
    ///
    /// # Errors
    /// Fails on an I/O error or if the log is damaged.
    pub fn header_at(&self, index: u64) -> Result<Option<BatchHeader>, LogError> {
        let found = self.frames(index, index.saturating_add(1), FrameBytes::Headers)?;
        Ok(found.first().filter(|frame| frame.index == index).map(|frame| frame.header))
    }

    /// Applies `find` to the internal frames, newest first and including compacted segments, and returns its first
    /// result. This reads no batches and leaves no file open.
    ///
    /// # Errors
    /// Fails on an I/O error or if the log is damaged.
    pub fn find_internal<T>(&mut self, find: impl Fn(&[u8]) -> Option<T>) -> Result<Option<T>, LogError> {
        let (disk, dir) = (&*self.disk, &*self.dir);
        for segment in self.segments.iter_mut().rev() {
            let found = segment.find_internal(disk, dir, &find);
            segment.close_files();
            if let Some(found) = found? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The segment that holds the frame with this index.
    fn place_of_index(&self, index: u64) -> Result<usize, LogError> {
        let (mut low, mut high) = (self.compacted_count(), self.segments.len());
        while high - low > 1 {
            let middle = low + (high - low) / 2;
            let first = self.segments[middle].read_header(&*self.disk, &self.dir)?.first_index;
            if first <= index { low = middle } else { high = middle }
        }
        Ok(low)
    }

    fn frames_of_segment(
        &self,
        place: usize,
        (start, end): (u64, u64),
        (what, bytes_left): (FrameBytes, &mut usize),
        out: &mut Vec<IndexedFrame>,
    ) -> Result<(), LogError> {
        let (disk, dir, segment) = (&*self.disk, &*self.dir, &self.segments[place]);
        let mut walk = FrameWalk::new(segment.file(disk, dir)?, &segment.path(dir), 0, segment.size.into());
        let mut index = segment.read_header(disk, dir)?.first_index;
        if let Some(row) = segment.row_where(disk, dir, |row| row.position == 0 || row.index <= start)
            && row.position > 0
        {
            (walk, index) = (walk.from(row.position.into()), row.index);
        }
        let mut found: Vec<(u64, WalkedFrame)> = Vec::new();
        while index < end
            && let Some(frame) = walk.next_frame()?
        {
            if frame.position == 0 {
                continue;
            }
            if index >= start {
                let len = frame.header.size_in_bytes();
                if len > *bytes_left && !(out.is_empty() && found.is_empty()) {
                    *bytes_left = 0;
                    break;
                }
                *bytes_left = bytes_left.saturating_sub(len);
                found.push((index, frame));
            }
            index += 1;
        }
        let whole = match (what, found.first(), found.last()) {
            (FrameBytes::Whole(_), Some((_, first)), Some((_, last))) => {
                let mut bytes = buffers::to_overwrite((last.end() - first.position) as usize);
                let file = segment.file(disk, dir)?;
                at(&segment.path(dir), cached::read_exact(&file, &mut bytes, first.position))?;
                let bytes = bytes.freeze();
                buffers::reuse_later(&bytes);
                Some((first.position, bytes))
            }
            _ => None,
        };
        for (index, frame) in found {
            let bytes = match &whole {
                Some((from, bytes)) => bytes.slice((frame.position - from) as usize..(frame.end() - from) as usize),
                None if frame.header.is_internal() => Bytes::from(walk.read_frame(&frame)?),
                None => Bytes::new(),
            };
            out.push(IndexedFrame { index, header: frame.header, bytes });
        }
        Ok(())
    }
}
