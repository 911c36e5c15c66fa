//! Checks the ends of sealed segments when a log is opened.
//!
//! A missing or short segment leaves a gap in the offsets, which is quarantined. Frames past the start of the next
//! segment are stale: they were truncated, but a power cut undid the unsynced truncation. The check reads one index row
//! per segment, and scans frames only if that row does not match. `scrub` finds corruption inside sealed segments, and
//! `cut` handles the active one.

use super::{
    error::{LogError, at},
    index::COMPACTED,
    log::Log,
    open::OpenReport,
    segment::Segment,
    walk::FrameWalk,
};

impl Log {
    /// Checks the ends of the first `count` segments, each of which has a successor.
    pub(super) fn check_sealed(&mut self, count: usize, report: &mut OpenReport) -> Result<(), LogError> {
        for place in 0..count {
            let next_base = self.segments[place + 1].base_offset;
            let end = match self.recorded_end(&self.segments[place], next_base) {
                Some((position, end)) => {
                    self.cut_sealed(place, position, report)?;
                    end
                }
                None => self.walk_to_end(place, next_base, report)?,
            };
            self.segments[place].close_files();
            if end < next_base {
                self.quarantine(end, next_base);
            }
        }
        Ok(())
    }

    /// The end position and offset in a segment's last index row, if that row covers the whole file or reaches the next
    /// segment.
    fn recorded_end(&self, segment: &Segment, next_base: i64) -> Option<(u32, i64)> {
        let last = segment.index.len().checked_sub(1)?;
        let row = segment.index.row(&*self.disk, &segment.index_path(&self.dir), last).ok()?;
        let all = row.position == segment.size || row.position < segment.size && row.offset == next_base;
        let marked = if segment.compacted.is_some() { COMPACTED } else { 0 };
        (all && row.internal_len == marked).then_some((row.position, row.offset))
    }

    /// Truncates stale bytes at the end of a sealed segment.
    fn cut_sealed(&mut self, place: usize, position: u32, report: &mut OpenReport) -> Result<(), LogError> {
        let segment = &mut self.segments[place];
        if position < segment.size {
            report.truncated_bytes += u64::from(segment.size - position);
            let (path, file) = (segment.path(&self.dir), segment.file(&*self.disk, &self.dir)?);
            at(&path, file.set_len(position.into()))?;
            segment.size = position;
            self.dirty.push(file);
        }
        Ok(())
    }

    /// Scans a segment and returns the offset after its last readable frame. If all frames are readable, the index is
    /// rebuilt. Bytes after an invalid frame are ignored.
    fn walk_to_end(&mut self, place: usize, next_base: i64, report: &mut OpenReport) -> Result<i64, LogError> {
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        let next_index = self.segments[place + 1].read_header(&*disk, &dir).map(|header| header.first_index);
        let segment = &mut self.segments[place];
        let header = segment.read_header(&*disk, &dir);
        if let Err(error @ LogError::NewerVersion { .. }) = header {
            return Err(error);
        }
        let frames_max = match (&header, next_index) {
            (Ok(header), Ok(next_index)) if !header.is_compacted() => next_index.saturating_sub(header.first_index),
            _ => u64::MAX,
        };
        let mut walk = FrameWalk::new(segment.file(&*disk, &dir)?, &segment.path(&dir), 0, segment.size.into());
        let (mut end, mut position, mut frames) = (segment.base_offset, 0, 0);
        let mut whole = false;
        loop {
            match walk.next_frame() {
                Ok(Some(frame)) if frame.position == 0 || frames < frames_max => {
                    end = end.max(frame.header.next_offset().min(next_base));
                    position = frame.end() as u32;
                    frames += u64::from(frame.position > 0);
                }
                Ok(_) => {
                    whole = end == next_base;
                    break;
                }
                Err(_) => break,
            }
        }
        match header {
            Ok(header) if whole => {
                self.cut_sealed(place, position, report)?;
                self.segments[place].first_index = header.first_index;
                report.rebuilt.push("index");
                let next_index = self.rebuild_index(place)?;
                let index = self.segments[place].seal(&*disk, &dir, next_index, next_base)?;
                self.dirty.extend(index);
            }
            _ => segment.size = position,
        }
        Ok(end)
    }
}
