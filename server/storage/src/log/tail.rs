//! Scans the part of a log that no checkpoint covers. The log ends before the first frame that is incomplete, corrupt
//! or out of order.

use std::io::IoSlice;

use tidemark_record::BatchHeader;

use super::{
    error::{LogError, at},
    log::Log,
    open::OpenReport,
    walk::FrameWalk,
};
use crate::os::checksum;

/// Bytes written again at once.
const PIECE: usize = 1 << 20;

impl Log {
    /// Walks whole, checked frames from a position in a segment on; the first bad one ends the log.
    pub(super) fn walk_tail(
        &mut self,
        mut place: usize,
        mut from: u64,
        report: &mut OpenReport,
    ) -> Result<(), LogError> {
        loop {
            let whole = self.walk_segment(place, from, report)?;
            // A file with the right name may be left over from a process whose last writes were lost.
            let follows = self.segments.get(place + 1).is_some_and(|next| {
                let header = next.read_header(&*self.disk, &self.dir);
                let fits = header.is_ok_and(|header| {
                    (header.first_index, header.previous_epoch) == (self.next_index, self.last_leader_epoch)
                });
                whole && next.base_offset == self.next_offset && fits
            });
            if !follows {
                break;
            }
            let (next_index, next_offset, disk, dir) =
                (self.next_index, self.next_offset, self.disk.clone(), self.dir.clone());
            let index = self.segments[place].seal(&*disk, &dir, next_index, next_offset)?;
            self.dirty.extend(index);
            place += 1;
            from = 0;
        }
        self.remove_segments_behind(place, report)
    }

    /// Makes the next capture sync the segments from this base offset on, because they may be only in the page cache.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn distrust_from(&mut self, base_offset: i64) -> Result<(), LogError> {
        let place = self.segments.partition_point(|segment| segment.base_offset < base_offset);
        for segment in self.segments.iter().skip(place) {
            self.dirty.push(segment.file(&*self.disk, &self.dir)?);
        }
        self.write_again(place, 0)
    }

    /// Rewrites the scanned bytes. If an earlier sync failed, the kernel considers their pages clean, and the next
    /// checkpoint would skip them.
    pub(super) fn write_again(&self, place: usize, mut from: u64) -> Result<(), LogError> {
        for segment in self.segments.iter().skip(place) {
            let (file, path) = (segment.file(&*self.disk, &self.dir)?, segment.path(&self.dir));
            let end = u64::from(segment.size);
            let mut bytes = vec![0; PIECE.min(end.saturating_sub(from) as usize)];
            while from < end {
                let piece = &mut bytes[..PIECE.min((end - from) as usize)];
                at(&path, file.read_exact_at(piece, from))?;
                at(&path, file.write_all_at(&[IoSlice::new(piece)], from))?;
                from += piece.len() as u64;
            }
            from = 0;
        }
        Ok(())
    }

    /// The last segment with an intact header. Later ones were still being created when the process ended.
    pub(super) fn last_headed_segment(&mut self, report: &mut OpenReport) -> Result<usize, LogError> {
        for place in (self.compacted_count()..self.segments.len()).rev() {
            match self.begin_walk(place) {
                Ok(()) => return Ok(place),
                Err(error @ (LogError::NewerVersion { .. } | LogError::WrongTopic { .. })) => return Err(error),
                Err(_) if place > self.compacted_count() => {
                    report.truncated_bytes += u64::from(self.segments[place].size)
                }
                Err(error) => return Err(error),
            }
        }
        Err(self.damaged("the directory contains no intact segment"))
    }

    /// Sets the log end to the start of a segment.
    pub(super) fn begin_walk(&mut self, place: usize) -> Result<(), LogError> {
        let header = self.segments[place].read_header(&*self.disk, &self.dir)?;
        self.check_topic(&header)?;
        self.segments[place].first_index = header.first_index;
        self.next_index = header.first_index;
        self.next_offset = self.segments[place].base_offset;
        self.last_leader_epoch = header.previous_epoch;
        Ok(())
    }

    /// Scans one segment from a position. Returns true if it is intact, and otherwise truncates it after the last good
    /// frame.
    fn walk_segment(&mut self, place: usize, from: u64, report: &mut OpenReport) -> Result<bool, LogError> {
        let (disk, dir, interval) = (self.disk.clone(), self.dir.clone(), self.config.index_interval_bytes);
        let found = at(&dir, self.segments[place].file(&*disk, &dir)?.size())?;
        if from == 0 {
            let fresh = self.segments[place].unwalked(self.next_index);
            self.segments[place] = fresh;
        }
        let segment = &mut self.segments[place];
        let file = segment.file(&*disk, &dir)?;
        let mut walk = FrameWalk::new(file.clone(), &segment.path(&dir), from, found);
        let mut good_end = from;
        let mut epoch = self.last_leader_epoch;
        let mut batches: Vec<BatchHeader> = Vec::new();
        while let Ok(Some(frame)) = walk.next_frame() {
            let bytes = walk.read_frame(&frame)?;
            let header = &frame.header;
            let fits = header.base_offset >= self.next_offset && header.partition_leader_epoch >= epoch;
            if !fits || tidemark_record::batch::verify(&bytes).is_err() {
                break;
            }
            epoch = header.partition_leader_epoch;
            let full = segment.note_frame(header, self.next_index, checksum::crc32c(&bytes), interval);
            if full {
                self.dirty.extend(segment.index.flush(&*disk, &segment.index_path(&dir))?);
            }
            if frame.position > 0 {
                self.next_index += 1;
            }
            if !header.is_internal() {
                self.next_offset = header.next_offset();
                batches.push(*header);
            }
            good_end = frame.end();
        }
        self.last_leader_epoch = epoch;
        // The previous process may have died before syncing this file, so the next checkpoint must sync it.
        self.dirty.push(file.clone());
        self.dirty_dir = true;
        if good_end == 0 {
            // The header's checksum is valid but does not cover its base offset and epoch. Never truncate a segment
            // header.
            return Err(self.damaged("a header frame does not match its segment"));
        }
        if good_end < found {
            report.truncated_bytes += found - good_end;
            at(&dir, file.set_len(good_end))?;
        }
        Ok(good_end == found)
    }
}
