//! The pauses between attempts to reach a cluster.

use std::time::Duration;

use tidemark_client::Environment;

/// The initial and the maximum backoff.
const PAUSE_MS: (u64, u64) = (250, 30_000);

/// Returns the backoff after one or more consecutive failures. It doubles each time and is randomly shortened by up to
/// half, so that many edges do not reconnect to their core at the same moment.
pub fn pause(failures: u32, environment: &Environment) -> Duration {
    let doubled = PAUSE_MS.0.saturating_mul(1_u64.checked_shl(failures.saturating_sub(1)).unwrap_or(u64::MAX));
    let longest = doubled.min(PAUSE_MS.1);
    Duration::from_millis(longest / 2 + environment.random().below(longest / 2 + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_grows_and_has_jitter() {
        for (failures, longest_ms) in [(1, 250), (2, 500), (8, 30_000), (u32::MAX, 30_000)] {
            let pauses: Vec<_> = (0..50).map(|_| pause(failures, &Environment::default()).as_millis()).collect();
            assert!(pauses.iter().all(|pause| (longest_ms / 2..=longest_ms).contains(pause)), "{failures}: {pauses:?}");
            assert!(pauses.iter().any(|pause| *pause != pauses[0]));
        }
    }
}
