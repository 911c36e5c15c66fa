//! Decides which rows of counters cannot be corrected, so that a correction takes no rise out of their sum.
//!
//! A row counts from the reading before it. If that may be deleted, the row stays as it is. The rise up to its late readings
//! then stays in the row of the next reading, so no row may count from these either. For a device with a late reading in every
//! window that would never end, so the follower keeps the reading from which its next row counts.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    GroupKey, Outdated,
    counters::{CounterId, Point},
};

/// The late readings of a counter that lie before one in a finished row. Routes store this, so its names must stay.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct LateReadings {
    pub latest_ms: Option<i64>,
    /// The readings up to this time may be in no row.
    pub refused_until_ms: Option<i64>,
    /// The first row that was finished after a refusal.
    pub kept: Option<KeptStart>,
}

/// The reading from which a row counts, and the time of a reading in that row.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct KeptStart {
    pub before: Point,
    pub row_ms: i64,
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
    until_ms: BTreeMap<CounterId, i64>,
    /// The counters whose [`KeptStart`] is of no further use.
    spent: BTreeSet<CounterId>,
}

impl Refusals {
    /// Returns the counters of a row that must count from a kept reading, or `None` if the row must stay as it is.
    pub(super) fn admit(
        &mut self,
        only: &Outdated,
        key: &GroupKey,
        counters: &[Stretch],
    ) -> Option<Vec<(CounterId, Point)>> {
        let kept = |counter: &Stretch| {
            let kept = only.history_of(counter.id)?.late.kept?;
            (counter.first_ms..=counter.last_ms).contains(&kept.row_ms).then_some((counter.id, kept.before))
        };
        let (sure, doubtful): (Vec<_>, Vec<_>) =
            counters.iter().partition(|counter| self.has_sure_start(only, key, counter));
        let starts: Option<_> = doubtful.into_iter().map(kept).collect();
        if starts.is_some() {
            self.spent.extend(sure.into_iter().filter_map(kept).map(|(id, _)| id));
        } else {
            self.refuse(only, key, counters);
        }
        starts
    }

    /// Adds what this round has found out about a counter.
    pub(super) fn update(&self, id: CounterId, late: &mut LateReadings) {
        late.refused_until_ms = late.refused_until_ms.max(self.until_ms.get(&id).copied());
        late.kept.take_if(|kept| self.spent.contains(&id) || Some(kept.row_ms) <= late.refused_until_ms);
    }

    fn refuse(&mut self, only: &Outdated, key: &GroupKey, counters: &[Stretch]) {
        self.lost.get_or_insert((key.start_ms, 0)).1 += only.records_of(key);
        for counter in counters.iter().filter(|_| only.contains(key)) {
            let late_ms = only.history_of(counter.id).and_then(|history| history.late.latest_ms);
            let until_ms = late_ms.filter(|ms| *ms >= counter.first_ms).map(|ms| ms.min(counter.last_ms));
            self.until_ms.extend(until_ms.map(|ms| (counter.id, ms)));
        }
    }

    fn has_sure_start(&self, only: &Outdated, key: &GroupKey, counter: &Stretch) -> bool {
        let Some(history) = only.history_of(counter.id).filter(|history| history.first_ms < counter.first_ms) else {
            return true;
        };
        let refused_ms = history.late.refused_until_ms.max(self.until_ms.get(&counter.id).copied());
        counter.before_ms.is_some_and(|ms| only.is_complete_from(key, ms) && Some(ms) > refused_ms)
    }
}
