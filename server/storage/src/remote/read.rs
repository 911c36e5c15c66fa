//! Reads from slices by offset and by time, with the rules of `log`. A task calls these inside `when_cached`.

use std::{ops::Range, sync::Arc};

use super::{SliceCache, SliceRef, Unavailable, entries::Usage, footer::CHUNK_BYTES};
use crate::log::{AbortedTransaction, FileSlice, LogError, TimestampOffset, first_at_or_after, records_timestamp};

/// The downloads that run ahead of a reader.
pub(crate) const CHUNKS_AHEAD: usize = 4;

impl From<LogError> for Unavailable {
    fn from(error: LogError) -> Self {
        Self::failed(error)
    }
}

impl SliceCache {
    /// Reads from one chunk of the first slice, like `Log::read`. The other slices are those that follow it. Returns the
    /// batches, and the aborted transactions that may overlap them. It downloads ahead the chunks that begin before `ahead_until`.
    pub fn read(
        self: &Arc<Self>,
        slices: &[SliceRef],
        (offsets, ahead_until): (Range<i64>, i64),
        max_bytes: usize,
        min_one: bool,
    ) -> Result<Option<(FileSlice, Vec<AbortedTransaction>)>, Unavailable> {
        let lost = || Unavailable::failed(format!("no slice has offset {}", offsets.start));
        let of = slices.first().filter(|first| first.slice.start <= offsets.start).ok_or_else(lost)?;
        let footer = self.footer(of, Usage::Wanted)?;
        let number = footer.chunk_at(offsets.start);
        let (chunk, chunk_end) = (self.chunk(of, &footer, number, Usage::Wanted)?, footer.chunks[number].end);
        let first = chunk.find(offsets.start)?.ok_or_else(lost)?;
        let size = first.header.size_in_bytes();
        if first.header.next_offset() > offsets.end || !min_one && max_bytes < size {
            return Ok(None);
        }
        let hidden = if offsets.end < chunk_end { chunk.find(offsets.end)? } else { None };
        let end = hidden
            .map_or(chunk.bytes, |frame| frame.position)
            .min(first.position.saturating_add(max_bytes.max(size) as u64));
        let usage = if end == chunk.bytes { Usage::Finished } else { Usage::Begun };
        self.chunks.entries.lock().set_usage(&(of.name.clone(), number), usage);
        if usage == Usage::Finished {
            self.read_ahead(slices, number + 1, ahead_until);
        }
        let aborted = footer.aborted_in(offsets.start..chunk.offset_behind(end).unwrap_or(chunk_end));
        Ok(Some((
            FileSlice { file: chunk.file.clone(), position: first.position, len: (end - first.position) as usize },
            aborted,
        )))
    }

    /// Begins the downloads from a chunk of the first slice on. Their errors reach the reader when it arrives there.
    fn read_ahead(self: &Arc<Self>, slices: &[SliceRef], mut first: usize, until: i64) {
        let mut left = CHUNKS_AHEAD;
        for of in slices.iter().take_while(|of| of.slice.start < until) {
            // The footer comes one slice earlier than its chunks.
            let (footer, first) = (self.footer(of, Usage::Expected), std::mem::take(&mut first));
            if left == 0 {
                return;
            }
            let Ok(footer) = footer else {
                left = left.saturating_sub(of.slice.bytes.div_ceil(CHUNK_BYTES) as usize);
                continue;
            };
            for number in
                (first..footer.chunks.len()).take(left).take_while(|number| footer.offsets_of(*number).start < until)
            {
                let _ = self.chunk(of, &footer, number, Usage::Expected);
                left -= 1;
            }
        }
    }

    /// Returns the aborted transactions that overlap offsets of one slice.
    pub fn aborted_in(
        self: &Arc<Self>,
        of: &SliceRef,
        offsets: Range<i64>,
    ) -> Result<Vec<AbortedTransaction>, Unavailable> {
        Ok(self.footer(of, Usage::Wanted)?.aborted_in(offsets))
    }

    /// Returns the first record of a slice from an offset on whose timestamp is at or after `target`.
    pub fn find_time(
        self: &Arc<Self>,
        of: &SliceRef,
        from: i64,
        target: i64,
    ) -> Result<Option<TimestampOffset>, Unavailable> {
        let footer = self.footer(of, Usage::Wanted)?;
        for number in
            (footer.chunk_at(from)..footer.chunks.len()).filter(|number| footer.chunks[*number].max_timestamp >= target)
        {
            let mut walk = self.chunk(of, &footer, number, Usage::Wanted)?.walk_from(from);
            self.chunks.entries.lock().set_usage(&(of.name.clone(), number), Usage::Begun);
            while let Some(frame) = walk.next_frame()? {
                let header = &frame.header;
                if records_timestamp(header) >= target
                    && header.next_offset() > from
                    && let Some(found) = first_at_or_after(header, &walk.read_frame(&frame)?, target, from)
                {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    /// Returns the largest timestamp of a slice's batches from an offset on.
    pub fn max_timestamp(self: &Arc<Self>, of: &SliceRef, from: i64) -> Result<i64, Unavailable> {
        if from <= of.slice.start {
            return Ok(of.slice.max_timestamp);
        }
        let footer = self.footer(of, Usage::Wanted)?;
        let number = footer.chunk_at(from);
        let mut walk = self.chunk(of, &footer, number, Usage::Wanted)?.walk_from(from);
        let mut largest = footer.chunks[number + 1..].iter().map(|chunk| chunk.max_timestamp).fold(-1, i64::max);
        while let Some(frame) = walk.next_frame()? {
            if frame.header.next_offset() > from {
                largest = largest.max(records_timestamp(&frame.header));
            }
        }
        Ok(largest)
    }
}
