//! Truncates frames that a new leader does not have. This happens only above the high watermark, so no read is
//! affected.

use std::sync::Arc;

use super::{
    LogEnd,
    append::unless_lacking,
    cut::trim_index,
    error::{LogError, at},
    index::Row,
    log::Log,
    segment::records_timestamp,
    walk::FrameWalk,
};

impl Log {
    /// Removes every frame with a Raft index of `next_index` or more.
    ///
    /// # Errors
    /// The disk's, or damage on the way to the frame.
    pub fn truncate(&mut self, next_index: u64) -> Result<(), LogError> {
        if next_index >= self.next_index {
            return Ok(());
        }
        self.next_index = next_index;
        self.history = Arc::new(());
        while self.segments.len() > 1 && self.active_first_index()? >= next_index {
            if let Some(segment) = self.segments.pop_back() {
                self.remove_files(segment.base_offset)?;
            }
        }
        self.cut_active(next_index)?;
        let undone = self.producers.truncate(self.next_offset);
        self.truncate_txn_indexes(self.next_offset)?;
        self.epochs.truncate_from_end(self.next_offset, self.next_index);
        if unless_lacking(self.epochs.write(&*self.disk, &self.dir))?.is_none() {
            self.epochs.save_later();
        }
        self.recent.clear();
        self.quarantined.retain(|(from, _)| *from < self.next_offset);
        // Offsets below the log start offset were already assigned, and must not be reused even if a gap precedes it.
        self.next_offset = self.next_offset.max(self.log_start_offset);
        self.size_bytes = self.segments.iter().map(|segment| u64::from(segment.size)).sum();
        self.drop_snapshots_beyond(self.next_offset)?;
        // The undo history does not cover uncommitted frames that were recovered at startup.
        if undone { Ok(()) } else { self.reload_producers() }
    }

    /// Raft index of the first frame after the active segment's header.
    fn active_first_index(&mut self) -> Result<u64, LogError> {
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        let header = self.active_mut().read_header(&*disk, &dir)?;
        self.active_mut().first_index = header.first_index;
        Ok(header.first_index)
    }

    /// Truncates the active segment before this index and restores its earlier state.
    fn cut_active(&mut self, next_index: u64) -> Result<(), LogError> {
        self.active_first_index()?;
        let last = self.segments.len() - 1;
        let EarlierState { end, max_timestamp, row } = self.before(last, next_index)?;
        let (disk, dir, position) = (self.disk.clone(), self.dir.clone(), end.position as u32);
        let active = self.active_mut();
        let file = active.file(&*disk, &dir)?;
        at(&active.path(&dir), file.set_len(end.position))?;
        active.forget_from(&*disk, &dir, position);
        (active.running_crc, active.max_timestamp) = (end.running_crc, max_timestamp);
        active.bytes_since_row = position - row.map_or(0, |row| row.position);
        if max_timestamp < 0 {
            active.first_timestamp = -1;
        }
        (self.next_offset, self.last_leader_epoch) = (end.next_offset, end.last_leader_epoch);
        if row.is_none() {
            self.rebuild_index(last)?;
        }
        let trimmed = unless_lacking(at(&dir, trim_index(&*disk, &self.segments[last], &dir)))?.flatten();
        self.dirty.extend(trimmed.into_iter().chain([file]));
        Ok(())
    }

    /// The log end before the frame with this index was appended. That frame and later ones are not read, because they
    /// may be stale or torn.
    ///
    /// # Errors
    /// Fails on an I/O error, or if earlier frames are damaged or missing.
    pub fn end_before(&self, next_index: u64) -> Result<LogEnd, LogError> {
        let (disk, dir, first) = (&*self.disk, &*self.dir, self.compacted_count());
        let begins_before = |place: &usize| {
            let header = self.segments[*place].read_header(disk, dir);
            header.is_ok_and(|header| header.first_index < next_index)
        };
        let place = (first..self.segments.len()).rev().find(begins_before).unwrap_or(first);
        let end = self.before(place, next_index)?.end;
        if end.next_index == next_index {
            return Ok(end);
        }
        Err(LogError::Missing { path: self.dir.clone(), segment: end.segment_base_offset })
    }

    /// The state of a segment before the frame with this index was appended.
    fn before(&self, place: usize, next_index: u64) -> Result<EarlierState, LogError> {
        let (disk, dir, segment) = (&*self.disk, &*self.dir, &self.segments[place]);
        let (file, path) = (segment.file(disk, dir)?, segment.path(dir));
        let first_index = segment.read_header(disk, dir)?.first_index;
        let row = segment.row_where(disk, dir, |row| row.index < next_index || row.position == 0);
        let (from, mut index, crc, mut max_timestamp) =
            row.map_or((0, first_index, 0, -1), |row| (row.position, row.index, row.running_crc, row.timestamp));
        let mut walk = FrameWalk::new(file.clone(), &path, from.into(), segment.size.into());
        let (mut position, mut next_offset, mut last_leader_epoch) = (u64::from(from), segment.base_offset, -1);
        while (position == 0 || index < next_index)
            && let Some(frame) = walk.next_frame()?
        {
            index += u64::from(frame.position > 0);
            max_timestamp = max_timestamp.max(records_timestamp(&frame.header));
            position = frame.end();
            next_offset = frame.header.next_offset();
            last_leader_epoch = frame.header.partition_leader_epoch;
        }
        let running_crc = super::cut::checksum_of(&file, &path, (from.into(), position), crc)?;
        let segment_base_offset = segment.base_offset;
        let end =
            LogEnd { segment_base_offset, position, next_offset, next_index: index, last_leader_epoch, running_crc };
        Ok(EarlierState { end, max_timestamp, row })
    }
}

/// The state of a segment before a given frame was appended.
struct EarlierState {
    end: LogEnd,
    max_timestamp: i64,
    /// The last row before that frame.
    row: Option<Row>,
}
