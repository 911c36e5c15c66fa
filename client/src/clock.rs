//! The only place of this crate that reads the wall clock. Durations and timeouts come from tokio's clock.

use std::time::SystemTime;

/// Returns the milliseconds since 1970, or 0 for an earlier time. The clock may jump in either direction.
#[allow(clippy::disallowed_methods, reason = "this wraps the call that the rest of the crate must not make")]
pub(crate) fn wall_ms() -> i64 {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}
