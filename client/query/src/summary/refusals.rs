//! Decides which rows of counters cannot be corrected, so that a correction takes no rise out of their sum.
//!
//! A row counts from the reading before it. If that may be deleted, the row stays as it is. The rise up to its late readings
//! then stays in the row of the next reading, so no row may count from these either.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{GroupKey, Outdated, counters::CounterId};

/// The late readings of a counter that lie before one in a finished row. Routes store this, so its names must stay.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct LateReadings {
    pub latest_ms: Option<i64>,
    /// The readings up to this time may be in no row.
    pub refused_until_ms: Option<i64>,
}

/// What a follower knows of a counter.
#[derive(Debug, Clone, Copy)]
pub(super) struct History {
    pub first_ms: i64,
    pub late: LateReadings,
}

/// The times of a counter's readings in a row, and of the one before it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stretch {
    pub id: CounterId,
    pub before_ms: Option<i64>,
    pub first_ms: i64,
    pub last_ms: i64,
}

/// The rows that a round of corrections has left as they are.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Refusals {
    /// The first of their windows, and the number of their late records.
    pub(super) lost: Option<(i64, u64)>,
    /// The new [`LateReadings::refused_until_ms`] of their counters.
    pub(super) until_ms: BTreeMap<CounterId, i64>,
}

impl Refusals {
    /// Returns whether a row must stay as it is, and remembers that.
    pub(super) fn refuse(&mut self, only: &Outdated, key: &GroupKey, counters: &[Stretch]) -> bool {
        if counters.iter().all(|counter| self.has_sure_start(only, key, counter)) {
            return false;
        }
        self.lost.get_or_insert((key.start_ms, 0)).1 += only.records_of(key);
        for counter in counters.iter().filter(|_| only.contains(key)) {
            let late_ms = only.history_of(counter.id).and_then(|history| history.late.latest_ms);
            let until_ms = late_ms.filter(|ms| *ms >= counter.first_ms).map(|ms| ms.min(counter.last_ms));
            self.until_ms.extend(until_ms.map(|ms| (counter.id, ms)));
        }
        true
    }

    fn has_sure_start(&self, only: &Outdated, key: &GroupKey, counter: &Stretch) -> bool {
        let Some(history) = only.history_of(counter.id).filter(|history| history.first_ms < counter.first_ms) else {
            return true;
        };
        let refused_ms = history.late.refused_until_ms.max(self.until_ms.get(&counter.id).copied());
        counter.before_ms.is_some_and(|ms| only.is_complete_from(key, ms) && Some(ms) > refused_ms)
    }
}
