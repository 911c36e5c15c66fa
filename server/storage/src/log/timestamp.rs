//! Lookups by time: the first record at or after a moment, and the latest one; inside compressed batches too.

use tidemark_record::{BatchHeader, HEADER_LEN, RecordStream, TimestampType, inflate::INFLATED_BYTES_MAX};

use super::{
    error::ReadError, header_check::HeaderCheck, index::Row, log::Log, segment::records_timestamp, walk::FrameWalk,
};

/// A record found by its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampOffset {
    /// The offset.
    pub offset: i64,
    /// The record's timestamp in milliseconds since 1970.
    pub timestamp: i64,
    /// The leader epoch of the record's batch.
    pub leader_epoch: i32,
}

impl Log {
    /// The first record, by offset, whose timestamp is at or after `target`, below `upper_offset`.
    ///
    /// # Errors
    /// Fails on an I/O error or if the log is damaged.
    pub fn offset_for_timestamp(&self, target: i64, upper_offset: i64) -> Result<Option<TimestampOffset>, ReadError> {
        for place in 0..self.segments.len() {
            if self.max_timestamp_of(place)? < target {
                continue;
            }
            if let Some(found) = self.search_segment(place, target, upper_offset)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The first record with the largest timestamp below `upper_offset`.
    ///
    /// # Errors
    /// Fails on an I/O error or if the log is damaged.
    pub fn max_timestamp_offset(&self, upper_offset: i64) -> Result<Option<TimestampOffset>, ReadError> {
        let mut largest = -1;
        let first = self.segments.partition_point(|segment| segment.base_offset <= self.local_start_offset());
        for place in first.saturating_sub(1)..self.segments.len() {
            let in_segment = self.max_timestamp_below(place, upper_offset)?;
            if in_segment <= largest {
                continue;
            }
            let begins_below = self.segments[place].base_offset < self.local_start_offset();
            largest = if begins_below && self.search_segment(place, in_segment, upper_offset)?.is_none() {
                // The record with the segment's largest timestamp may be below the log start offset.
                let row = self.row_at(place, self.local_start_offset());
                largest.max(self.walk_timestamps(place, row, upper_offset)?)
            } else {
                in_segment
            };
        }
        if largest < 0 { Ok(None) } else { self.offset_for_timestamp(largest, upper_offset) }
    }

    /// The largest timestamp of a segment's batches up to an offset, including deleted ones. The index covers all but
    /// the last few batches.
    fn max_timestamp_below(&self, place: usize, upper_offset: i64) -> Result<i64, ReadError> {
        let end = self.segments.get(place + 1).map_or(self.next_offset, |next| next.base_offset);
        if end <= upper_offset {
            return self.max_timestamp_of(place);
        }
        let row = self.row_at(place, upper_offset);
        let behind_row = self.walk_timestamps(place, row, upper_offset)?;
        Ok(row.map_or(-1, |row| row.timestamp).max(behind_row))
    }

    /// The last index row at or before an offset.
    fn row_at(&self, place: usize, offset: i64) -> Option<Row> {
        self.segments[place].row_where(&*self.disk, &self.dir, |row| row.offset <= offset)
    }

    /// The largest timestamp of batches from a row on that end at or below an offset and are not deleted.
    fn walk_timestamps(&self, place: usize, row: Option<Row>, upper_offset: i64) -> Result<i64, ReadError> {
        let (mut walk, mut largest) = (self.walk(place, row.map_or(0, |row| row.position))?, -1);
        while let Some(frame) = walk.next_frame()?.filter(|frame| frame.header.next_offset() <= upper_offset) {
            if frame.header.next_offset() > self.local_start_offset() {
                largest = largest.max(records_timestamp(&frame.header));
            }
        }
        Ok(largest)
    }

    pub(super) fn max_timestamp_of(&self, place: usize) -> Result<i64, ReadError> {
        let segment = &self.segments[place];
        if place + 1 == self.segments.len() {
            return Ok(segment.max_timestamp);
        }
        Ok(segment.sealed_max_timestamp(&*self.disk, &self.dir)?)
    }

    fn walk(&self, place: usize, position: u32) -> Result<FrameWalk, ReadError> {
        let segment = &self.segments[place];
        let file = segment.file(&*self.disk, &self.dir)?;
        Ok(FrameWalk::new(file, &segment.path(&self.dir), position.into(), segment.size.into()))
    }

    fn search_segment(
        &self,
        place: usize,
        target: i64,
        upper_offset: i64,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        // A row holds the largest timestamp before it, so the scan can start at the last row below the target.
        let row = self.segments[place].row_where(&*self.disk, &self.dir, |row| row.timestamp < target);
        let mut walk = self.walk(place, row.map_or(0, |row| row.position))?;
        let mut fit = HeaderCheck::new(self, place, row);
        while let Some(frame) = walk.next_frame()? {
            let header = frame.header;
            if !fit.accepts(&frame) {
                return Err(fit.damaged());
            }
            let recordless = header.is_internal() || header.records_count == 0;
            if recordless || header.max_timestamp < target || header.next_offset() <= self.local_start_offset() {
                continue;
            }
            if header.base_offset >= upper_offset {
                return Ok(None);
            }
            let bytes = walk.read_frame(&frame)?;
            tidemark_record::batch::verify(&bytes)
                .map_err(|_| ReadError::Damaged { from: header.base_offset, to: header.next_offset() })?;
            let found = first_at_or_after(&header, &bytes, target, self.local_start_offset());
            if found.is_some_and(|found| found.offset < upper_offset) {
                return Ok(found);
            }
        }
        Ok(None)
    }
}

/// Searches one batch from an offset on.
pub(crate) fn first_at_or_after(header: &BatchHeader, batch: &[u8], target: i64, from: i64) -> Option<TimestampOffset> {
    // If a producer sent malformed records with a valid checksum, answer with the position of the batch.
    let of_batch = Some((header.base_offset.max(from), header.max_timestamp));
    let (offset, timestamp) = search_records(header, batch, target, from).unwrap_or(of_batch)?;
    Some(TimestampOffset { offset, timestamp, leader_epoch: header.partition_leader_epoch })
}

/// The outer `None` means that the records cannot be read.
fn search_records(header: &BatchHeader, batch: &[u8], target: i64, from: i64) -> Option<Option<(i64, i64)>> {
    if header.attributes.timestamp_type() == TimestampType::LogAppend {
        return Some(Some((header.base_offset.max(from), header.max_timestamp)));
    }
    let payload = batch.get(HEADER_LEN..)?;
    let mut records =
        RecordStream::new(header.compression()?, payload, header.records_count, INFLATED_BYTES_MAX).ok()?;
    while let Some(record) = records.next_outline().ok()? {
        let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
        let offset = header.base_offset.wrapping_add(i64::from(record.offset_delta));
        if timestamp >= target && offset >= from {
            return Some(Some((offset, timestamp)));
        }
    }
    Some(None)
}
