//! The timestamps of a partition's records in outline, from which `expiry` tells their ages without reading them.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use tidemark_record::BatchHeader;

/// Every manifest has up to this many periods for each partition.
const PERIODS_MAX: usize = 8;

/// Consecutive offsets, with the bounds of the timestamps in the headers of their batches.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(from = "[i64; 4]", into = "[i64; 4]")]
struct Period {
    start: i64,
    end: i64,
    oldest_ms: i64,
    newest_ms: i64,
}

impl From<[i64; 4]> for Period {
    fn from([start, end, oldest_ms, newest_ms]: [i64; 4]) -> Self {
        Self { start, end, oldest_ms, newest_ms }
    }
}

impl From<Period> for [i64; 4] {
    fn from(period: Period) -> Self {
        [period.start, period.end, period.oldest_ms, period.newest_ms]
    }
}

impl Period {
    fn joined(self, next: Self) -> Self {
        Self {
            start: self.start,
            end: next.end,
            oldest_ms: self.oldest_ms.min(next.oldest_ms),
            newest_ms: self.newest_ms.max(next.newest_ms),
        }
    }
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Periods(Vec<Period>);

impl Periods {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the batches of a fetch from `start` on.
    pub fn extend(&mut self, mut start: i64, headers: &[BatchHeader]) {
        for header in headers.iter().filter(|header| header.max_timestamp >= 0) {
            let oldest_ms = header.base_timestamp.clamp(0, header.max_timestamp);
            self.0.push(Period { start, end: header.next_offset(), oldest_ms, newest_ms: header.max_timestamp });
            start = header.next_offset();
            if self.0.len() > PERIODS_MAX {
                self.join_closest();
            }
        }
    }

    fn join_closest(&mut self) {
        let pairs = self.0.windows(2).map(|pair| pair[0].joined(pair[1])).enumerate();
        if let Some((place, joined)) = pairs.min_by_key(|(_, joined)| joined.newest_ms - joined.oldest_ms) {
            self.0.remove(place + 1);
            self.0[place] = joined;
        }
    }

    pub fn keep_within(&mut self, offsets: &Range<i64>) {
        self.0.retain(|period| period.start.max(offsets.start) < period.end.min(offsets.end));
    }

    /// Returns bounds for the oldest and the newest timestamp of these offsets, if the periods reach back to them.
    pub fn bounds(&self, offsets: &Range<i64>) -> Option<(i64, i64)> {
        let own = self.0.iter().copied().filter(|period| period.start < offsets.end && period.end > offsets.start);
        let all = own.reduce(Period::joined).filter(|all| all.start <= offsets.start)?;
        Some((all.oldest_ms, all.newest_ms))
    }
}
