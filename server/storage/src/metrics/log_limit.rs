//! Limits log messages that a hostile peer can trigger to one per second.

use std::time::Duration;

use tidemark_system::Mutex;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(1);

/// A rate limiter that counts the suppressed messages.
#[derive(Debug, Default)]
pub struct LogLimit(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last: Option<Instant>,
    suppressed: u64,
}

impl LogLimit {
    /// Returns the number of suppressed lines if a line may be logged now, and otherwise `None`.
    pub fn allow(&self) -> Option<u64> {
        let mut state = self.0.lock();
        if state.last.is_some_and(|last| last.elapsed() < INTERVAL) {
            state.suppressed += 1;
            return None;
        }
        state.last = Some(Instant::now());
        Some(std::mem::take(&mut state.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_line_per_second_reports_the_suppressed_count() {
        let limit = LogLimit::default();
        assert_eq!((limit.allow(), limit.allow(), limit.allow()), (Some(0), None, None));
        tokio::time::advance(INTERVAL).await;
        assert_eq!((limit.allow(), limit.allow()), (Some(2), None));
    }
}
