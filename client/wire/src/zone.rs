//! The times that occur in consecutive batches. A broker's index of times and the footer of a slice are lists of these.

use std::ops::Range;

/// A few wrong clocks get ranges of their own, and so do not widen that of the right ones.
const RANGES: usize = 4;
const NO_TIMES: [i64; 2] = [i64::MAX, i64::MIN];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Zone {
    /// The offset after the last batch.
    pub end: i64,
    /// Whether it has unused offsets or an abort marker, by which a reader finds the gaps of a mirrored copy.
    pub has_unused: bool,
    /// The smallest and the largest time of each range. They are sorted, and the unused ones come last.
    times: [[i64; 2]; RANGES],
}

impl Zone {
    /// The number of values in the stored form.
    pub const WORDS: usize = 1 + 2 * RANGES;

    pub fn new(start: i64) -> Self {
        Self { end: start, has_unused: false, times: [NO_TIMES; RANGES] }
    }

    /// Adds a time. If that needs a further range, the two nearest are joined.
    #[inline]
    pub fn add(&mut self, ms: i64) {
        if self.times.iter().any(|[first, last]| (*first..=*last).contains(&ms)) {
            return;
        }
        let place = self.times.partition_point(|[first, _]| *first < ms);
        let mut all = [[ms; 2]; RANGES + 1];
        all[..place].copy_from_slice(&self.times[..place]);
        all[place + 1..].copy_from_slice(&self.times[place..]);
        if all[RANGES] != NO_TIMES {
            let nearest = (0..RANGES).min_by_key(|at| all[at + 1][0].abs_diff(all[*at][1])).unwrap_or(0);
            all[nearest][1] = all[nearest + 1][1];
            all.copy_within(nearest + 2.., nearest + 1);
        }
        self.times.copy_from_slice(&all[..RANGES]);
    }

    /// Notes a record whose time is unknown.
    pub fn add_all_times(&mut self) {
        self.times = [NO_TIMES; RANGES];
        self.times[0] = [i64::MIN, i64::MAX];
    }

    pub fn may_have(&self, wanted: &Range<i64>) -> bool {
        self.times.iter().any(|[first, last]| first <= last && *first < wanted.end && wanted.start <= *last)
    }

    pub fn to_words(&self) -> impl Iterator<Item = u64> {
        let end = (self.end as u64) << 1 | u64::from(self.has_unused);
        [end].into_iter().chain(self.times.as_flattened().iter().map(|ms| *ms as u64))
    }

    pub fn from_words([end, times @ ..]: &[u64; Self::WORDS]) -> Self {
        let times = std::array::from_fn(|at| [times[2 * at] as i64, times[2 * at + 1] as i64]);
        Self { end: (end >> 1) as i64, has_unused: end & 1 == 1, times }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_clocks_do_not_hide_the_times_between_them() {
        let mut zone = Zone::new(0);
        let all = Vec::from_iter((1000..2000).flat_map(|ms| [ms * 1000, ms - 1000, i64::MAX - ms]));
        all.iter().for_each(|ms| zone.add(*ms));
        let stored = Zone::from_words(Vec::from_iter(zone.to_words()).as_array().unwrap());
        assert!(all.iter().all(|ms| stored.may_have(&(*ms..ms + 1))));
        assert!([i64::MIN..0, 1000..1_000_000, 2_000_000..1 << 62].iter().all(|times| !stored.may_have(times)));
        assert!(!Zone::new(0).may_have(&(i64::MIN..i64::MAX)));
    }
}
