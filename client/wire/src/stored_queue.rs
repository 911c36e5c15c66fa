//! The state of one partition in a queue, as coordinators, backups and mirrors store it. It consists of varints, because
//! each write repeats all ranges.

use std::ops::Range;

use tidemark_record::varint;

use crate::{queue::QueueCounts, whole_queue::WholeQueue};

/// No stored offset or count is larger, so their sums cannot overflow.
pub const NUMBER_MAX: i64 = 1 << 61;
/// The number of causes that a dead letter can have.
pub(crate) const CAUSES: i64 = 3;

/// Which records are finished. All offsets below `next_offset` are, except those in `unfinished`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredQueue {
    /// The random number by which dead letters name their queue.
    pub queue_id: i64,
    /// The first offset that was never delivered.
    pub next_offset: i64,
    /// The leader epoch of the last batch that was delivered.
    pub batch_epoch: Option<i32>,
    /// The number of the next dead letter.
    pub letter_number: i64,
    /// The letters below this number have been redriven.
    pub redrive_number: i64,
    /// The time from which the delays count, in milliseconds since 1970.
    pub written_ms: i64,
    /// How the finished records have ended.
    pub counts: QueueCounts,
    /// A letter below the first number has lost its original if its offset is the second number or more.
    pub lost_originals: [i64; 2],
    /// Ascending ranges that do not overlap.
    pub unfinished: Vec<Unfinished>,
    /// The dead letters that are not written yet.
    pub letters: Vec<UnwrittenLetters>,
}

/// Consecutive records that wait for their next attempt.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unfinished {
    /// Their offsets.
    pub offsets: Range<i64>,
    /// The attempts that have failed.
    pub failures: i16,
    /// Whether they were dead before.
    pub is_redriven: bool,
    /// How long they must wait.
    pub delay_ms: i64,
}

/// Consecutive dead records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnwrittenLetters {
    /// Their offsets.
    pub offsets: Range<i64>,
    /// How often they were delivered.
    pub attempts: i16,
    /// 0 if they were rejected, 1 if they have used up their attempts, and 2 if they have expired.
    pub cause: u8,
}

impl StoredQueue {
    /// Returns the state in which everything before an offset is finished, except the given ascending offsets.
    pub fn finished_before(next_offset: i64, except: impl IntoIterator<Item = i64>) -> Self {
        let mut unfinished = Vec::<Unfinished>::new();
        for offset in except.into_iter().filter(|offset| *offset < next_offset) {
            match unfinished.last_mut().filter(|last| last.offsets.end == offset) {
                Some(last) => last.offsets.end += 1,
                None => unfinished.push(Unfinished { offsets: offset..offset + 1, ..Unfinished::default() }),
            }
        }
        Self { next_offset, unfinished, ..Self::default() }
    }

    /// Returns the first unfinished offset.
    pub fn start_offset(&self) -> i64 {
        self.unfinished.first().map_or(self.next_offset, |first| first.offsets.start)
    }

    /// Returns the stored form.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(64 + 6 * self.unfinished.len());
        let mut write = |numbers: &[i64]| numbers.iter().for_each(|number| varint::write_i64(&mut out, *number));
        let batch_epoch = self.batch_epoch.map_or(0, |epoch| i64::from(epoch) + 1);
        write(&[
            self.queue_id,
            self.next_offset,
            batch_epoch,
            self.letter_number,
            self.redrive_number,
            self.written_ms,
        ]);
        write(&self.counts.values());
        write(&self.lost_originals);
        write(&[self.unfinished.len() as i64, self.letters.len() as i64]);
        let mut end = 0;
        for Unfinished { offsets, failures, is_redriven, delay_ms } in &self.unfinished {
            let failures = i64::from(*failures) << 1 | i64::from(*is_redriven);
            write(&[offsets.start - end, offsets.end - offsets.start, failures, *delay_ms]);
            end = offsets.end;
        }
        for UnwrittenLetters { offsets, attempts, cause } in &self.letters {
            write(&[offsets.start, offsets.end - offsets.start, (*attempts).into(), (*cause).into()]);
        }
        out
    }

    /// Returns `None` if the bytes are damaged. The list of dead records, which level 3 adds, is left out.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        WholeQueue::decode(bytes).map(|whole| whole.state)
    }

    pub(crate) fn read(rest: &mut &[u8]) -> Option<Self> {
        let [queue_id, next_offset, batch_epoch, letter_number, redrive_number, written_ms] = read(rest)?;
        let mut state = Self { queue_id, next_offset, letter_number, redrive_number, written_ms, ..Self::default() };
        state.batch_epoch = Some(i32::try_from(batch_epoch - 1).ok()?).filter(|epoch| *epoch >= 0);
        (state.counts, state.lost_originals) = (QueueCounts::of_values(read(rest)?), read(rest)?);
        let ([unfinished, letters], mut end) = (read(rest)?, 0);
        for _ in 0..unfinished {
            let [gap, len, failures, delay_ms] = read(rest)?;
            let (offsets, is_redriven) = (range(end + gap, len, next_offset)?, failures & 1 == 1);
            end = offsets.end;
            let failures = i16::try_from(failures >> 1).ok().filter(|failures| *failures < i16::MAX)?;
            state.unfinished.push(Unfinished { offsets, failures, is_redriven, delay_ms });
        }
        for _ in 0..letters {
            let [start, len, attempts, cause] = read(rest)?;
            let (offsets, cause) =
                (range(start, len, start + i64::from(i32::MAX))?, (cause < CAUSES).then_some(cause as u8)?);
            state.letters.push(UnwrittenLetters { offsets, attempts: attempts.try_into().ok()?, cause });
        }
        Some(state)
    }

    /// Returns all unfinished ranges. The last is that of the records which were never delivered.
    pub(crate) fn all_unfinished(&self) -> impl Iterator<Item = Unfinished> {
        self.unfinished
            .iter()
            .cloned()
            .chain([Unfinished { offsets: self.next_offset..i64::MAX, ..Unfinished::default() }])
    }

    /// Reverses [`Self::all_unfinished`].
    fn set_unfinished(&mut self, mut all: Vec<Unfinished>) {
        all.sort_by_key(|one| one.offsets.start);
        self.next_offset = all.pop().map_or(self.next_offset, |last| last.offsets.start);
        let is_untouched = |one: &Unfinished| (one.failures, one.is_redriven, one.delay_ms) == (0, false, 0);
        while let Some(last) = all.pop_if(|last| last.offsets.end == self.next_offset && is_untouched(last)) {
            self.next_offset = last.offsets.start;
        }
        (self.unfinished, self.batch_epoch) = (all, None);
    }

    /// Also finishes whatever another state of the same log has finished.
    pub fn advance(&mut self, other: &Self) {
        let (theirs, mut common): (Vec<_>, _) = (other.all_unfinished().collect(), Vec::new());
        let written_ms = self.written_ms.max(other.written_ms);
        for own in self.all_unfinished() {
            let first = theirs.partition_point(|one| one.offsets.end <= own.offsets.start);
            common.extend(theirs[first..].iter().take_while(|one| one.offsets.start < own.offsets.end).map(|one| {
                Unfinished {
                    offsets: own.offsets.start.max(one.offsets.start)..own.offsets.end.min(one.offsets.end),
                    failures: own.failures.max(one.failures),
                    is_redriven: own.is_redriven || one.is_redriven,
                    delay_ms: (self.written_ms + own.delay_ms).max(other.written_ms + one.delay_ms) - written_ms,
                }
            }));
        }
        self.written_ms = written_ms;
        let (own, theirs) = (self.counts.values(), other.counts.values());
        self.counts = QueueCounts::of_values(std::array::from_fn(|place| own[place].max(theirs[place])));
        self.set_unfinished(common);
    }

    /// Whether a record is finished.
    pub fn is_finished(&self, offset: i64) -> bool {
        let next = self.unfinished.get(self.unfinished.partition_point(|one| one.offsets.end <= offset));
        offset < next.map_or(self.next_offset, |next| next.offsets.start)
    }

    /// Counts ascending offsets as accepted, unless they are finished.
    pub fn accept(&mut self, offsets: &[i64]) {
        let mut other = Self::default();
        for &offset in offsets {
            self.counts.accepted += i64::from(!self.is_finished(offset));
            let offsets = std::mem::replace(&mut other.next_offset, offset + 1)..offset;
            other.unfinished.extend((!offsets.is_empty()).then(|| Unfinished { offsets, ..Unfinished::default() }));
        }
        self.advance(&other);
    }

    /// Moves the state to another log. `places` returns where that has the records of a range, and its other records count
    /// as finished.
    pub fn translate(&mut self, places: impl Fn(&Range<i64>) -> Vec<Range<i64>>) {
        let moved =
            |one: Unfinished| places(&one.offsets).into_iter().map(move |offsets| Unfinished { offsets, ..one });
        self.set_unfinished(self.all_unfinished().flat_map(moved).collect());
        for letters in std::mem::take(&mut self.letters) {
            self.letters
                .extend(places(&letters.offsets).into_iter().map(|offsets| UnwrittenLetters { offsets, ..letters }));
        }
    }

    /// Makes ranges unfinished. All their offsets must have counted as finished.
    pub fn reopen(&mut self, ranges: Vec<Range<i64>>) {
        let reopened = ranges.into_iter().map(|offsets| Unfinished { offsets, ..Unfinished::default() });
        self.set_unfinished(self.all_unfinished().chain(reopened).collect());
    }

    /// Forgets the offsets from `end` on, because other records will get them.
    pub fn limit(&mut self, end: i64) {
        if end < self.next_offset {
            let unwritten: i64 = self.letters.iter().map(|one| one.offsets.end - one.offsets.start).sum();
            let earlier = if self.lost_originals[0] > self.redrive_number { self.lost_originals[1] } else { end };
            (self.next_offset, self.lost_originals) = (end, [self.letter_number + unwritten, end.min(earlier)]);
            self.unfinished.retain(|one| one.offsets.start < end);
            self.unfinished.iter_mut().for_each(|one| one.offsets.end = one.offsets.end.min(end));
        }
    }
}

pub(crate) fn range(start: i64, len: i64, end_max: i64) -> Option<Range<i64>> {
    (len > 0 && start + len <= end_max).then_some(start..start + len)
}

pub(crate) fn read<const N: usize>(bytes: &mut &[u8]) -> Option<[i64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = varint::read_i64(bytes).filter(|number| (0..=NUMBER_MAX).contains(number))?;
    }
    Some(numbers)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::continuation::{OffsetMap, Span};

    fn any_state() -> impl Strategy<Value = StoredQueue> {
        (0..40_i64, prop::collection::btree_set(0..40_i64, 0..20))
            .prop_map(|(next, open)| StoredQueue::finished_before(next, open))
    }

    fn is_finished(state: &StoredQueue, offset: i64) -> bool {
        state.all_unfinished().all(|one| !one.offsets.contains(&offset))
    }

    proptest! {
        #[test]
        fn an_advanced_state_has_finished_what_either_had(own in any_state(), other in any_state()) {
            let mut both = own.clone();
            both.advance(&other);
            let both = StoredQueue::decode(&both.encode()).unwrap();
            for offset in 0..45 {
                prop_assert_eq!(is_finished(&both, offset), is_finished(&own, offset) || is_finished(&other, offset));
            }
        }

        #[test]
        fn each_record_keeps_its_state_in_the_copy_and_back(state in any_state()) {
            let span = |source_offset, copy_offset, is_current| Span { source_offset, copy_offset, len: 10, is_current, ..Span::default() };
            let spans = vec![span(10, 0, true), span(10, 10, false), span(0, 20, true)];
            let (map, mut copied) = (OffsetMap { source_offset: 20, copy_offset: 33, spans, ..OffsetMap::default() }, state.clone());
            copied.translate(|offsets| map.range_to_copy(offsets));
            let mut back = StoredQueue::decode(&copied.encode()).unwrap();
            back.translate(|offsets| map.range_to_source(offsets));
            for offset in 0..45 {
                prop_assert_eq!(is_finished(&copied, map.to_copy(offset)), is_finished(&state, offset));
                prop_assert_eq!(is_finished(&back, offset), is_finished(&state, offset));
            }
        }
    }
}
