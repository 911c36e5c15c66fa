//! The only place of this crate that reads the wall clock. Durations and timeouts come from tokio's clock.

use std::{sync::OnceLock, time::SystemTime};

static REPLACEMENT: OnceLock<Box<dyn Fn() -> i64 + Send + Sync>> = OnceLock::new();

/// Replaces the machine's clock for all clients of this process, as a broker does that knows a better time. Only the
/// first call has an effect.
#[doc(hidden)]
pub fn replace(wall_ms: impl Fn() -> i64 + Send + Sync + 'static) {
    REPLACEMENT.get_or_init(|| Box::new(wall_ms));
}

/// Returns the milliseconds since 1970, or 0 for an earlier time. The clock may jump in either direction.
#[doc(hidden)]
#[allow(clippy::disallowed_methods, reason = "this wraps the call that the rest of the crate must not make")]
pub fn wall_ms() -> i64 {
    if let Some(wall_ms) = REPLACEMENT.get() {
        return wall_ms().max(0);
    }
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}
