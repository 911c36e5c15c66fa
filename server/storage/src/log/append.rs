//! Appends frames: assigns the offset and epoch, writes the bytes, and updates the derived state.

use std::{io::IoSlice, sync::Arc};

use tidemark_record::{
    BatchHeader, EndTransactionMarker,
    batch::{CRC_START, PATCHED_LEN, patched_prefix},
};

use super::{
    error::{AppendError, LogError, SequenceError},
    frame::{self, InternalKind},
    log::Log,
    producer_state::{ProducerConditions, SequenceCheck},
    tiered::adds_slices,
};
use crate::os::{checksum, disk::is_shortage};

/// Above this many bytes, joining two known checksums is cheaper than reading the bytes again.
const COMBINE_BYTES_MIN: usize = 1024;

/// A frame that was written to the page cache.
#[derive(Debug, Clone, Copy)]
pub struct AppendedFrame {
    /// Offset of its first record (an internal frame: the log's end).
    pub base_offset: i64,
    /// Offset of its last record; base offset - 1 for an internal frame.
    pub last_offset: i64,
    /// The Raft index.
    pub index: u64,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The first 16 bytes of the frame as written. The other bytes are unchanged.
    pub prefix: [u8; PATCHED_LEN],
    /// CRC-32C of the whole frame as written.
    pub frame_crc: u32,
    /// The frame's position in the active segment.
    pub position: u64,
    /// Whether the frame is the first of its segment.
    pub opens_segment: bool,
}

impl Log {
    /// Checks a batch or transaction marker against the producer state. Batches without a producer id are always fresh.
    ///
    /// # Errors
    /// Fails on a sequence gap, a stale producer or coordinator epoch, or a batch that does not match the transaction
    /// state.
    pub fn check_producer(
        &self,
        batch: &[u8],
        header: &BatchHeader,
        terms: &ProducerConditions,
    ) -> Result<SequenceCheck, SequenceError> {
        self.producers.check(header, EndTransactionMarker::of(header, batch), terms)
    }

    /// Whether a batch comes from an unknown producer and has a base sequence above 0.
    pub fn is_unknown_past_first(&self, header: &BatchHeader) -> bool {
        self.producers.is_unknown_past_first(header)
    }

    /// Appends one complete, verified batch without syncing it.
    ///
    /// # Errors
    /// After an I/O error the log is unusable, because it is unknown how much was written.
    pub fn append(
        &mut self,
        batch: &[u8],
        header: &BatchHeader,
        leader_epoch: i32,
        now_ms: i64,
    ) -> Result<AppendedFrame, AppendError> {
        self.roll_if_due(header, self.next_offset, batch, now_ms)?;
        self.write(batch, header, self.next_offset, leader_epoch)
    }

    /// Appends a batch at its own base offset, if the log ends at `expected_end` and that offset is not lower.
    ///
    /// # Errors
    /// Fails without writing if the log ends elsewhere, and otherwise like [`Self::append`].
    pub fn append_at(
        &mut self,
        batch: &[u8],
        header: &BatchHeader,
        leader_epoch: i32,
        expected_end: i64,
        now_ms: i64,
    ) -> Result<AppendedFrame, AppendError> {
        if self.next_offset != expected_end || header.base_offset < expected_end {
            return Err(AppendError::WrongEnd { end: self.next_offset, expected: expected_end });
        }
        self.roll_if_due(header, header.base_offset, batch, now_ms)?;
        self.write(batch, header, header.base_offset, leader_epoch)
    }

    /// Appends an internal frame: it takes a Raft index and no offset.
    ///
    /// # Errors
    /// As [`Self::append`].
    pub fn append_internal(
        &mut self,
        kind: InternalKind,
        payload: &[u8],
        leader_epoch: i32,
    ) -> Result<AppendedFrame, AppendError> {
        let frame = frame::internal(kind, payload, self.next_offset, leader_epoch);
        let header = BatchHeader::parse(&frame)?;
        self.roll_if_due(&header, self.next_offset, &frame, -1)?;
        self.write(&frame, &header, self.next_offset, leader_epoch)
    }

    /// Appends verified frames exactly as the leader stored them, starting at Raft index `index`, with one write per
    /// segment.
    ///
    /// # Errors
    /// Fails without writing if the frames do not continue the log in order. An I/O error can occur after any frame, as
    /// in [`Self::append`].
    pub fn append_stored(
        &mut self,
        index: u64,
        frames: &[(BatchHeader, &[u8])],
    ) -> Result<Vec<AppendedFrame>, AppendError> {
        if index != self.next_index {
            return Err(AppendError::WrongIndex { index, next: self.next_index });
        }
        self.check_order(frames)?;
        let mut appended = Vec::with_capacity(frames.len());
        let mut left = frames;
        while let Some((header, frame)) = left.first() {
            self.roll_if_due(header, header.base_offset, frame, header.max_timestamp)?;
            let (together, rest) = left.split_at(self.count_together(left));
            let placed = together.iter().map(|(header, frame)| {
                PlacedFrame::new(frame, header, header.base_offset, header.partition_leader_epoch)
            });
            let placed: Vec<PlacedFrame<'_>> = placed.collect();
            self.put(&placed)?;
            for placed in &placed {
                appended.push(self.note_put(placed)?);
            }
            left = rest;
        }
        Ok(appended)
    }

    /// Checks that the frames continue the log in order.
    fn check_order(&self, frames: &[(BatchHeader, &[u8])]) -> Result<(), AppendError> {
        let (mut end, mut epoch) = (self.next_offset, self.last_leader_epoch);
        for (header, _) in frames {
            let follows = match header.is_internal() {
                true => header.base_offset == end,
                false => header.base_offset >= end,
            };
            if !follows || header.partition_leader_epoch < epoch {
                return Err(AppendError::WrongEnd { end, expected: header.base_offset });
            }
            if !header.is_internal() {
                end = header.next_offset();
            }
            epoch = header.partition_leader_epoch;
        }
        Ok(())
    }

    /// How many leading frames are certain to go into the active segment with the first one.
    fn count_together(&self, frames: &[(BatchHeader, &[u8])]) -> usize {
        let mut size = u64::from(self.active().size);
        let fits = |(place, (header, frame)): &(usize, &(BatchHeader, &[u8]))| {
            size += frame.len() as u64;
            // The first batch with a timestamp decides how old the segment is.
            *place == 0
                || (self.active().first_timestamp >= 0
                    && !adds_slices(header, frame)
                    && !self.is_due(header, header.base_offset, size, header.max_timestamp))
        };
        frames.iter().enumerate().take_while(fits).count()
    }

    /// The bytes of an internal frame that [`Self::append_internal`] would write now, for the journal.
    pub fn internal_frame(&self, kind: InternalKind, payload: &[u8], leader_epoch: i32) -> bytes::Bytes {
        frame::internal(kind, payload, self.next_offset, leader_epoch)
    }

    /// Writes a frame exactly as it was journaled, with the original segment boundaries. A frame that the log already
    /// has is skipped. A different frame at that index stems from a process whose last writes were lost, and is
    /// truncated with all later ones.
    ///
    /// # Errors
    /// Fails if the frame is not the next one, or on an I/O error.
    pub fn replay(&mut self, index: u64, frame: &[u8], opens_segment: bool) -> Result<(), AppendError> {
        let header = tidemark_record::batch::verify(frame)?;
        if index < self.next_index {
            // If there is no frame at this index, retention has deleted it.
            if self.header_at(index)?.is_none_or(|found| found == header) {
                return Ok(());
            }
            self.truncate(index)?;
            self.reload_producers()?;
        }
        if index != self.next_index || header.base_offset < self.next_offset {
            return Err(AppendError::WrongIndex { index, next: self.next_index });
        }
        if self.may_roll() && (opens_segment || !self.active().holds(frame.len())) {
            self.roll()?;
        }
        self.write(frame, &header, header.base_offset, header.partition_leader_epoch)?;
        self.producers.settle(self.next_offset);
        Ok(())
    }

    fn write(
        &mut self,
        batch: &[u8],
        header: &BatchHeader,
        base_offset: i64,
        leader_epoch: i32,
    ) -> Result<AppendedFrame, AppendError> {
        let placed = PlacedFrame::new(batch, header, base_offset, leader_epoch);
        self.put(std::slice::from_ref(&placed))?;
        Ok(self.note_put(&placed)?)
    }

    /// Writes frames at the end of the active segment.
    fn put(&mut self, frames: &[PlacedFrame<'_>]) -> Result<(), LogError> {
        if frames.iter().any(|placed| adds_slices(&placed.header, placed.frame)) {
            self.create_manifest()?;
        }
        let active = self.active();
        let file = active.file(&*self.disk, &self.dir)?;
        let parts = frames.iter().flat_map(|placed| [&placed.prefix[..], &placed.frame[PATCHED_LEN..]]);
        let parts: Vec<IoSlice<'_>> = parts.map(IoSlice::new).collect();
        let written = file.append_at(&parts, active.size.into());
        // Build the path only on failure.
        written.map_err(|cause| LogError::Io { path: active.path(&self.dir), cause })?;
        if !self.dirty.last().is_some_and(|last| Arc::ptr_eq(last, &file)) {
            self.dirty.push(file);
        }
        Ok(())
    }

    /// Updates the log's state for a frame that was written to the active segment.
    fn note_put(&mut self, placed: &PlacedFrame<'_>) -> Result<AppendedFrame, LogError> {
        let PlacedFrame { header, prefix, frame, crc } = *placed;
        let (index, interval) = (self.next_index, self.config.index_interval_bytes);
        let active = self.active_mut();
        let (position, opens_segment) = (active.size, !active.has_batches());
        if active.note_frame(&header, index, crc, interval) {
            let (disk, path) = (self.disk.clone(), self.active().index_path(&self.dir));
            // The frame is already written, so index rows that cannot be flushed now stay in memory.
            let index_file = unless_lacking(self.active_mut().index.flush(&*disk, &path))?.flatten();
            self.dirty.extend(index_file);
        }
        self.note(&header, frame)?;
        self.appended_bytes += frame.len() as u64;
        Ok(AppendedFrame {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            index,
            leader_epoch: header.partition_leader_epoch,
            prefix,
            frame_crc: crc,
            position: position.into(),
            opens_segment,
        })
    }

    /// Updates the epochs, the producer state and the log end for a written frame.
    pub(super) fn note(&mut self, stored: &BatchHeader, frame: &[u8]) -> Result<(), LogError> {
        // A Raft leader's first frame is internal and starts an epoch. The initial frame of a log does not.
        let new_epoch = (!stored.is_internal() || stored.partition_leader_epoch > 0)
            && self.epochs.assign(stored.partition_leader_epoch, stored.base_offset, self.next_index);
        if new_epoch && unless_lacking(self.epochs.write(&*self.disk, &self.dir))?.is_none() {
            self.epochs.save_later();
        }
        if !stored.is_internal() {
            if let Some(ended) = self.producers.update(stored, EndTransactionMarker::of(stored, frame), true) {
                self.note_ended(&ended)?;
            }
            self.next_offset = stored.next_offset();
            if self.recent.len() == super::log::RECENT_MAX {
                self.recent.pop_front();
            }
            let end = (self.next_offset, self.active().size);
            self.recent.push_back(end);
        }
        self.next_index += 1;
        self.last_leader_epoch = self.last_leader_epoch.max(stored.partition_leader_epoch);
        self.size_bytes += frame.len() as u64;
        Ok(())
    }

    /// Whether a new segment may start here. If the active one has only internal frames, both would have the same name.
    pub(super) fn may_roll(&self) -> bool {
        self.active().has_batches() && self.active().base_offset < self.next_offset
    }

    fn roll_if_due(
        &mut self,
        header: &BatchHeader,
        base_offset: i64,
        frame: &[u8],
        now_ms: i64,
    ) -> Result<(), LogError> {
        let size = u64::from(self.active().size) + frame.len() as u64;
        if self.may_roll() && (self.is_due(header, base_offset, size, now_ms) || adds_slices(header, frame)) {
            self.roll()
        } else {
            Ok(())
        }
    }

    /// Whether to roll because of the segment's size, the age of its first record or the range of relative offsets
    /// (Kafka's `LogSegment.shouldRoll`).
    fn is_due(&self, header: &BatchHeader, base_offset: i64, size: u64, now_ms: i64) -> bool {
        let active = self.active();
        let full = size > u64::from(self.config.segment_bytes);
        let clock = if header.max_timestamp >= 0 { header.max_timestamp } else { now_ms };
        let old = active.first_timestamp >= 0 && clock.saturating_sub(active.first_timestamp) > self.config.segment_ms;
        let far = base_offset + i64::from(header.last_offset_delta.max(0)) - active.base_offset > i64::from(i32::MAX);
        full || old || far
    }
}

/// A frame with its assigned offset and epoch.
#[derive(Debug)]
struct PlacedFrame<'a> {
    /// The header as stored.
    header: BatchHeader,
    /// The first bytes as stored. The rest of the frame is unchanged.
    prefix: [u8; PATCHED_LEN],
    frame: &'a [u8],
    crc: u32,
}

impl<'a> PlacedFrame<'a> {
    fn new(frame: &'a [u8], header: &BatchHeader, base_offset: i64, leader_epoch: i32) -> Self {
        let prefix = patched_prefix(frame, base_offset, leader_epoch);
        let crc = frame_crc(&prefix, &frame[PATCHED_LEN..], header.crc);
        let header = BatchHeader { base_offset, partition_leader_epoch: leader_epoch, ..*header };
        Self { header, prefix, frame, crc }
    }
}

/// Turns a shortage of disk space or file descriptors into `Ok(None)`.
pub(super) fn unless_lacking<T>(result: Result<T, LogError>) -> Result<Option<T>, LogError> {
    match result {
        Err(LogError::Io { cause, .. }) if is_shortage(&cause) => Ok(None),
        result => result.map(Some),
    }
}

/// The checksum of a frame whose bytes from 21 on have the checksum `tail_crc`.
fn frame_crc(prefix: &[u8; PATCHED_LEN], rest: &[u8], tail_crc: u32) -> u32 {
    let crc = checksum::crc32c(prefix);
    if rest.len() < COMBINE_BYTES_MIN {
        return checksum::append(crc, rest);
    }
    let (head, tail) = rest.split_at(CRC_START - PATCHED_LEN);
    checksum::combine(checksum::append(crc, head), tail_crc, tail.len())
}
