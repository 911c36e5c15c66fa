//! Waits for futures, and for conditions that no socket or pipe signals.

use std::time::{Duration, Instant, UNIX_EPOCH};

/// How long a test waits for something that should take a moment; generous, for a loaded machine of two cores.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Polls `ask` until it returns a value.
///
/// # Panics
/// Panics after `limit`, with `what` in the message.
pub fn eventually<T>(what: &str, limit: Duration, mut ask: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        let asked = Instant::now();
        if let Some(response) = ask() {
            return response;
        }
        assert!(began.elapsed() < limit, "timed out after {limit:?} while waiting for this: {what}");
        // Many conditions start a process, so a long wait must leave the cores to what it waits for.
        let pause_max = (asked.elapsed() * 3).clamp(Duration::from_millis(150), Duration::from_secs(1));
        std::thread::sleep((began.elapsed() / 4).clamp(Duration::from_millis(5), pause_max));
    }
}

/// Waits up to [`TIMEOUT`] until a condition holds.
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    eventually(what, TIMEOUT, || holds().then_some(()));
}

/// Runs a future to its end on a runtime of its own.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

/// Returns the wall time.
pub fn now_ms() -> i64 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() as i64
}
