//! Plausibility checks for scans that read only batch headers.
//!
//! The batch checksum does not cover the base offset, length and epoch, so they are compared with the neighbouring
//! frames and the index. It does cover the last offset, but is verified here only if a gap follows the batch. The
//! client and the scrub detect other corruption.

use tidemark_record::batch;

use super::{
    error::{LogError, ReadError},
    index::Row,
    log::Log,
    segment::Segment,
    walk::{FrameWalk, WalkedFrame},
};

/// Checks the frames of one segment scan in order.
pub(super) struct HeaderCheck<'a> {
    log: &'a Log,
    /// The row that the walk starts from.
    row: Option<Row>,
    /// The lowest valid base offset for the next frame.
    next_offset: i64,
    epoch: i32,
    /// The base offset of the next segment, which no frame may pass.
    end: i64,
    /// The last frame that passed the checks.
    last: Option<WalkedFrame>,
}

impl<'a> HeaderCheck<'a> {
    /// Starts checking at `row`, or at the start of the segment.
    pub fn new(log: &'a Log, place: usize, row: Option<Row>) -> Self {
        let end = log.segments.get(place + 1).map_or(log.next_offset, |next| next.base_offset);
        let next_offset = row.map_or(log.segments[place].base_offset, |row| row.offset);
        Self { log, row, next_offset, epoch: -1, end, last: None }
    }

    /// The error for the range from the last plausible frame to the end of the segment.
    pub fn damaged(&self) -> ReadError {
        ReadError::Damaged { from: self.next_offset, to: self.end }
    }

    /// Whether the frame is plausible at this position.
    pub fn accepts(&mut self, frame: &WalkedFrame) -> bool {
        let header = &frame.header;
        let epoch = header.partition_leader_epoch;
        let at_row = self.row.is_none_or(|row| {
            let internal_len = if header.is_internal() { header.size_in_bytes() as u32 } else { 0 };
            u64::from(row.position) != frame.position
                || (row.offset, row.internal_len) == (header.base_offset, internal_len)
        });
        let rising = header.base_offset >= self.next_offset && epoch >= self.epoch;
        let inside = (header.base_offset..=self.end).contains(&header.next_offset());
        let known = if header.is_internal() { None } else { self.log.epochs.epoch_at(header.base_offset) };
        let fits = at_row && rising && inside && known.is_none_or(|known| known == epoch);
        if fits {
            self.next_offset = header.next_offset();
            self.epoch = epoch;
            self.last = Some(*frame);
        }
        fits
    }

    /// Whether the last frame's end is trustworthy if the next one starts at `offset`. Compaction and mirroring leave
    /// real gaps, but a corrupt last offset also looks like one.
    fn is_followed_at(&self, offset: i64, walk: &FrameWalk) -> Result<bool, LogError> {
        match &self.last {
            Some(last) if self.next_offset < offset => Ok(batch::verify(&walk.read_frame(last)?).is_ok()),
            _ => Ok(true),
        }
    }
}

impl Log {
    /// Finds the first batch in a segment that ends after `offset`. All frames between the surrounding index rows must
    /// be plausible and end exactly at the second row.
    pub(super) fn find_fitting(
        &self,
        place: usize,
        segment: &Segment,
        offset: i64,
    ) -> Result<Option<WalkedFrame>, ReadError> {
        let (disk, dir) = (&*self.disk, &*self.dir);
        let (row, next_row) = segment.rows_around(disk, dir, offset).unwrap_or_default();
        let mut fit = HeaderCheck::new(self, place, row);
        let segment_end = fit.end;
        // Without an index, the check would have to scan the whole segment.
        let (stop, range_end) = match (row, next_row) {
            (_, Some(next)) => (next.position, next.offset),
            (Some(_), None) => (segment.size, segment_end),
            (None, None) => (0, segment_end),
        };
        let damaged = || ReadError::Damaged { from: offset, to: range_end };
        let mut walk = segment.walk_from_row(disk, dir, row)?;
        let mut found = None;
        loop {
            let frame = match walk.next_frame() {
                Ok(Some(frame)) => frame,
                Ok(None) if fit.is_followed_at(segment_end, &walk)? => return Ok(found),
                Ok(None) | Err(LogError::Damaged { .. }) => return Err(damaged()),
                Err(error) => return Err(error.into()),
            };
            let before = frame.position < stop.into();
            fit.end = if before { range_end } else { segment_end };
            let base_offset = frame.header.base_offset;
            if before && frame.end() > stop.into() || !fit.is_followed_at(base_offset, &walk)? || !fit.accepts(&frame) {
                return Err(damaged());
            }
            if found.is_none() && !frame.header.is_internal() && frame.header.next_offset() > offset {
                found = Some(frame);
            }
            if found.is_some() && frame.end() >= stop.into() {
                // Past this range, no index row gives the next frame's offset.
                let next_offset = if before { range_end } else { i64::MAX };
                return if fit.is_followed_at(next_offset, &walk)? { Ok(found) } else { Err(damaged()) };
            }
        }
    }
}
