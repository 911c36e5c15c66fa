//! A limit on the record bytes that a mirror sends per second. `limit` changes it while the mirror runs.

use std::{sync::Arc, time::Duration};

use tidemark_system::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep};

/// A waiting sender notices a changed limit after this time at the latest.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A mirror that has sent no record for this time is idle.
const IDLE_AFTER: Duration = Duration::from_secs(60);

/// A bandwidth limit that all clones share. The default is unlimited.
///
/// Batches cannot be split, so a sender may send any amount at once and then waits until the average is back at the
/// limit. Idle time earns no credit.
#[derive(Debug, Clone, Default)]
pub struct Bandwidth(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    bytes_per_second: Option<u64>,
    /// Bytes that were sent ahead of the limit, as of `updated`.
    excess_bytes: f64,
    updated: Option<Instant>,
    /// The bytes since the last activity was taken.
    used_bytes: usize,
    /// When records were last sent, or else when that was first asked.
    used_at: Option<Instant>,
}

impl Bandwidth {
    /// Sets the limit in bytes per second. `None` removes it.
    pub fn set(&self, bytes_per_second: Option<u64>) {
        self.current().bytes_per_second = bytes_per_second.map(|rate| rate.max(1));
    }

    /// Returns the limit in bytes per second.
    pub fn get(&self) -> Option<u64> {
        self.current().bytes_per_second
    }

    /// Waits until the limit allows sending, and counts `bytes` as sent.
    pub async fn acquire(&self, bytes: usize) {
        while let Some(delay) = self.delay() {
            sleep(delay).await;
        }
        self.consume(bytes);
    }

    /// Returns how long to wait before calling again, or `None` if the limit allows sending now.
    pub(crate) fn delay(&self) -> Option<Duration> {
        let state = self.current();
        let rate = state.bytes_per_second.filter(|_| state.excess_bytes >= 1.0)?;
        Some(Duration::from_secs_f64(state.excess_bytes / rate as f64).min(RECHECK_INTERVAL))
    }

    /// Counts `bytes` as sent.
    pub(crate) fn consume(&self, bytes: usize) {
        let mut state = self.current();
        state.excess_bytes += bytes as f64;
        (state.used_bytes, state.used_at) = (state.used_bytes.saturating_add(bytes), state.updated);
    }

    /// Returns whether no record was sent for a minute.
    pub(crate) fn is_idle(&self) -> bool {
        self.current().used_at.get_or_insert_with(Instant::now).elapsed() > IDLE_AFTER
    }

    /// Returns whether this many bytes were sent since it last returned true, or the limit is delaying the sender.
    pub(crate) fn take_activity(&self, bytes_min: usize) -> bool {
        let mut state = self.current();
        let is_active = state.used_bytes >= bytes_min || state.excess_bytes >= 1.0;
        state.used_bytes *= usize::from(!is_active);
        is_active
    }

    /// Locks the state and accounts for the time that has passed.
    fn current(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock();
        let now = Instant::now();
        let seconds = state.updated.replace(now).map_or(0.0, |updated| (now - updated).as_secs_f64());
        state.excess_bytes =
            state.bytes_per_second.map_or(0.0, |rate| (state.excess_bytes - seconds * rate as f64).max(0.0));
        state
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_average_stays_at_the_limit_and_a_change_reaches_a_waiting_sender() {
        let (bandwidth, started) = (Bandwidth::default(), Instant::now());
        bandwidth.acquire(1 << 30).await;
        bandwidth.set(Some(1000));
        for _ in 0..11 {
            bandwidth.acquire(3000).await;
        }
        assert!((29_900..30_100).contains(&started.elapsed().as_millis()));
        bandwidth.consume(1 << 30);
        let lift = async {
            sleep(Duration::from_secs(10)).await;
            bandwidth.set(None);
        };
        tokio::join!(bandwidth.acquire(1), lift);
        assert!((39_900..41_000).contains(&started.elapsed().as_millis()));
    }
}
