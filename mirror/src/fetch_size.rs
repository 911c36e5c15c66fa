//! Sizes fetches to the link to the source.
//!
//! A broker fills a response up to its limit, even with the beginning of a batch, and the next fetch gets that batch
//! again. Limits are therefore multiples of the batch size. On a slow link, a fetch takes either one batch or so many
//! that the last one does not matter.

use std::time::Duration;

use crate::pace::{STEP_TIME, StepSize};

/// A fetch on a slow link takes one batch or at least this many, which may take four times as long as a step.
const BATCHES_MIN: usize = 16;
/// Each partition adds about 70 bytes to a request and its response, which should be small beside the records.
const BYTES_PER_PARTITION: usize = 1000;

/// What is known of the link and of the source's batches.
#[derive(Debug, Clone)]
pub(crate) struct FetchSize {
    step: StepSize,
    /// The size of the largest recent batch.
    batch_bytes: usize,
}

impl Default for FetchSize {
    fn default() -> Self {
        Self { step: StepSize::new(STEP_TIME, i32::MAX as usize), batch_bytes: 1 }
    }
}

impl FetchSize {
    /// Lowers the limits of a response and of each partition in it.
    pub fn limits(&self, bytes_max: i32, partition_bytes_max: i32, partitions: usize) -> (i32, i32) {
        let batch = self.batch_bytes;
        let whole = |bytes: usize| if bytes < batch { bytes } else { bytes - bytes % batch };
        let (bytes_max, partition_bytes_max) = (bytes_max.max(1) as usize, partition_bytes_max.max(1) as usize);
        let step = self.step.bytes().max(partitions * BYTES_PER_PARTITION);
        if self.step.bytes() >= bytes_max {
            return (whole(bytes_max) as i32, whole(partition_bytes_max) as i32);
        }
        // The broker sends the first batch whole, whatever the limit is.
        let is_single = step < batch * BATCHES_MIN / 4;
        let bytes = if is_single { 1 } else { whole(step.max(batch * BATCHES_MIN).min(bytes_max)) };
        // With one limit for both, only one partition ends within a batch.
        (bytes as i32, bytes as i32)
    }

    /// Learns from the batches of a response. `took` includes up to `wait` in which the broker waited for records.
    pub fn observe(&mut self, batch_sizes: impl Iterator<Item = usize>, took: Duration, wait: Duration) {
        let (bytes, largest) = batch_sizes.fold((0, 0), |(sum, largest), size| (sum + size, size.max(largest)));
        if bytes > 0 {
            self.batch_bytes = largest.max(self.batch_bytes - self.batch_bytes / 4);
            self.step.observe(bytes, if took > STEP_TIME { took.saturating_sub(wait).max(STEP_TIME) } else { took });
        }
    }

    /// Learns from a response that had only batches which are not copied, so that their sizes are unknown.
    pub fn observe_skipped(&mut self, took: Duration) {
        if took < STEP_TIME / 4 {
            self.step.observe(self.step.bytes().min(1 << 20), took);
        }
    }

    /// Starts again with small fetches after a failure.
    pub fn distrust(&mut self) {
        self.step.distrust();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the bytes that a broker sends for each byte that is copied, and the duration of the last fetch.
    fn simulate(batch_size: impl Fn(usize) -> usize, bytes_per_second: f64) -> (f64, f64) {
        let (mut size, mut next, mut sent, mut seconds) = (FetchSize::default(), 0, 0, 0.0);
        for _ in 0..100 {
            let limit = (size.limits(2 << 20, 2 << 20, 1).0 as usize).max(batch_size(next));
            let (first, mut left) = (next, limit);
            while let Some(rest) = left.checked_sub(batch_size(next)) {
                (left, next) = (rest, next + 1);
            }
            (sent, seconds) = (sent + limit, 0.3 + limit as f64 / bytes_per_second);
            size.observe((first..next).map(&batch_size), Duration::from_secs_f64(seconds), Duration::ZERO);
        }
        (sent as f64 / (0..next).map(batch_size).sum::<usize>() as f64, seconds)
    }

    #[test]
    fn little_is_fetched_twice_whatever_the_size_of_the_batches() {
        for size in [100, 3000, 7000, 16_000, 20_000, 100_000, 1_048_588] {
            let (uneven, with_markers) =
                (|index| size - index * 7919 % (size / 2), |index| if index % 2 == 0 { size } else { 78 });
            for (ratio, seconds) in [simulate(uneven, 6250.0), simulate(with_markers, 6250.0)] {
                assert!(ratio < 1.1 && seconds < 21.0 + size as f64 / 6250.0, "{size}: {ratio} in {seconds} s");
            }
            let (ratio, seconds) = simulate(|_| size, 1e7);
            assert!(ratio < 1.01 && seconds > 0.4, "{size}: {ratio} in {seconds} s");
        }
    }
}
