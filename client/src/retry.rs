//! Backoff and timeouts for retries. The error types decide what is retriable.

use std::{fmt::Display, time::Duration};

use ring::rand::{SystemRandom, generate};
use tidemark_system::Random;
use tokio::time::{Instant, sleep};

use crate::ClientError;

/// Exponential backoff from `pause_min` to `pause_max` with 20 % jitter, within `timeout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryConfig {
    /// The pause before the first retry. Default 50 ms.
    pub pause_min: Duration,
    /// The longest pause. Default 1 s.
    pub pause_max: Duration,
    /// No attempt starts later than this after the first. Default 60 s; zero: one attempt.
    pub timeout: Duration,
}

impl Default for RetryConfig {
    fn default() -> Self {
        Self {
            pause_min: Duration::from_millis(50),
            pause_max: Duration::from_secs(1),
            timeout: Duration::from_secs(60),
        }
    }
}

impl RetryConfig {
    /// Returns the backoff after `failures` consecutive failures, at least 1. Jitter keeps clients from retrying
    /// together.
    pub(crate) fn pause(&self, failures: u32, random: &Random) -> Duration {
        let doubled = tidemark_system::Backoff::new(self.pause_min, self.pause_max).after(failures);
        let spread = random.below(401);
        doubled.mul_f64(0.8 + spread as f64 / 1000.0)
    }
}

/// Receives the error of an operation that is about to be retried, and how long the operation has taken so far.
pub(crate) type RetryObserver = fn(&dyn Display, Duration);

/// The retry state of one operation.
#[derive(Debug)]
pub(crate) struct Backoff<'a> {
    config: &'a RetryConfig,
    random: &'a Random,
    begun: Instant,
    failures: u32,
    observer: Option<RetryObserver>,
}

impl<'a> Backoff<'a> {
    /// Starts the timeout. Call it before the first attempt.
    pub(crate) fn new(config: &'a RetryConfig, random: &'a Random) -> Self {
        Self { config, random, begun: Instant::now(), failures: 0, observer: None }
    }

    pub(crate) fn observed_by(self, observer: Option<RetryObserver>) -> Self {
        Self { observer, ..self }
    }

    /// Waits before the next attempt.
    ///
    /// # Errors
    /// Returns `error` if the next attempt would start after the timeout.
    pub(crate) async fn pause<E: Display>(&mut self, error: E) -> Result<(), E> {
        self.failures += 1;
        let pause = self.config.pause(self.failures, self.random);
        if Instant::now() + pause > later(self.begun, self.config.timeout) {
            return Err(error);
        }
        if let Some(observer) = self.observer {
            observer(&error, self.begun.elapsed());
        }
        sleep(pause).await;
        Ok(())
    }
}

/// Returns random bytes that are suitable for a nonce or a salt.
pub(crate) fn secure_random() -> Result<[u8; 32], ClientError> {
    let random = generate(&SystemRandom::new()).map(|random| random.expose());
    random.map_err(|_| ClientError::Invalid("the operating system provides no random numbers".to_owned()))
}

/// Returns the instant after `wait`, or one in the far future if that overflows.
pub(crate) fn after(wait: Duration) -> Instant {
    later(Instant::now(), wait)
}

/// Like [`after`], counted from `begun`.
pub(crate) fn later(begun: Instant, wait: Duration) -> Instant {
    begun.checked_add(wait).unwrap_or(begun + FAR_AHEAD)
}

/// Thirty years.
const FAR_AHEAD: Duration = Duration::from_secs(30 * 365 * 24 * 60 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest() {
        let config = RetryConfig::default();
        for (failures, expected_ms) in [(1, 50), (2, 100), (3, 200), (6, 1000), (40, 1000), (u32::MAX, 1000)] {
            let pause = config.pause(failures, &Random::seeded(failures.into())).as_secs_f64() * 1000.0;
            assert!((0.79..=1.21).contains(&(pause / f64::from(expected_ms))), "{failures}: {pause} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn attempts_end_with_the_timeout_and_the_last_error() {
        let config = RetryConfig { timeout: Duration::from_secs(3), ..RetryConfig::default() };
        let random = Random::seeded(1);
        let (mut backoff, mut attempts) = (Backoff::new(&config, &random), 1);
        while backoff.pause(attempts).await.is_ok() {
            attempts += 1;
        }
        assert!((5..=8).contains(&attempts), "{attempts}");
        let once = RetryConfig { timeout: Duration::ZERO, ..config };
        assert_eq!(Backoff::new(&once, &random).pause("why").await, Err("why"));
    }
}
