//! The pauses between attempts to reach a cluster.

use std::time::Duration;

use tidemark_client::Environment;
use tidemark_system::Backoff;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(30));

/// Returns the backoff after one or more consecutive failures. It doubles each time and is randomly shortened by up to
/// half, so that many edges do not reconnect to their core at the same moment.
pub fn pause(failures: u32, environment: &Environment) -> Duration {
    BACKOFF.spread(failures, environment.random())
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
