//! The state of a queue's partition together with its dead records, whose list follows the state from level 3 on.

use std::ops::Range;

use tidemark_record::varint;

use crate::{
    dead_ranges,
    stored_queue::{CAUSES, NUMBER_MAX, StoredQueue, UnwrittenLetters, range, read},
};

/// Each method does what that of [`StoredQueue`] does, and keeps the list in step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WholeQueue {
    pub state: StoredQueue,
    /// The dead records that have no letter, as ascending ranges that do not overlap. They count as finished.
    pub dead: Vec<UnwrittenLetters>,
    /// The number of rejected and exhausted records that have left this list without anybody's doing.
    pub forgotten_dead: i64,
}

impl From<StoredQueue> for WholeQueue {
    fn from(state: StoredQueue) -> Self {
        Self { state, ..Self::default() }
    }
}

impl WholeQueue {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = self.state.encode();
        let mut write = |numbers: &[i64]| numbers.iter().for_each(|number| varint::write_i64(&mut out, *number));
        if !self.dead.is_empty() || self.forgotten_dead > 0 {
            write(&[self.forgotten_dead, self.dead.len() as i64]);
            let mut end = 0;
            for UnwrittenLetters { offsets, attempts, cause } in &self.dead {
                let death = i64::from(*attempts) * CAUSES + i64::from(*cause);
                write(&[offsets.start - end, offsets.end - offsets.start, death]);
                end = offsets.end;
            }
        }
        out
    }

    /// Returns `None` if the bytes are damaged.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let rest = &mut bytes;
        let mut whole = Self::from(StoredQueue::read(rest)?);
        if !rest.is_empty() {
            let ([forgotten, dead], mut end) = (read(rest)?, 0);
            whole.forgotten_dead = forgotten;
            for _ in 0..dead {
                let [gap, len, death] = read(rest)?;
                let offsets = range(end + gap, len, NUMBER_MAX)?;
                end = offsets.end;
                let attempts = (death / CAUSES).try_into().ok()?;
                whole.dead.push(UnwrittenLetters { offsets, attempts, cause: (death % CAUSES) as u8 });
            }
        }
        rest.is_empty().then_some(whole)
    }

    /// Whether a record is on the list.
    pub fn is_dead(&self, offset: i64) -> bool {
        dead_ranges::within(&self.dead, offset..offset.saturating_add(1)).next().is_some()
    }

    pub fn advance(&mut self, other: &Self) {
        for own in self.state.all_unfinished() {
            dead_ranges::within(&other.dead, own.offsets).for_each(|one| dead_ranges::insert(&mut self.dead, one));
        }
        self.state.advance(&other.state);
    }

    /// A dead record counts as redriven, and then as accepted.
    pub fn accept(&mut self, offsets: &[i64]) {
        for &offset in offsets {
            if !dead_ranges::remove(&mut self.dead, offset..offset + 1).is_empty() {
                self.state.counts.redriven += 1;
                self.state.counts.accepted += i64::from(self.state.is_finished(offset));
            }
        }
        self.state.accept(offsets);
    }

    pub fn limit(&mut self, end: i64) {
        dead_ranges::remove(&mut self.dead, end..i64::MAX);
        self.state.limit(end);
    }

    pub fn translate(&mut self, places: impl Fn(&Range<i64>) -> Vec<Range<i64>>) {
        self.state.translate(&places);
        for dead in std::mem::take(&mut self.dead) {
            for offsets in places(&dead.offsets) {
                dead_ranges::insert(&mut self.dead, UnwrittenLetters { offsets, ..dead });
            }
        }
    }
}

#[test]
fn a_reader_of_the_state_alone_passes_the_list() {
    let dead = vec![UnwrittenLetters { offsets: 3..5, attempts: 10, cause: 1 }];
    let whole = WholeQueue { state: StoredQueue::finished_before(9, [7]), dead, forgotten_dead: 2 };
    assert_eq!(WholeQueue::decode(&whole.encode()).as_ref(), Some(&whole));
    assert_eq!(StoredQueue::decode(&whole.encode()), Some(whole.state));
}
