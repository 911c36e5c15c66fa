//! The dead records of a queue that writes no dead letters. They stay in the log, and the state lists their offsets.
//!
//! A receiver of dead records locks them in this list, so no other worker can get them by its failure.

use std::{collections::BTreeMap, ops::Range};

use tidemark_wire::{
    dead_ranges,
    queue::RETURN,
    queue_admin::DeadKind,
    share::{ACCEPT, GAP, REJECT, RENEW},
    stored_queue::UnwrittenLetters as DeadRange,
};

use super::{
    Returns,
    states::{Cause, Letters, Moment, RecordStates},
};

/// Each write of the state repeats all ranges. Those of expired records have a lower limit, because many queues expect them.
const FAILED_RANGES_MAX: usize = 5000;
const EXPIRED_RANGES_MAX: usize = 500;
/// How long a dead record rests after its receiver has failed at it, and after that has rejected it.
const FAILURE_PAUSE_MS: u64 = 1000;
const REJECTION_PAUSE_MS: u64 = 60_000;

#[derive(Debug, Clone, Default)]
pub struct Dead {
    pub(super) ranges: Vec<DeadRange>,
    /// The failed records that have left the list without anybody's doing.
    pub forgotten: i64,
    /// The records that no receiver can get now.
    pub(super) taken: BTreeMap<i64, Taken>,
    pub returns: Returns,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Taken {
    /// The token that holds the lock, or `None` during a pause.
    pub token: Option<i64>,
    pub until_ms: u64,
}

fn kind_of(range: &DeadRange) -> DeadKind {
    DeadKind::of(range.cause == Cause::Expired as u8)
}

impl Dead {
    fn of_kind(&self, kind: DeadKind) -> impl Iterator<Item = &DeadRange> {
        self.ranges.iter().filter(move |one| kind_of(one) == kind)
    }

    pub fn count(&self, kind: DeadKind) -> i64 {
        dead_ranges::count(self.of_kind(kind))
    }

    /// Returns the offset of the first failed record.
    pub fn first_failed(&self) -> Option<i64> {
        self.of_kind(DeadKind::Failed).next().map(|first| first.offsets.start)
    }

    /// Lists the offsets in a range that a receiver can get now.
    pub fn available(&self, offsets: Range<i64>, kind: Option<DeadKind>) -> impl Iterator<Item = i64> {
        dead_ranges::within(&self.ranges, offsets)
            .filter(move |one| kind.is_none_or(|kind| kind_of(one) == kind))
            .flat_map(|one| one.offsets)
            .filter(|offset| !self.taken.contains_key(offset))
    }

    pub fn lock(&mut self, offset: i64, token: i64, until_ms: u64) {
        self.taken.insert(offset, Taken { token: Some(token), until_ms });
    }

    pub(super) fn is_held_by(&self, offset: i64, token: i64) -> bool {
        self.taken.get(&offset).is_some_and(|taken| taken.token == Some(token))
    }

    pub(super) fn locked(&self, offsets: Range<i64>) -> impl Iterator<Item = i64> {
        self.taken.range(offsets).filter(|(_, taken)| taken.token.is_some()).map(|(offset, _)| *offset)
    }

    pub(super) fn due_ms(&self) -> u64 {
        self.taken.values().map(|taken| taken.until_ms).min().unwrap_or(u64::MAX)
    }

    /// Ends locks and pauses.
    pub(super) fn free(&mut self, is_over: impl Fn(&Taken) -> bool) {
        if let Some(lowest) = self.taken.extract_if(.., |_, taken| is_over(taken)).map(|(offset, _)| offset).min() {
            self.returns.note(lowest);
        }
    }

    /// Removes records with their locks.
    pub(super) fn remove(&mut self, offsets: Range<i64>) -> Vec<DeadRange> {
        self.taken.extract_if(offsets.clone(), |_, _| true).for_each(drop);
        dead_ranges::remove(&mut self.ranges, offsets)
    }

    /// Removes the records that no receiver has.
    pub(super) fn remove_unlocked(&mut self, offsets: Range<i64>) -> Vec<DeadRange> {
        let (mut removed, mut start) = (Vec::new(), offsets.start);
        for locked in Vec::from_iter(self.locked(offsets.clone())) {
            removed.extend(self.remove(start..locked));
            start = locked + 1;
        }
        removed.extend(self.remove(start..offsets.end));
        removed
    }

    fn note_forgotten(&mut self, removed: &[DeadRange]) {
        self.forgotten += dead_ranges::count(removed.iter().filter(|one| kind_of(one) == DeadKind::Failed));
    }

    /// The oldest records of the same kind make room.
    pub(super) fn add(&mut self, Letters { offsets, attempts, cause }: Letters) {
        let new = DeadRange { offsets, attempts, cause: cause as u8 };
        let kind = kind_of(&new);
        self.returns.note(new.offsets.start);
        dead_ranges::insert(&mut self.ranges, new);
        let ranges_max = if kind == DeadKind::Failed { FAILED_RANGES_MAX } else { EXPIRED_RANGES_MAX };
        if self.ranges.len() > ranges_max && self.of_kind(kind).count() > ranges_max {
            let oldest = self.of_kind(kind).next().map_or(0..0, |oldest| oldest.offsets.clone());
            let removed = self.remove_unlocked(oldest);
            self.note_forgotten(&removed);
        }
    }
}

impl RecordStates {
    /// Forgets the dead records at offsets that the log no longer has. A receiver that has one may still finish it.
    pub(super) fn forget_dead(&mut self, offsets: Range<i64>) {
        let removed = self.dead.remove_unlocked(offsets);
        self.dead.note_forgotten(&removed);
        self.sequence += i64::from(!removed.is_empty());
    }

    /// Takes note that dead records are unfinished again.
    pub(super) fn revive(&mut self, offsets: Range<i64>) {
        self.counts.redriven += dead_ranges::count(&self.dead.remove(offsets));
    }

    /// Applies the acknowledgement of a dead record's receiver.
    pub(super) fn settle_dead(&mut self, offset: i64, action: i8, duration_ms: Option<u64>, at: Moment<'_>) {
        let Some(taken) = self.dead.taken.get_mut(&offset) else { return };
        match action {
            RENEW => taken.until_ms = at.now_ms + duration_ms.unwrap_or(at.settings.numbers.lock_ms as u64) + 1,
            RETURN => {
                self.dead.taken.remove(&offset);
                self.dead.returns.note(offset);
            }
            ACCEPT => {
                self.revive(offset..offset + 1);
                self.counts.accepted += 1;
                self.sequence += 1;
            }
            GAP => {
                self.dead.taken.remove(&offset);
                self.forget_dead(offset..offset + 1);
            }
            REJECT => *taken = Taken { token: None, until_ms: at.now_ms + REJECTION_PAUSE_MS },
            _ => *taken = Taken { token: None, until_ms: at.now_ms + FAILURE_PAUSE_MS },
        }
    }
}
