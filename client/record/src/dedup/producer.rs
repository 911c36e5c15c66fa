//! What a table knows about the numbered records of one producer's epoch.

use std::{collections::VecDeque, ops::Range};

use super::{Position, Search, Sequence, Stamp, Verdict};

/// A stored record.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    pub(super) fingerprint: u32,
    pub(super) position: Position,
}

impl Entry {
    pub(super) fn compare(&self, stamp: &Stamp) -> Verdict {
        if self.fingerprint == stamp.fingerprint { Verdict::Duplicate(Some(self.position)) } else { Verdict::Mismatch }
    }
}

/// The part of the log that has the evicted records from `number` up to the next span. It may have other records, too.
#[derive(Debug)]
pub(super) struct Span {
    number: i64,
    offsets: Range<i64>,
}

#[derive(Debug)]
pub(super) struct ProducerState {
    pub(super) last: Sequence,
    pub(super) sent_ms: i64,
    /// The first record of the epoch is never evicted, so that most other files are noticed without a search.
    first: (i64, Entry),
    /// Records by ascending number. Those up to `evicted_up_to` have been removed.
    pub(super) recent: VecDeque<(i64, Entry)>,
    evicted_up_to: i64,
    pub(super) evicted: Vec<Span>,
}

impl ProducerState {
    pub(super) fn new(last: Sequence, sent_ms: i64, first: Entry) -> Self {
        let (recent, evicted) = Default::default();
        Self { last, sent_ms, first: (last.number, first), recent, evicted_up_to: -1, evicted }
    }

    /// Decides on a number that the producer has reached.
    pub(super) fn look_up(&self, number: i64, stamp: &Stamp, search: Option<&Search>) -> Verdict {
        let entry = match self.recent.binary_search_by_key(&number, |(number, _)| *number) {
            Ok(index) => Some(self.recent[index].1),
            Err(_) if number == self.first.0 => Some(self.first.1),
            Err(_) if self.offsets_of_evicted(number).is_none() => None,
            Err(_) => match search.map(|search| search.result(stamp)) {
                None => return Verdict::Duplicate(None),
                // The record was evicted during the search.
                Some(None) => return Verdict::InProgress,
                Some(Some(found)) => found,
            },
        };
        entry.map_or(Verdict::Skipped(self.last.number), |entry| entry.compare(stamp))
    }

    /// Returns where the log has the record with this number, if only the log can tell whether there is one.
    pub(super) fn offsets_of_evicted(&self, number: i64) -> Option<Range<i64>> {
        let index = self.evicted.partition_point(|span| span.number <= number).checked_sub(1)?;
        (number > self.first.0 && number <= self.evicted_up_to).then(|| self.evicted[index].offsets.clone())
    }

    /// Evicts the oldest record if it has this offset. A span covers up to `span_offsets` offsets.
    pub(super) fn evict(&mut self, offset: i64, span_offsets: i64) {
        if let Some((number, _)) = self.recent.pop_front_if(|(_, entry)| entry.position.offset == offset) {
            self.evicted_up_to = number;
            match self.evicted.last_mut() {
                Some(span) if offset - span.offsets.start < span_offsets => span.offsets.end = offset + 1,
                _ => self.evicted.push(Span { number, offsets: offset..offset + 1 }),
            }
        }
        if self.recent.len() < self.recent.capacity() / 4 {
            self.recent.shrink_to_fit();
        }
    }

    /// Merges neighbouring spans that together cover up to `span_offsets` offsets.
    pub(super) fn merge_spans(&mut self, span_offsets: i64) {
        self.evicted.dedup_by(|later, earlier| {
            let fits = later.offsets.end - earlier.offsets.start <= span_offsets;
            if fits {
                earlier.offsets.end = later.offsets.end;
            }
            fits
        });
        self.evicted.shrink_to_fit();
    }
}
