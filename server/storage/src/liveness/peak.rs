//! Remembers the longest recent delay.

use std::time::Duration;

use tokio::time::Instant;

/// A delay is remembered for one to two such periods.
const PERIOD: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(super) struct Peak {
    current: Duration,
    previous: Duration,
    period_start: Instant,
}

impl Peak {
    pub fn new(now: Instant) -> Self {
        Self { current: Duration::ZERO, previous: Duration::ZERO, period_start: now }
    }

    pub fn note(&mut self, delay: Duration, now: Instant) {
        if now - self.period_start >= PERIOD {
            self.previous = std::mem::take(&mut self.current);
            self.period_start = now;
        }
        self.current = self.current.max(delay);
    }

    pub fn get(&self) -> Duration {
        self.current.max(self.previous)
    }
}
