//! Reads a range of one partition forwards or backwards. `merge` combines partitions.

use std::collections::VecDeque;

use tidemark_client::{ReadError, Record};

use super::{
    fetching::{Prefetch, Source},
    range::Range,
};

/// The number of offsets in the first window of a backward read.
const WINDOW_FIRST: i64 = 256;
const WINDOW_MAX: i64 = 1 << 20;
/// The window grows while it holds fewer bytes than this, and shrinks above eight times as many.
const WINDOW_BYTES: usize = 512 * 1024;

/// One partition's range as a stream of records.
pub(super) struct Cursor {
    source: Source,
    range: Range,
    direction: Direction,
    records: VecDeque<Record>,
}

enum Direction {
    /// Reading continues at `next`.
    Forward { next: i64, prefetch: Prefetch },
    /// All records at or above `below` have been read.
    Backward { below: i64, window: i64 },
}

impl Cursor {
    pub(super) fn forward(source: Source, range: Range) -> Self {
        Self {
            source,
            range,
            direction: Direction::Forward { next: range.start, prefetch: Prefetch::default() },
            records: VecDeque::new(),
        }
    }

    /// Reads from the end of the range to its start. `wanted` is the expected number of records and sizes the first
    /// window.
    pub(super) fn backward(source: Source, range: Range, wanted: Option<u64>) -> Self {
        let window = wanted.map_or(WINDOW_FIRST, |wanted| wanted.clamp(1, WINDOW_FIRST as u64) as i64);
        Self { source, range, direction: Direction::Backward { below: range.end, window }, records: VecDeque::new() }
    }

    pub(super) fn topic(&self) -> &str {
        &self.source.topic
    }

    pub(super) fn partition(&self) -> i32 {
        self.range.partition
    }

    /// Returns the timestamp of the next record, or `None` at the end.
    pub(super) async fn head(&mut self) -> Result<Option<i64>, ReadError> {
        while self.records.is_empty() && !self.is_read() {
            self.refill().await?;
        }
        Ok(self.records.front().map(|record| record.timestamp_ms))
    }

    /// Returns the next record. Call [`Self::head`] first.
    pub(super) fn take(&mut self) -> Option<Record> {
        self.records.pop_front()
    }

    fn is_read(&self) -> bool {
        match &self.direction {
            Direction::Forward { next, .. } => *next >= self.range.end,
            Direction::Backward { below, .. } => *below <= self.range.start.max(self.range.from),
        }
    }

    async fn refill(&mut self) -> Result<(), ReadError> {
        let Self { source, range, direction, records } = self;
        match direction {
            Direction::Forward { next, prefetch } => {
                let fetched = prefetch.take(source, *next).await?;
                *next = fetched.next_offset;
                if *next < range.end {
                    prefetch.start(source, *next).await;
                }
                let wanted = range.from..range.end;
                let kept = fetched.into_records()?.into_iter().filter(|record| wanted.contains(&record.offset));
                records.extend(kept);
            }
            Direction::Backward { below, window } => {
                let from = below.saturating_sub(*window).max(range.start).max(range.from);
                let (found, bytes) = read_window(source, from, *below).await?;
                records.extend(found.into_iter().rev());
                *below = from;
                *window = next_window(*window, bytes);
            }
        }
        Ok(())
    }
}

/// Returns the records in `from..end` and their approximate size in bytes.
async fn read_window(source: &Source, from: i64, end: i64) -> Result<(Vec<Record>, usize), ReadError> {
    let (mut found, mut next) = (Vec::new(), from);
    while next < end {
        let fetched = source.fetch(next).await?;
        next = fetched.next_offset;
        found.extend(fetched.into_records()?.into_iter().filter(|record| record.offset < end));
    }
    let size = |record: &Record| {
        record.key.as_ref().map_or(0, bytes::Bytes::len) + record.value.as_ref().map_or(0, bytes::Bytes::len) + 32
    };
    let bytes = found.iter().map(size).sum();
    Ok((found, bytes))
}

fn next_window(window: i64, bytes: usize) -> i64 {
    match bytes {
        0..WINDOW_BYTES => (window * 2).min(WINDOW_MAX),
        _ if bytes > 8 * WINDOW_BYTES => (window / 4).max(1),
        _ => window,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_follow_the_size_of_records() {
        assert_eq!(next_window(256, 1_000), 512);
        assert_eq!(next_window(WINDOW_MAX, 0), WINDOW_MAX);
        assert_eq!(next_window(256, WINDOW_BYTES), 256);
        assert_eq!(next_window(2, 100 << 20), 1);
    }
}
