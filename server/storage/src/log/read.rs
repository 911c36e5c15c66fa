//! Reads by offset. The result is a list of file ranges that skip internal frames and can be sent from the page cache.

use std::io;

use super::{error::ReadError, log::Log, segment::Segment};
use crate::os::{cached, disk::SharedFile, zeros};

/// A range of a segment. Its bytes do not change while it is held; it stays readable after the segment is deleted.
#[derive(Debug, Clone)]
pub struct FileSlice {
    /// The segment's file.
    pub file: SharedFile,
    /// First byte.
    pub position: u64,
    /// The length in bytes.
    pub len: usize,
}

/// The result of a read. It starts with the batch that contains the requested offset, and its last batch may be
/// partial.
#[derive(Debug, Clone, Default)]
pub struct ReadSlices {
    /// The ranges in the order in which they are sent.
    pub slices: Vec<FileSlice>,
    /// The total size of the ranges.
    pub bytes: usize,
    /// Where the last slice ends: base offset of its segment, and position there.
    pub(super) end: Option<(i64, u32)>,
}

impl ReadSlices {
    /// Copies the ranges into memory.
    #[doc(hidden)]
    pub fn to_vec(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(self.bytes);
        for slice in &self.slices {
            let start = bytes.len();
            zeros::resize(&mut bytes, start + slice.len);
            cached::read_exact(&slice.file, &mut bytes[start..], slice.position)?;
        }
        Ok(bytes)
    }
}

/// The parameters of a read from `offset` up to `upper`.
struct ReadRequest {
    offset: i64,
    max_bytes: usize,
    min_one: bool,
    upper: i64,
}

impl Log {
    /// Reads at most `max_bytes` from `offset` up to the exclusive `upper_offset` (the high watermark or last stable
    /// offset), across segments. With `min_one`, the first batch is returned whole even if it is larger.
    ///
    /// # Errors
    /// Fails if the offset is out of range or damaged.
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        min_one: bool,
        upper_offset: i64,
    ) -> Result<ReadSlices, ReadError> {
        if offset < self.log_start_offset || offset > self.next_offset {
            let (log_start_offset, log_end_offset) = (self.log_start_offset, self.next_offset);
            return Err(ReadError::OutOfRange { log_start_offset, log_end_offset });
        }
        if offset < self.local_start_offset() {
            return Err(ReadError::Tiered(offset));
        }
        let mut upper = upper_offset.min(self.next_offset);
        if offset >= upper || (max_bytes == 0 && !min_one) {
            return Ok(ReadSlices::default());
        }
        for (from, to) in &self.quarantined {
            if (*from..*to).contains(&offset) {
                return Err(ReadError::Damaged { from: *from, to: *to });
            }
            if *from > offset {
                upper = upper.min(*from);
            }
        }
        let wanted = ReadRequest { offset, max_bytes, min_one, upper };
        let mut place = self.segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1);
        let mut out = ReadSlices::default();
        while let Some(segment) = self.segments.get(place) {
            if segment.base_offset >= upper {
                break;
            }
            if out.bytes > 0 {
                // Continue into the next segment, or a fetch near a segment's end would wait for data that already
                // exists.
                let max_bytes = max_bytes.saturating_sub(out.bytes);
                let rest = ReadRequest { offset: segment.base_offset, max_bytes, min_one: false, upper };
                match self.read_segment(place, segment, &rest) {
                    Ok(Some(more)) if more.bytes > 0 => {
                        out.bytes += more.bytes;
                        out.slices.extend(more.slices);
                        out.end = more.end;
                    }
                    // A read that starts at that offset will report the error.
                    _ => break,
                }
            } else if let Some(slices) = self.read_segment(place, segment, &wanted)? {
                out = slices;
                if out.bytes == 0 {
                    break;
                }
            }
            place += 1;
        }
        Ok(out)
    }

    /// `None` if the segment holds no batch from `offset` on (a gap at its end).
    fn read_segment(
        &self,
        place: usize,
        segment: &Segment,
        wanted: &ReadRequest,
    ) -> Result<Option<ReadSlices>, ReadError> {
        let ReadRequest { offset, max_bytes, min_one, upper } = *wanted;
        let (disk, dir) = (&*self.disk, &*self.dir);
        let found = self.find_fitting(place, segment, offset)?;
        let Some(first) = found.filter(|frame| frame.header.base_offset < upper) else { return Ok(None) };
        let start = first.position as u32;
        let end = self.position_of(place, segment, upper)?;
        if !min_one && max_bytes < first.header.size_in_bytes() {
            // A partial first batch is useless to the client (Kafka's `LogReadInfo.firstEntryIncomplete`).
            return Ok(Some(ReadSlices::default()));
        }
        let want = max_bytes.max(first.header.size_in_bytes());
        let file = segment.file(disk, dir)?;
        let mut out = ReadSlices::default();
        let mut position = start;
        let internals = segment.internals(disk, dir)?;
        let behind = internals.partition_point(|(at, _)| *at < start);
        for &(at, len) in internals[behind..].iter().chain(&[(end, 0)]) {
            let stop = at.min(end);
            let len_here = (stop.saturating_sub(position) as usize).min(want - out.bytes);
            if len_here > 0 {
                out.slices.push(FileSlice { file: file.clone(), position: position.into(), len: len_here });
                out.bytes += len_here;
                out.end = Some((segment.base_offset, position.saturating_add(len_here as u32)));
            }
            position = position.max(at.saturating_add(len));
            if at >= end || out.bytes == want {
                break;
            }
        }
        Ok(Some(out))
    }

    /// Where the batches below `upper` end in a segment.
    fn position_of(&self, place: usize, segment: &Segment, upper: i64) -> Result<u32, ReadError> {
        let next_base = self.segments.get(place + 1).map_or(self.next_offset, |next| next.base_offset);
        if upper >= next_base {
            return Ok(segment.size);
        }
        if place + 1 == self.segments.len()
            && let Some((_, position)) = self.recent.iter().find(|(next_offset, _)| *next_offset == upper)
        {
            return Ok(*position);
        }
        // Prefer an index row, because a frame on the way may be damaged.
        let row = segment.row_where(&*self.disk, &self.dir, |row| row.offset <= upper);
        if let Some(row) = row.filter(|row| row.offset == upper) {
            return Ok(row.position);
        }
        match (self.find_fitting(place, segment, upper), row) {
            (Ok(found), _) => Ok(found.map_or(segment.size, |frame| frame.position as u32)),
            // The data before the damaged range is still good.
            (Err(ReadError::Damaged { .. }), Some(row)) => Ok(row.position),
            (Err(error), _) => Err(error),
        }
    }
}
