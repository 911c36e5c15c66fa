//! Truncates a log to its checkpointed end and prepares the active segment for appends. `tail` scans data after the
//! checkpoint.

use std::path::Path;

use super::{
    LogEnd,
    error::{LogError, at},
    frame::HEADER_FRAME_LEN,
    index::Row,
    log::Log,
    open::OpenReport,
    segment::{Segment, file_name, records_timestamp},
    walk::FrameWalk,
};
use crate::os::{
    cached, checksum,
    disk::{Disk, OpenMode, SharedFile},
};

/// Bytes read at once when a checksum is taken over a range of a segment.
const CHUNK: usize = 1 << 20;
/// A frame this far behind the last index row shows that rows are missing.
const ROW_GAP_MAX: u64 = 1 << 20;

impl Log {
    /// Truncates the log to the checkpointed end, and returns the position of that segment in the list.
    pub(super) fn cut(&mut self, end: &LogEnd, keep_tail: bool, report: &mut OpenReport) -> Result<usize, LogError> {
        let place = self.segments.iter().position(|segment| segment.base_offset == end.segment_base_offset);
        let place =
            place.ok_or_else(|| LogError::Missing { path: self.dir.clone(), segment: end.segment_base_offset })?;
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        let header = self.segments[place].read_header(&*disk, &dir)?;
        self.check_topic(&header)?;
        let segment = &mut self.segments[place];
        segment.first_index = header.first_index;
        if header.first_index >= end.next_index && end.position > HEADER_FRAME_LEN as u64 {
            // An earlier startup recreated the segment and crashed before its checkpoint.
            return Err(LogError::Missing { path: dir, segment: end.segment_base_offset });
        }
        if u64::from(segment.size) < end.position {
            let (base, size) = (segment.base_offset, segment.size);
            return Err(
                self.damaged(&format!("segment {base} has {size} bytes of the {} that were synced", end.position))
            );
        }
        if !keep_tail && u64::from(segment.size) > end.position {
            report.truncated_bytes += u64::from(segment.size) - end.position;
            let file = segment.file(&*disk, &dir)?;
            at(&dir, file.set_len(end.position))?;
            // The truncation must be synced, or a power cut could restore the old bytes after a later checkpoint's end.
            self.dirty.push(file);
        }
        segment.size = end.position as u32;
        if !keep_tail {
            self.remove_segments_behind(place, report)?;
        }
        self.restore_active(place, end, report)?;
        (self.next_offset, self.next_index) = (end.next_offset, end.next_index);
        self.last_leader_epoch = end.last_leader_epoch;
        Ok(place)
    }

    pub(super) fn remove_segments_behind(&mut self, place: usize, report: &mut OpenReport) -> Result<(), LogError> {
        while self.segments.len() > place + 1 {
            let Some(segment) = self.segments.pop_back() else { break };
            report.truncated_bytes += u64::from(segment.size);
            self.remove_files(segment.base_offset)?;
        }
        Ok(())
    }

    /// Removes the files of one segment, except for a producer snapshot that a checkpoint may still need.
    pub(super) fn remove_files(&mut self, base_offset: i64) -> Result<(), LogError> {
        let needed = self.checkpoint_snapshots.contains(&base_offset);
        for suffix in ["log", "index", super::txn_index::SUFFIX, "snapshot"] {
            if suffix == "snapshot" && needed {
                continue;
            }
            let path = self.dir.join(file_name(base_offset, suffix));
            if self.disk.exists(&path) {
                at(&path, self.disk.remove_file(&path))?;
            }
        }
        self.dirty_dir = true;
        Ok(())
    }

    /// Restores the active segment's state by reading from its last index row. A checksum mismatch is reported as
    /// damage.
    fn restore_active(&mut self, place: usize, end: &LogEnd, report: &mut OpenReport) -> Result<(), LogError> {
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        let segment = &mut self.segments[place];
        segment.forget_from(&*disk, &dir, end.position as u32);
        if segment.row_where(&*disk, &dir, |_| true).is_none() {
            report.rebuilt.push("index");
            self.rebuild_index(place)?;
        }
        let trimmed = at(&dir, trim_index(&*disk, &self.segments[place], &dir))?;
        self.dirty.extend(trimmed);
        let is_right = |crc: Result<u32, LogError>| match crc {
            Err(error) if error.is_unreadable() => Ok(false),
            crc => crc.map(|crc| crc == end.running_crc),
        };
        let crc = self.crc_behind_last_row(place);
        report.unreadable = crc.as_ref().is_err_and(LogError::is_unreadable);
        let mut whole = is_right(crc)? && self.last_row_fits(place)?;
        if !whole && is_right(self.crc_of_all(place))? {
            // The segment is intact. A power cut has restored a stale index row.
            report.rebuilt.push("index");
            self.rebuild_index(place)?;
            (whole, report.unreadable) = (true, false);
        }
        let segment = &mut self.segments[place];
        let row = segment.row_where(&*disk, &dir, |_| true);
        let (position, timestamp) = row.map_or((0, -1), |row| (row.position, row.timestamp));
        segment.max_timestamp = timestamp;
        segment.bytes_since_row = segment.size - position;
        let file = segment.file(&*disk, &dir)?;
        let path = segment.path(&dir);
        let mut walk = FrameWalk::new(file.clone(), &path, position.into(), end.position);
        let (mut good, mut lacks_rows) = (true, false);
        while let Some(frame) = walk.next_frame().unwrap_or_else(|_| {
            good = false;
            None
        }) {
            segment.max_timestamp = segment.max_timestamp.max(records_timestamp(&frame.header));
            let gap = frame.position - u64::from(position);
            lacks_rows |= gap > ROW_GAP_MAX || gap > 0 && frame.header.is_internal();
        }
        let mut first = FrameWalk::new(file, &path, 0, end.position);
        while let Ok(Some(frame)) = first.next_frame() {
            if !frame.header.is_internal() {
                segment.first_timestamp = records_timestamp(&frame.header);
                break;
            }
        }
        segment.running_crc = end.running_crc;
        if !whole || !good {
            let from = row.map_or(self.segments[place].base_offset, |row| row.offset);
            let narrowed = row.filter(|_| good).and_then(|row| Some((row, self.bad_batches(place, row, end)?)));
            let (from, to) = narrowed.map_or((from, end.next_offset), |(_, bad)| bad);
            report.damaged = Some((from, to));
            self.quarantine(from, to);
            narrowed.map_or(Ok(()), |(row, _)| self.index_from(place, &row))?;
        } else if let Some(row) = row.filter(|_| lacks_rows) {
            self.index_from(place, &row)?;
        }
        Ok(())
    }

    /// Returns the offsets from the first to the last batch behind an index row whose own checksum is wrong. Large batches
    /// are synced without their rows, so the range behind the last row can be long.
    fn bad_batches(&self, place: usize, row: Row, end: &LogEnd) -> Option<(i64, i64)> {
        let mut walk = self.segments[place].walk_from_row(&*self.disk, &self.dir, Some(row)).ok()?;
        let (mut from, mut to, mut next_offset) = (None, None, row.offset);
        while let Some(frame) = walk.next_frame().ok()? {
            let is_intact = tidemark_record::batch::verify(&walk.read_frame(&frame).ok()?).is_ok();
            // No checksum of its own covers a base offset, and a Raft entry cannot be left out.
            if !(next_offset..=end.next_offset).contains(&frame.header.base_offset)
                || !is_intact && frame.header.is_internal()
            {
                return None;
            }
            if is_intact {
                (to, next_offset) = (to.or(from.and(Some(frame.header.base_offset))), frame.header.next_offset());
            } else {
                (from, to) = (from.or(Some(next_offset)), None);
            }
        }
        Some((from?, to.unwrap_or(end.next_offset))).filter(|(from, to)| from < to)
    }

    /// Adds the index rows that were only in memory. Without its row, an internal frame would be served as a batch.
    fn index_from(&mut self, place: usize, last: &Row) -> Result<(), LogError> {
        let (disk, dir, segment) = (&*self.disk, &*self.dir, &mut self.segments[place]);
        let (mut walk, mut index) = (segment.walk_from_row(disk, dir, Some(*last))?, last.index);
        segment.forget_from(disk, dir, last.position);
        (segment.running_crc, segment.max_timestamp, segment.bytes_since_row) =
            (last.running_crc, last.timestamp, u32::MAX);
        while let Some(frame) = walk.next_frame()? {
            let crc = checksum::crc32c(&walk.read_frame(&frame)?);
            segment.note_frame(&frame.header, index, crc, self.config.index_interval_bytes);
            index += u64::from(frame.position > 0);
        }
        // The next checkpoint writes the rows.
        self.dirty.push(segment.file(disk, dir)?);
        Ok(())
    }

    /// Whether the last index row matches the frame at its position. The row of a truncated frame may not, even if all
    /// earlier bytes match.
    fn last_row_fits(&self, place: usize) -> Result<bool, LogError> {
        let (disk, dir, segment) = (&*self.disk, &*self.dir, &self.segments[place]);
        let Some(row) = segment.row_where(disk, dir, |_| true) else { return Ok(true) };
        let mut walk = segment.walk_from_row(disk, dir, Some(row))?;
        Ok(match walk.next_frame() {
            Ok(Some(frame)) if frame.header.is_internal() => row.internal_len as usize == frame.header.size_in_bytes(),
            Ok(_) => row.internal_len == 0,
            // Other checks report the damage.
            Err(_) => true,
        })
    }

    /// The CRC-32C of a segment, continued from the running checksum in its last index row.
    fn crc_behind_last_row(&self, place: usize) -> Result<u32, LogError> {
        let (disk, dir, segment) = (&*self.disk, &*self.dir, &self.segments[place]);
        let (from, crc) = segment.row_where(disk, dir, |_| true).map_or((0, 0), |row| (row.position, row.running_crc));
        checksum_of(&segment.file(disk, dir)?, &segment.path(dir), (from.into(), segment.size.into()), crc)
    }

    /// Reads a whole segment and returns its CRC-32C.
    fn crc_of_all(&self, place: usize) -> Result<u32, LogError> {
        let (disk, dir, segment) = (&*self.disk, &*self.dir, &self.segments[place]);
        checksum_of(&segment.file(disk, dir)?, &segment.path(dir), (0, segment.size.into()), 0)
    }
}

/// Removes dropped rows from the index file, so that a later startup does not match them with new frames. Returns the
/// file if it must be synced.
pub(super) fn trim_index(disk: &dyn Disk, segment: &Segment, dir: &Path) -> std::io::Result<Option<SharedFile>> {
    let path = segment.index_path(dir);
    if !disk.exists(&path) {
        return Ok(None);
    }
    let file = disk.open(&path, OpenMode::ReadWrite)?;
    let len = (segment.index.len() * super::index::ROW_LEN) as u64;
    if file.size()? <= len {
        return Ok(None);
    }
    file.set_len(len)?;
    Ok(Some(file))
}

/// Continues the CRC-32C `crc` over a range of a file.
pub(super) fn checksum_of(file: &SharedFile, path: &Path, (from, to): (u64, u64), crc: u32) -> Result<u32, LogError> {
    let (mut crc, mut from) = (crc, from);
    let mut bytes = vec![0; CHUNK.min((to - from) as usize)];
    while from < to {
        let piece = CHUNK.min((to - from) as usize);
        at(path, cached::read_exact(file, &mut bytes[..piece], from))?;
        crc = checksum::append(crc, &bytes[..piece]);
        from += piece as u64;
    }
    Ok(crc)
}
