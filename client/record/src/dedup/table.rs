//! The stamps that one partition has seen recently, and the decision whether a record is new.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Sequence, Stamp};
use crate::{BatchHeader, Records, TimestampType, builder, inflate::INFLATED_BYTES_MAX};

/// How long a stamp is remembered.
pub const WINDOW_MS: i64 = 24 * 60 * 60 * 1000;
/// How many idempotency keys a table remembers. It remembers as many producers, and as many numbered records.
pub const RECORDS_MAX: usize = 100_000;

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
    /// The record was written before. Only the position of a recent record is known.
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

#[derive(Debug, Clone, Copy)]
struct Entry {
    fingerprint: u32,
    position: Position,
}

impl Entry {
    fn compare(&self, stamp: &Stamp) -> Verdict {
        if self.fingerprint == stamp.fingerprint { Verdict::Duplicate(Some(self.position)) } else { Verdict::Mismatch }
    }
}

#[derive(Debug)]
struct ProducerState {
    last: Sequence,
    sent_ms: i64,
    /// The first record of the epoch is never evicted, so that another file under the same epoch is always noticed.
    first: (i64, Entry),
    /// Records by ascending number. Those up to `evicted_up_to` have been removed.
    recent: VecDeque<(i64, Entry)>,
    evicted_up_to: i64,
}

impl ProducerState {
    fn look_up(&self, number: i64, stamp: &Stamp) -> Verdict {
        match self.recent.binary_search_by_key(&number, |(number, _)| *number) {
            Ok(index) => self.recent[index].1.compare(stamp),
            Err(_) if number == self.first.0 => self.first.1.compare(stamp),
            Err(_) if (self.first.0..=self.evicted_up_to).contains(&number) => Verdict::Duplicate(None),
            Err(_) => Verdict::Skipped(self.last.number),
        }
    }

    fn evict(&mut self, offset: i64) {
        if let Some((number, _)) = self.recent.pop_front_if(|(_, entry)| entry.position.offset == offset) {
            self.evicted_up_to = number;
        }
        if self.recent.len() < self.recent.capacity() / 4 {
            self.recent.shrink_to_fit();
        }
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
}

impl Table {
    /// Decides on the records of one request. `None` marks a new record: the caller writes it, and then calls
    /// [`Self::insert`] if it succeeded and [`Self::finish`] in any case.
    pub fn begin(&mut self, stamps: &[Stamp], gaps: Gaps, now_ms: i64) -> Vec<Option<Verdict>> {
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
                (Some(sequence), None) => self.check_sequence(stamp, sequence, gaps, now_ms),
                (None, None) => {
                    let known = self.keys.get(&stamp.id).filter(|(_, sent_ms)| is_recent(*sent_ms, now_ms));
                    known.map(|(entry, _)| entry.compare(stamp))
                }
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

    fn check_sequence(&self, stamp: &Stamp, next: Sequence, gaps: Gaps, now_ms: i64) -> Option<Verdict> {
        match self.producer(stamp.id, now_ms) {
            Some(known) if next.epoch < known.last.epoch => Some(Verdict::StaleEpoch(known.last.epoch)),
            Some(known) if next.epoch == known.last.epoch && next.number <= known.last.number => {
                Some(known.look_up(next.number, stamp))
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
        let (first, sent_ms) = ((last.number, entry), stamp.sent_ms);
        let fresh = || ProducerState { last, sent_ms, first, recent: VecDeque::new(), evicted_up_to: -1 };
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
            state.evict(offset);
        }
        // Producers are evicted a tenth at a time, because finding the oldest ones takes a pass over all of them.
        if self.producers.len() > RECORDS_MAX + RECORDS_MAX / 10 {
            let mut by_age: Vec<_> = self.producers.iter().map(|(id, state)| (state.sent_ms, *id)).collect();
            for (_, id) in by_age.select_nth_unstable(RECORDS_MAX / 10).0 {
                self.producers.remove(id);
            }
        }
    }

    /// Remembers the recent stamps of a committed batch. Records that cannot be decoded have no stamps.
    pub fn insert_batch(&mut self, header: &BatchHeader, batch: &[u8], now_ms: i64) {
        let Ok(payload) = builder::inflated(header, batch, INFLATED_BYTES_MAX) else { return };
        for record in Records::new(&payload, header.records_count).flatten() {
            let Some(stamp) = Stamp::of(&record).filter(|stamp| is_recent(stamp.sent_ms, now_ms)) else { continue };
            let timestamp_ms = match header.attributes.timestamp_type() {
                TimestampType::LogAppend => header.max_timestamp,
                TimestampType::Create => header.base_timestamp.wrapping_add(record.timestamp_delta),
            };
            let offset = header.base_offset.saturating_add(record.offset_delta.into());
            self.insert(&Stamp { sent_ms: stamp.sent_ms.min(now_ms), ..stamp }, Position { offset, timestamp_ms });
        }
    }

    /// The last record of a producer in this partition.
    pub fn last_sequence(&self, id: u128, now_ms: i64) -> Option<Sequence> {
        self.producer(id, now_ms).map(|state| state.last)
    }

    /// The number of entries, as a measure of the table's memory.
    pub fn entries(&self) -> usize {
        self.key_order.len() + self.numbered_order.len() + self.producers.len()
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
