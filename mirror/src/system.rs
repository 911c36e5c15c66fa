//! This crate's access to the wall clock and to randomness. Timers use tokio's clock.

use std::{
    hash::{BuildHasher, Hasher, RandomState},
    time::{Duration, SystemTime},
};

/// Returns the milliseconds since 1970, or 0 before that. The value can jump in either direction.
#[allow(clippy::disallowed_methods, reason = "this wraps the call that the rest of the crate must not make")]
pub(crate) fn wall_ms() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

/// The initial and the maximum backoff.
const PAUSE_MS: (u64, u64) = (250, 30_000);

/// Returns the backoff after one or more consecutive failures. It doubles each time and is randomly shortened by up to
/// half, so that many edges do not reconnect to their core at the same moment.
#[allow(clippy::disallowed_methods, reason = "this wraps the call that the rest of the crate must not make")]
pub(crate) fn pause(failures: u32) -> Duration {
    let doubled = PAUSE_MS.0.saturating_mul(1_u64.checked_shl(failures.saturating_sub(1)).unwrap_or(u64::MAX));
    let longest = doubled.min(PAUSE_MS.1);
    let random = RandomState::new().build_hasher().finish();
    Duration::from_millis(longest / 2 + random % (longest / 2 + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_grows_and_has_jitter() {
        for (failures, longest_ms) in [(1, 250), (2, 500), (8, 30_000), (u32::MAX, 30_000)] {
            let pauses: Vec<_> = (0..50).map(|_| pause(failures).as_millis()).collect();
            assert!(pauses.iter().all(|pause| (longest_ms / 2..=longest_ms).contains(pause)), "{failures}: {pauses:?}");
            assert!(pauses.iter().any(|pause| *pause != pauses[0]));
        }
    }
}
