//! One partition of a topic reader: its range, its next records, and what it needs in order to have more.

use std::{collections::VecDeque, ops::Range};

use super::{
    Event,
    backward::Backward,
    scan::{Item, Scan, Step},
};
use crate::{Fetched, Isolation, MissCause, Missed, Position, ReadError};

/// The bounds of a partition's log at its last fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogBounds {
    /// The log start offset, or -1 if the broker does not report it.
    pub log_start_offset: i64,
    /// The offset after the last committed record.
    pub high_watermark: i64,
    /// The offset after the last record that is visible at the reader's isolation level.
    pub end: i64,
}

/// What a lane has or needs. A merge by time attends to the lowest state first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Failed,
    /// Its next record is unknown, and it has batches to decode.
    Decodable,
    /// Its next record is unknown, and it needs a fetch.
    Unfetched,
    /// The rank of its next event is known.
    Ranked(i64),
    /// It has reached the end of the log.
    Idle,
    /// It has reached the end of its range.
    Finished,
}

/// A next record that is not in memory.
#[derive(Debug, Clone, Copy)]
pub(super) struct Head {
    pub timestamp_ms: i64,
    pub bytes: usize,
}

#[derive(Debug)]
pub(super) struct Lane {
    pub partition: i32,
    /// The offsets to read. When it reads backwards, these are the offsets of the current scan.
    pub offsets: Range<i64>,
    pub scan: Scan,
    /// The next events, in the order in which they are returned.
    pub items: VecDeque<Item>,
    pub items_bytes: usize,
    pub head: Option<Head>,
    pub backward: Option<Box<Backward>>,
    pub bounds: Option<LogBounds>,
    /// An error that is returned after the records before it.
    pub error: Option<Box<ReadError>>,
    /// The lane has given up batches that it still needs, so it should decode as much of them as it may.
    pub was_evicted: bool,
    /// The start comes from a cursor, so it must be compared with the log even if the range is empty.
    pub must_check: bool,
    /// The batch reader must move to the position of the scan.
    pub must_seek: bool,
    /// The time by which the caller wants the lane to be merged.
    pub merge_time: Option<i64>,
}

impl Lane {
    pub fn new(partition: i32, position: Position, offsets: Range<i64>) -> Self {
        Self {
            partition,
            offsets,
            scan: Scan::new(position),
            items: VecDeque::new(),
            items_bytes: 0,
            head: None,
            backward: None,
            bounds: None,
            error: None,
            was_evicted: false,
            must_check: false,
            must_seek: true,
            merge_time: None,
        }
    }

    pub fn state(&self) -> State {
        let rank = |timestamp_ms: i64| {
            if self.backward.is_some() { !timestamp_ms } else { self.merge_time.unwrap_or(timestamp_ms) }
        };
        match (self.items.front().map(|item| &item.event), self.head) {
            (Some(Event::Record(_, record)), _) => State::Ranked(rank(record.timestamp_ms).max(i64::MIN + 1)),
            (Some(Event::Missed(_)), _) => State::Ranked(i64::MIN),
            _ if self.is_read() && !self.must_check => State::Finished,
            _ if self.error.is_some() && !self.scan.has_input() => State::Failed,
            (_, Some(head)) => State::Ranked(rank(head.timestamp_ms).max(i64::MIN + 1)),
            _ if self.scan.has_input() => State::Decodable,
            _ if self.can_fetch() => State::Unfetched,
            _ => State::Idle,
        }
    }

    /// Whether the log may have batches of the range that are not fetched.
    pub fn can_fetch(&self) -> bool {
        let is_below = |end| self.scan.fetched_until < end;
        let has_more = is_below(self.offsets.end) && self.bounds.is_none_or(|bounds| is_below(bounds.end));
        self.error.is_none() && (has_more || self.must_check)
    }

    /// Whether the scan has reached its end.
    pub fn is_read(&self) -> bool {
        self.scan.position.offset >= self.offsets.end
    }

    pub fn bytes(&self) -> usize {
        self.items_bytes + self.scan.bytes() + self.backward.as_ref().map_or(0, |backward| backward.found_bytes)
    }

    /// Returns where a forward reader continues without repeating an event. For a backward one, that is where a forward
    /// reader gets all that it has returned.
    pub fn position(&self) -> Position {
        match &self.backward {
            Some(backward) => backward.returned_from,
            None => self.items.front().map_or(self.scan.position, |item| item.position),
        }
    }

    /// Returns the number of offsets of the range that have not been returned.
    pub fn offsets_left(&self) -> u64 {
        let left = match &self.backward {
            Some(backward) => backward.floor..backward.returned_from.offset,
            None => self.position().offset.max(self.offsets.start)..self.offsets.end,
        };
        if left.is_empty() { 0 } else { left.end.abs_diff(left.start) }
    }

    pub fn add_batches(&mut self, fetched: Fetched, next: Position, isolation: Isolation) {
        let Fetched { log_start_offset, high_watermark, .. } = fetched;
        let end = fetched.end(isolation);
        self.bounds = Some(LogBounds { log_start_offset, high_watermark, end });
        self.must_check = false;
        if self.is_read() {
            return;
        }
        if !fetched.is_empty() {
            return self.scan.add_batches(fetched, next);
        }
        if !self.scan.has_input() {
            self.scan.position = next;
            self.head = self.head.filter(|_| next.offset < end);
        }
    }

    pub fn add_missed(&mut self, missed: Missed, next: Position) {
        self.must_check = false;
        if !self.is_read() {
            self.scan.add_missed(missed, next);
        } else if missed.cause == MissCause::Truncated {
            self.items.push_back(Item { event: Event::Missed(missed), position: self.scan.position, bytes: 0 });
            self.restart(next);
        }
    }

    /// Decodes the next window of records. The lane must have none.
    pub fn decode(&mut self, topic: &str, step: &mut Step<'_, '_>) {
        let is_expected = self.head.take().is_some();
        let decoded = if self.backward.is_some() {
            self.decode_backward(step)
        } else {
            step.takes_first = is_expected;
            let upcoming = self.scan.decode((self.partition, &self.offsets), step, &mut self.items);
            upcoming.map(|upcoming| {
                let head = upcoming.map(|next| Head { timestamp_ms: next.timestamp_ms, bytes: next.bytes() });
                self.head = head.filter(|_| self.items.is_empty());
            })
        };
        self.items_bytes = self.items.iter().map(|item| item.bytes).sum();
        if let Err((offset, cause)) = decoded {
            let damaged = ReadError::Damaged { topic: topic.to_owned(), partition: self.partition, offset, cause };
            self.error = Some(Box::new(damaged));
            self.restart(self.scan.position);
        } else if self.is_read() {
            self.restart(self.scan.position);
        }
    }

    pub fn take(&mut self) -> Option<Event> {
        let item = self.items.pop_front()?;
        self.items_bytes -= item.bytes;
        if self.items.is_empty() {
            self.items = VecDeque::new();
        }
        if let Some(backward) = &mut self.backward {
            backward.returned_from = item.position;
        }
        Some(item.event)
    }

    /// Gives up the fetched batches.
    pub fn evict_batches(&mut self) {
        if self.scan.has_input() {
            self.was_evicted = true;
            self.restart(self.scan.position);
        }
    }

    /// Gives up the decoded records too, and remembers the timestamp of the next one.
    pub fn evict_records(&mut self) {
        let Some(Item { event: Event::Record(_, record), position, bytes }) = self.items.front() else { return };
        let (offset, position) = (record.offset, *position);
        self.head = Some(Head { timestamp_ms: record.timestamp_ms, bytes: *bytes });
        (self.items, self.items_bytes, self.was_evicted, self.error) = (VecDeque::new(), 0, true, None);
        if self.backward.is_some() { self.scan_below(offset + 1, 1) } else { self.restart(position) }
    }

    pub fn restart(&mut self, position: Position) {
        self.scan.restart(position);
        self.must_seek = true;
    }
}
