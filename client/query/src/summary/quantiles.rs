//! Counts how often each number occurs, for `MEDIAN` and `PERCENTILE`.
//!
//! Up to 1,024 different numbers are kept exactly. With more, all of them lose the same number of their last bits, as few
//! as possible, so the result does not depend on their order. Seven bits always stay, which bounds the error at 0.4 %.

use serde::{Deserialize, Serialize};

const BUCKETS: usize = 1024;
/// With seven bits, this covers numbers of both signs that span 19 powers of ten.
const BUCKETS_MAX: usize = 16 * BUCKETS;
/// The steps in which the 52 bits of a double's fraction are given up.
const DROPPED_BITS: [u8; 7] = [0, 28, 33, 37, 40, 43, 45];

/// Routes store this, so its names must stay.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Quantiles {
    dropped_bits: u8,
    /// The remaining bits of a magnitude with its sign, and a count. They are sorted.
    buckets: Vec<(i64, u64)>,
    lowest: f64,
    highest: f64,
}

fn without_bits(bucket: i64, count: u8) -> i64 {
    bucket.signum() * (bucket.abs() >> count)
}

impl Quantiles {
    pub fn new() -> Self {
        Self { dropped_bits: 0, buckets: Vec::new(), lowest: f64::MAX, highest: f64::MIN }
    }

    /// Returns false if there is no room for the number.
    pub fn add(&mut self, number: f64) -> bool {
        let magnitude = (number.abs().to_bits() >> self.dropped_bits) as i64;
        let bucket = if number < 0.0 { -magnitude } else { magnitude };
        match self.buckets.binary_search_by_key(&bucket, |(own, _)| *own) {
            Ok(place) => self.buckets[place].1 += 1,
            Err(_) if self.buckets.len() == BUCKETS_MAX => return false,
            Err(place) => self.buckets.insert(place, (bucket, 1)),
        }
        self.lowest = self.lowest.min(number);
        self.highest = self.highest.max(number);
        while self.buckets.len() > BUCKETS
            && let Some(next) = DROPPED_BITS.into_iter().find(|bits| *bits > self.dropped_bits)
        {
            self.drop_bits(next);
        }
        true
    }

    fn drop_bits(&mut self, total: u8) {
        for (bucket, _) in &mut self.buckets {
            *bucket = without_bits(*bucket, total - self.dropped_bits);
        }
        self.dropped_bits = total;
        self.buckets.dedup_by(|later, earlier| {
            let is_same = later.0 == earlier.0;
            earlier.1 += if is_same { later.1 } else { 0 };
            is_same
        });
    }

    /// Interpolates between the two nearest numbers, as NumPy, spreadsheets and SQL's `PERCENTILE_CONT` do.
    pub fn at(&self, share: f64) -> f64 {
        let last = self.buckets.iter().map(|(_, count)| count).sum::<u64>().saturating_sub(1);
        let rank = share * last as f64;
        let [below, above] = [rank.floor(), rank.ceil()].map(|rank| match rank as u64 {
            0 => self.lowest,
            rank if rank >= last => self.highest,
            rank => self.number_at(rank),
        });
        if below == above { below } else { below * (1.0 - rank.fract()) + above * rank.fract() }
    }

    /// Returns the middle of the bucket with this rank.
    fn number_at(&self, rank: u64) -> f64 {
        let mut passed = 0;
        let found = self.buckets.iter().find(|(_, count)| {
            passed += count;
            passed > rank
        });
        let bucket = found.map_or(0, |(bucket, _)| *bucket);
        let middle = f64::from_bits(bucket.unsigned_abs() << self.dropped_bits | (1 << self.dropped_bits) >> 1);
        (bucket.signum() as f64 * middle).max(self.lowest).min(self.highest)
    }

    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.buckets.capacity() * size_of::<(i64, u64)>()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]
        #[test]
        fn the_error_stays_within_its_bound_in_any_order(
            mut numbers in prop::collection::vec(prop_oneof![-50.0..50.0, 1e3..1e9, Just(0.0)], 1..3000),
            percent in 0..=100_u8,
        ) {
            let of = |numbers: &[f64]| {
                let mut all = Quantiles::new();
                assert!(numbers.iter().all(|number| all.add(*number)));
                all.at(f64::from(percent) / 100.0)
            };
            let found = of(&numbers);
            numbers.sort_by(f64::total_cmp);
            prop_assert_eq!(found, of(&numbers));
            let rank = f64::from(percent) / 100.0 * (numbers.len() - 1) as f64;
            let [below, above] = [rank.floor(), rank.ceil()].map(|rank| numbers[rank as usize]);
            let error = (found - below - (above - below) * rank.fract()).abs() / below.abs().max(above.abs()).max(1e-9);
            prop_assert!(error < if numbers.len() > BUCKETS { 0.004 } else { 1e-12 }, "{error}");
        }
    }
}
