//! Computes the log start offset that retention calls for, and deletes old segments. The caller must journal the new
//! offset before deleting.

use std::ops::Range;

use super::{
    append::unless_lacking,
    config::LogConfig,
    error::{LogError, ReadError, at},
    log::Log,
};

impl Log {
    /// The new log start offset under `retention.ms` and `retention.bytes`, if it advances. Only whole segments expire.
    /// The active one does once all its records have expired, or with `retention.bytes=0`.
    ///
    /// # Errors
    /// Fails if a segment's largest timestamp cannot be read.
    pub fn expired_log_start(&self, now_ms: i64) -> Result<Option<i64>, ReadError> {
        self.expired_log_start_by(now_ms, |_, timestamp| timestamp)
    }

    /// Like [`Self::expired_log_start`]. `aged_from` turns a segment's offsets and largest timestamp into the time from
    /// which its age counts.
    ///
    /// # Errors
    /// As [`Self::expired_log_start`].
    pub fn expired_log_start_by(
        &self,
        now_ms: i64,
        aged_from: impl Fn(Range<i64>, i64) -> i64,
    ) -> Result<Option<i64>, ReadError> {
        self.expired_log_start_under(self.config, now_ms, aged_from)
    }

    /// Like [`Self::expired_log_start_by`], under other settings.
    pub(crate) fn expired_log_start_under(
        &self,
        config: LogConfig,
        now_ms: i64,
        aged_from: impl Fn(Range<i64>, i64) -> i64,
    ) -> Result<Option<i64>, ReadError> {
        if !config.deletes {
            return Ok(None);
        }
        let LogConfig { retention_ms, retention_bytes, .. } = config;
        let is_old = |offsets, timestamp| {
            retention_ms >= 0 && timestamp >= 0 && now_ms.saturating_sub(aged_from(offsets, timestamp)) > retention_ms
        };
        let (mut start, mut bytes_left) = (self.log_start_offset, self.size_bytes as i64);
        // Records that are both in a slice and in a segment count once, and expire with their slice.
        let slices = self.manifest().above(start);
        if let Some(last) = slices.last() {
            bytes_left = self.bytes_from(last.end) as i64 + slices.iter().map(|one| i64::from(one.bytes)).sum::<i64>();
            for slice in slices {
                bytes_left -= i64::from(slice.bytes);
                if !is_old(slice.start..slice.end, slice.retention_from_ms)
                    && !(0..=bytes_left).contains(&retention_bytes)
                {
                    break;
                }
                start = slice.end;
            }
            return Ok((start > self.log_start_offset).then_some(start));
        }
        for (place, segment) in self.segments.iter().enumerate() {
            let end = self.segments.get(place + 1).map_or(self.next_offset, |next| next.base_offset);
            let active = place + 1 == self.segments.len();
            if active && !segment.has_batches() {
                break;
            }
            let mut timestamp = self.max_timestamp_of(place)?;
            if timestamp < 0 && segment.compacted.is_some() {
                // A segment without records is deleted together with the next one.
                bytes_left -= i64::from(segment.size);
                continue;
            }
            if timestamp < 0 && retention_ms >= 0 {
                // The records have no timestamps, so use the file's modification time (`LogSegment.largestTimestamp`).
                let file = segment.file(&*self.disk, &self.dir)?;
                timestamp = at(&segment.path(&self.dir), file.modified_ms())?.unwrap_or(-1);
            }
            let size = i64::from(segment.size);
            if !is_old(segment.base_offset..end, timestamp) && !(0..=bytes_left - size).contains(&retention_bytes) {
                break;
            }
            bytes_left -= size;
            start = end;
        }
        Ok((start > self.log_start_offset).then_some(start))
    }

    /// Returns an offset below which every record was written before `time_ms`. It uses the modification times of the
    /// segments, because producers choose the timestamps of their records.
    pub fn first_offset_written_since(&self, time_ms: i64) -> i64 {
        let mut offset = self.next_offset;
        for (place, segment) in self.segments.iter().enumerate().rev() {
            let modified_ms = segment.file(&*self.disk, &self.dir).ok().and_then(|file| file.modified_ms().ok()?);
            // A file that was written under a clock that was behind has an earlier time than its records.
            let is_old = |modified_ms: i64| {
                modified_ms < time_ms && self.max_timestamp_of(place).is_ok_and(|largest| largest < time_ms)
            };
            if modified_ms.is_some_and(is_old) {
                break;
            }
            offset = segment.base_offset;
        }
        offset.max(self.log_start_offset)
    }

    /// Returns the base offset, the size and the largest timestamp of each segment that serves any of these offsets.
    pub(crate) fn segments_with(&self, offsets: &Range<i64>) -> Vec<(i64, u32, i64)> {
        let start = offsets.start.max(self.local_start_offset());
        let first = self.segments.partition_point(|segment| segment.base_offset <= start).saturating_sub(1);
        let serving = self
            .segments
            .iter()
            .enumerate()
            .skip(first)
            .take_while(|(_, segment)| segment.base_offset.max(start) < offsets.end);
        serving
            .map(|(place, segment)| (segment.base_offset, segment.size, self.max_timestamp_of(place).unwrap_or(-1)))
            .collect()
    }

    pub(crate) fn largest_segment_bytes(&self) -> u32 {
        self.segments.iter().map(|segment| segment.size).max().unwrap_or(0)
    }

    /// The largest timestamp in the newest segment. The clock is checked against it before anything expires.
    pub fn newest_timestamp(&self) -> i64 {
        self.active().max_timestamp
    }

    /// Raises the log start offset and returns it. The offset never decreases.
    pub fn set_log_start(&mut self, offset: i64) -> i64 {
        self.log_start_offset = self.log_start_offset.max(offset.min(self.next_offset));
        self.epochs.truncate_from_start(self.log_start_offset);
        self.quarantined.retain(|(_, to)| *to > self.log_start_offset);
        self.log_start_offset
    }

    /// Like [`Self::set_log_start`], for an offset that is not durable yet. No segment above the previous log start
    /// offset is deleted until [`Self::confirm_log_start`].
    pub fn begin_log_start(&mut self, offset: i64) {
        self.durable_start.get_or_insert(self.log_start_offset);
        self.set_log_start(offset);
    }

    /// Records that a log start offset from [`Self::begin_log_start`] is durable.
    pub fn confirm_log_start(&mut self, offset: i64) {
        self.durable_start =
            self.durable_start.map(|start| start.max(offset)).filter(|start| *start < self.log_start_offset);
    }

    /// The highest log start offset that is known to be durable.
    pub fn durable_log_start(&self) -> i64 {
        self.durable_start.unwrap_or(self.log_start_offset)
    }

    /// Keeps the segments from this base offset on, regardless of the log start offset, because recovery needs them to
    /// rebuild the producer state. `i64::MAX` keeps none.
    pub fn keep_from(&mut self, base_offset: i64) {
        self.kept_from = base_offset;
    }

    /// Keeps the active segment and all later ones, until the next [`Self::keep_from`].
    pub(crate) fn keep_active(&mut self) {
        self.kept_from = self.kept_from.min(self.active().base_offset);
    }

    /// Whether segments stay only because of [`Self::keep_from`].
    pub fn holds_back(&self) -> bool {
        self.segments
            .get(1)
            .is_some_and(|next| (self.kept_from.saturating_add(1)..=self.log_start_offset).contains(&next.base_offset))
    }

    /// A segment may be deleted if the next one starts at or below this offset.
    fn deletable_below(&self) -> i64 {
        // A command at a segment's base offset may be the last frame of the segment before it.
        let saved = self.first_unsaved_offset().map_or(i64::MAX, |offset| offset - 1);
        self.durable_log_start().max(self.manifest().freed_end).min(self.kept_from).min(saved)
    }

    /// Whether the first segment only waits for its deletion.
    pub(crate) fn has_deletable_segment(&self) -> bool {
        self.segments.get(1).is_some_and(|next| next.base_offset <= self.deletable_below())
    }

    /// Deletes the segments entirely below the log start offset and returns their number. Reads in progress can finish.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn delete_old_segments(&mut self) -> Result<usize, LogError> {
        self.roll_expired()?;
        let mut deleted = 0;
        while self.has_deletable_segment() {
            self.delete_first()?;
            deleted += 1;
        }
        Ok(deleted)
    }

    /// Like [`Self::delete_old_segments`], but keeps frames above Raft index `upto`, which another member may still
    /// need.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn delete_purged_segments(&mut self, upto: u64) -> Result<(), LogError> {
        while self.has_purged_segments(upto)? {
            self.delete_first()?;
        }
        Ok(())
    }

    /// Whether there is a segment that [`Self::delete_purged_segments`] would remove.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn has_purged_segments(&self, upto: u64) -> Result<bool, LogError> {
        let Some(next) = self.segments.get(1).filter(|next| next.base_offset <= self.deletable_below()) else {
            return Ok(false);
        };
        Ok(next.read_header(&*self.disk, &self.dir)?.first_index <= upto.saturating_add(1))
    }

    /// The Raft index of the last frame in segments that lie wholly below the log start; `None` if there is none. The
    /// active segment is sealed first where all of it lies there.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn last_expired_index(&mut self) -> Result<Option<u64>, LogError> {
        self.roll_expired()?;
        let place = self.segments.partition_point(|segment| segment.base_offset <= self.deletable_below());
        let Some(kept) = place.checked_sub(1).filter(|kept| *kept > 0) else { return Ok(None) };
        Ok(self.segments[kept].read_header(&*self.disk, &self.dir)?.first_index.checked_sub(1))
    }

    /// Reads the headers that a purge needs, so that it finds them in the page cache.
    pub(crate) fn read_expired_headers(&self) {
        let expired = self.segments.iter().take_while(|segment| segment.base_offset <= self.local_start_offset());
        // The purge reports any error.
        expired.for_each(|segment| drop(segment.read_header(&*self.disk, &self.dir)));
    }

    fn roll_expired(&mut self) -> Result<(), LogError> {
        let all = self.log_start_offset == self.next_offset && self.next_offset > self.active().base_offset;
        if all && self.active().has_batches() {
            // If disk space or file descriptors have run out, the other segments are deleted now and this one in the
            // next round.
            unless_lacking(self.roll())?;
        }
        Ok(())
    }

    fn delete_first(&mut self) -> Result<(), LogError> {
        if let Some(segment) = self.segments.pop_front() {
            self.size_bytes -= u64::from(segment.size);
            // An open file would keep its space until the next checkpoint, which syncs the removal instead.
            self.dirty.retain(|file| !segment.is_open_as(file));
            self.remove_files(segment.base_offset)?;
        }
        Ok(())
    }
}
