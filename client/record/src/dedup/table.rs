//! The stamps that one partition has seen recently, and the decision whether a record is new.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{
    Search, Sequence, Stamp,
    producer::{Entry, ProducerState},
    search::{self, for_each_stamp},
};
use crate::BatchHeader;

/// How long a stamp is remembered.
pub const WINDOW_MS: i64 = 24 * 60 * 60 * 1000;
/// How many idempotency keys a table remembers. It remembers as many producers, and as many numbered records.
pub const RECORDS_MAX: usize = 100_000;
/// How many offsets a span of evicted records covers at first.
const SPAN_OFFSETS_MIN: i64 = 64;
/// Above this number of spans, each covers twice as many offsets. It leaves room for one span of each producer.
const SPANS_MAX: usize = 2 * RECORDS_MAX;

/// Where a record is stored in its partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The record's offset.
    pub offset: i64,
    /// The timestamp that it was stored with.
    pub timestamp_ms: i64,
}

/// Whether a producer's numbers may have gaps in a partition. They do if its other records go to other partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gaps {
    /// Any higher number is accepted.
    Allow,
    /// Only the direct successor of the producer's last record in this partition is accepted.
    Reject,
}

/// The outcome for one stamped record. Only [`Verdict::Written`] adds a record to the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The record was new.
    Written(Position),
    /// The record was written before. Without a position, the record was too old to be compared.
    Duplicate(Option<Position>),
    /// A different record was written under the same identity.
    Mismatch,
    /// An earlier request with the same key or producer has not finished.
    InProgress,
    /// The producer has written with this higher epoch.
    StaleEpoch(i64),
    /// The record does not directly follow the producer's last one; see [`Gaps::Reject`].
    Gap,
    /// The producer has reached this higher number, and the log has no record with the given one.
    Skipped(i64),
    /// An earlier record of the same request stopped the producer.
    Aborted,
}

impl Verdict {
    /// Whether the following records of the same producer must not be written.
    pub fn stops_producer(self) -> bool {
        !matches!(self, Self::Written(_) | Self::Duplicate(_) | Self::Skipped(_))
    }
}

/// The recent stamps of one partition.
#[derive(Debug, Default)]
pub struct Table {
    /// Idempotency keys, with the time they were sent.
    keys: BTreeMap<u128, (Entry, i64)>,
    /// Id and offset of the records with a key, oldest first.
    key_order: VecDeque<(u128, i64)>,
    producers: BTreeMap<u128, ProducerState>,
    /// Id and offset of the numbered records, oldest first.
    numbered_order: VecDeque<(u128, i64)>,
    /// The ids between [`Self::begin`] and [`Self::finish`].
    in_progress: BTreeSet<u128>,
    /// An upper bound for the number of spans of all producers.
    spans: usize,
    /// How often the length of spans has been doubled.
    span_doublings: u32,
}

impl Table {
    /// Decides on the records of one request. `None` marks a new record: the caller writes it, and then calls
    /// [`Self::insert`] if it succeeded and [`Self::finish`] in any case.
    ///
    /// This takes an evicted number for a repeat without comparing it; [`Self::begin_after`] compares it.
    pub fn begin(&mut self, stamps: &[Stamp], gaps: Gaps, now_ms: i64) -> Vec<Option<Verdict>> {
        self.decide(stamps, None, gaps, now_ms)
    }

    /// Like [`Self::begin`], with the results of a completed [`Self::search`] for the same stamps.
    pub fn begin_after(&mut self, search: &Search, stamps: &[Stamp], gaps: Gaps, now_ms: i64) -> Vec<Option<Verdict>> {
        self.decide(stamps, Some(search), gaps, now_ms)
    }

    /// Starts the search for those of the stamps whose numbers have been evicted. There usually are none.
    pub fn search(&self, stamps: &[Stamp], now_ms: i64) -> Search {
        let wanted = stamps.iter().filter_map(search::key).filter_map(|key @ (id, epoch, number)| {
            let known = self.producer(id, now_ms).filter(|known| known.last.epoch == epoch)?;
            Some((key, (known.offsets_of_evicted(number)?, None)))
        });
        let mut search = Search::default();
        search.wanted.extend(wanted);
        search
    }

    /// Compares a stamp with the stored record of the same identity, after a completed [`Self::search`]. The verdict
    /// is a duplicate, a mismatch or a write in progress, and `None` if the partition has no such record.
    pub fn compare(&self, search: &Search, stamp: &Stamp, now_ms: i64) -> Option<Verdict> {
        let verdict = match stamp.sequence {
            Some(sequence) => self.check_sequence(stamp, sequence, Some(search), Gaps::Allow, now_ms),
            None => self.check_key(stamp, now_ms),
        };
        match verdict {
            None => self.in_progress.contains(&stamp.id).then_some(Verdict::InProgress),
            Some(Verdict::Skipped(_) | Verdict::StaleEpoch(_)) => None,
            verdict => verdict,
        }
    }

    /// Notes that a producer has used the numbers before `next` without writing records for the last of them.
    pub fn skip(&mut self, id: u128, epoch: i64, next: i64) {
        if let Some(known) = self.producers.get_mut(&id).filter(|known| known.last.epoch == epoch) {
            known.last.resume_at = known.last.resume_at.max(next);
        }
    }

    fn decide(&mut self, stamps: &[Stamp], search: Option<&Search>, gaps: Gaps, now_ms: i64) -> Vec<Option<Verdict>> {
        let mut accepted = BTreeMap::<u128, Option<Sequence>>::new();
        let mut stopped = false;
        let mut verdicts = Vec::with_capacity(stamps.len());
        for stamp in stamps {
            let verdict = match (stamp.sequence, accepted.get(&stamp.id)) {
                (Some(_), _) if stopped => Some(Verdict::Aborted),
                (Some(next), Some(Some(last))) if next.epoch == last.epoch && next.number > last.number => {
                    check_gap(Some(*last), next, gaps)
                }
                (_, Some(_)) => Some(Verdict::InProgress),
                _ if self.in_progress.contains(&stamp.id) => Some(Verdict::InProgress),
                (Some(sequence), None) => self.check_sequence(stamp, sequence, search, gaps, now_ms),
                (None, None) => self.check_key(stamp, now_ms),
            };
            match verdict {
                Some(verdict) => stopped |= stamp.sequence.is_some() && verdict.stops_producer(),
                None => _ = accepted.insert(stamp.id, stamp.sequence),
            }
            verdicts.push(verdict);
        }
        self.in_progress.extend(accepted.into_keys());
        verdicts
    }

    fn check_key(&self, stamp: &Stamp, now_ms: i64) -> Option<Verdict> {
        let known = self.keys.get(&stamp.id).filter(|(_, sent_ms)| is_recent(*sent_ms, now_ms));
        known.map(|(entry, _)| entry.compare(stamp))
    }

    fn check_sequence(
        &self,
        stamp: &Stamp,
        next: Sequence,
        search: Option<&Search>,
        gaps: Gaps,
        now_ms: i64,
    ) -> Option<Verdict> {
        match self.producer(stamp.id, now_ms) {
            Some(known) if next.epoch < known.last.epoch => Some(Verdict::StaleEpoch(known.last.epoch)),
            Some(known) if next.epoch == known.last.epoch && next.number <= known.last.number => {
                Some(known.look_up(next.number, stamp, search))
            }
            known => check_gap(known.map(|known| known.last), next, gaps),
        }
    }

    /// Ends the write of a record that [`Self::begin`] accepted.
    pub fn finish(&mut self, stamp: &Stamp) {
        self.in_progress.remove(&stamp.id);
    }

    /// Remembers a committed record.
    pub fn insert(&mut self, stamp: &Stamp, position: Position) {
        let entry = Entry { fingerprint: stamp.fingerprint, position };
        if let Some(sequence) = stamp.sequence {
            return self.insert_numbered(stamp, sequence, entry);
        }
        self.keys.insert(stamp.id, (entry, stamp.sent_ms));
        self.key_order.push_back((stamp.id, position.offset));
        if self.key_order.len() > RECORDS_MAX
            && let Some((id, offset)) = self.key_order.pop_front()
            && self.keys.get(&id).is_some_and(|(entry, _)| entry.position.offset == offset)
        {
            self.keys.remove(&id);
        }
    }

    fn insert_numbered(&mut self, stamp: &Stamp, last: Sequence, entry: Entry) {
        let sent_ms = stamp.sent_ms;
        let fresh = || ProducerState::new(last, sent_ms, entry);
        let state = self.producers.entry(stamp.id).or_insert_with(fresh);
        // A number that does not increase was accepted because the producer had expired.
        if state.last.epoch != last.epoch || state.last.number >= last.number {
            *state = fresh();
        }
        (state.last, state.sent_ms) = (last, sent_ms);
        state.recent.push_back((last.number, entry));
        self.numbered_order.push_back((stamp.id, entry.position.offset));
        if self.numbered_order.len() > RECORDS_MAX
            && let Some((id, offset)) = self.numbered_order.pop_front()
            && let Some(state) = self.producers.get_mut(&id)
        {
            let before = state.evicted.len();
            state.evict(offset, SPAN_OFFSETS_MIN << self.span_doublings);
            self.spans += state.evicted.len() - before;
        }
        if self.spans > SPANS_MAX {
            self.merge_spans();
        }
        // Producers are evicted a tenth at a time, because finding the oldest ones takes a pass over all of them.
        if self.producers.len() > RECORDS_MAX + RECORDS_MAX / 10 {
            let mut by_age: Vec<_> = self.producers.iter().map(|(id, state)| (state.sent_ms, *id)).collect();
            for (_, id) in by_age.select_nth_unstable(RECORDS_MAX / 10).0 {
                self.producers.remove(id);
            }
        }
    }

    /// Frees a quarter of the spans at least, so that the passes over all producers stay rare.
    fn merge_spans(&mut self) {
        loop {
            self.spans = self.producers.values().map(|state| state.evicted.len()).sum();
            if self.spans <= SPANS_MAX / 4 * 3 || self.span_doublings >= SPAN_OFFSETS_MIN.leading_zeros() - 1 {
                return;
            }
            self.span_doublings += 1;
            self.producers.values_mut().for_each(|state| state.merge_spans(SPAN_OFFSETS_MIN << self.span_doublings));
        }
    }

    /// Remembers the recent stamps of a committed batch. Records that cannot be decoded have no stamps.
    pub fn insert_batch(&mut self, header: &BatchHeader, batch: &[u8], now_ms: i64) {
        self.insert_batch_with(header, batch, now_ms, |sent_ms| sent_ms);
    }

    /// Like [`Self::insert_batch`]. `correct` turns the time in a stamp into the time from which its age counts.
    pub fn insert_batch_with(&mut self, header: &BatchHeader, batch: &[u8], now_ms: i64, correct: impl Fn(i64) -> i64) {
        for_each_stamp(header, batch, |stamp, position| {
            let sent_ms = correct(stamp.sent_ms).min(now_ms);
            if is_recent(sent_ms, now_ms) {
                self.insert(&Stamp { sent_ms, ..stamp }, position);
            }
        });
    }

    /// The last record of a producer in this partition.
    pub fn last_sequence(&self, id: u128, now_ms: i64) -> Option<Sequence> {
        self.producer(id, now_ms).map(|state| state.last)
    }

    /// The number of entries, as a measure of the table's memory. Four spans take as much as an entry.
    pub fn entries(&self) -> usize {
        self.key_order.len() + self.numbered_order.len() + self.producers.len() + self.spans / 4
    }

    fn producer(&self, id: u128, now_ms: i64) -> Option<&ProducerState> {
        self.producers.get(&id).filter(|state| is_recent(state.sent_ms, now_ms))
    }
}

fn check_gap(last: Option<Sequence>, next: Sequence, gaps: Gaps) -> Option<Verdict> {
    let follows = last.is_some_and(|last| last.epoch == next.epoch && last.number == next.number - 1);
    (gaps == Gaps::Reject && !follows).then_some(Verdict::Gap)
}

fn is_recent(sent_ms: i64, now_ms: i64) -> bool {
    now_ms.saturating_sub(sent_ms) <= WINDOW_MS
}
