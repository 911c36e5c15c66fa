//! Sizes and positions of the part of a log that starts at an offset. `partition::hold` uses them for records that a
//! mirror has not copied yet.

use super::log::Log;

impl Log {
    /// Returns whether the log has more than `bytes_max` bytes from `offset` on. It reads from a segment only if the
    /// sizes of whole segments do not decide the question.
    pub fn exceeds_from(&self, offset: i64, bytes_max: u64) -> bool {
        let offset = offset.max(self.log_start_offset);
        if self.size_bytes <= bytes_max || offset >= self.next_offset {
            return false;
        }
        let index = self.segment_index_of(offset);
        let bytes: u64 = self.segments.range(index..).map(|segment| u64::from(segment.size)).sum();
        if bytes <= bytes_max {
            return false;
        }
        self.bytes_from(offset) > bytes_max
    }

    /// Returns the size of the segments from `offset` on. A segment that cannot be read counts as a whole.
    #[doc(hidden)]
    pub fn bytes_from(&self, offset: i64) -> u64 {
        if offset >= self.next_offset {
            return 0;
        }
        let index = self.segment_index_of(offset);
        let bytes: u64 = self.segments.range(index..).map(|segment| u64::from(segment.size)).sum();
        let segment = Some(&self.segments[index]).filter(|segment| segment.base_offset <= offset);
        let first = segment.and_then(|segment| self.find_fitting(index, segment, offset).ok()?);
        bytes - first.map_or(0, |frame| frame.position)
    }

    /// Returns the base offset of the oldest segment from which on the log has at most `bytes_max` bytes, or that of
    /// the active segment if it is larger by itself.
    pub fn start_of_newest(&self, bytes_max: u64) -> i64 {
        let mut bytes = 0;
        let fitting = self.segments.iter().rev().take_while(|segment| {
            bytes += u64::from(segment.size);
            bytes <= bytes_max
        });
        fitting.last().unwrap_or(self.active()).base_offset
    }

    /// Returns the lowest log start offset that frees `bytes`, or else the one up to `limit` that frees the most.
    pub(crate) fn start_that_frees(&self, bytes: u64, limit: i64) -> Option<i64> {
        let ends = self.segments.iter().skip(1).map(|next| next.base_offset).chain([self.next_offset]);
        let (mut start, mut freed) = (self.log_start_offset, 0);
        for (segment, end) in self.segments.iter().zip(ends).take_while(|(_, end)| *end <= limit) {
            (start, freed) = (end, freed + u64::from(segment.size));
            if freed >= bytes {
                break;
            }
        }
        (start > self.log_start_offset).then_some(start)
    }

    /// Returns the first Raft index of the segment that contains `offset`, or `None` if that segment is compacted or
    /// unreadable.
    pub fn first_index_of_segment_at(&self, offset: i64) -> Option<u64> {
        let segment = self.segments.get(self.segment_index_of(offset)).filter(|segment| segment.compacted.is_none())?;
        segment.read_header(&*self.disk, &self.dir).ok().map(|header| header.first_index)
    }

    fn segment_index_of(&self, offset: i64) -> usize {
        self.segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1)
    }
}
