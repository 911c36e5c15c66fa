//! The pauses between attempts, which double up to a limit.

use std::time::Duration;

use crate::Random;

/// The pause after the first failure, and the longest one.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    pub first: Duration,
    pub longest: Duration,
}

impl Backoff {
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest }
    }

    /// Returns the pause after one or more consecutive failures.
    pub fn after(self, failures: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(self.longest)
    }

    /// Like [`Self::after`], but randomly shortened by up to half, so that many callers do not retry at the same moment.
    pub fn spread(self, failures: u32, random: &Random) -> Duration {
        let half_ms = self.after(failures).as_millis() as u64 / 2;
        Duration::from_millis(half_ms + random.below(half_ms + 1))
    }
}
