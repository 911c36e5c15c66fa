//! Lets replays of old records pause while writers need the disk and the cores.
//!
//! The pause is a multiple of the time that a read has taken, so a faster machine replays faster. All replays of a broker
//! share one schedule. Without a write during the read there is no pause.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use tidemark_system::Mutex;
use tokio::time::{Instant, sleep_until};

/// The pause after a read is so many times as long as the read.
const PAUSE_FACTOR: u32 = 3;
/// Readers take turns, but none waits so long that its client would give up.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// The schedule of one broker. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct ReplayPace(Arc<State>);

#[derive(Debug, Default)]
struct State {
    writes: AtomicU64,
    /// The end of the last pause.
    paused_until: Mutex<Option<Instant>>,
}

impl ReplayPace {
    /// Counts an append to any log.
    pub fn note_write(&self) {
        self.0.writes.fetch_add(1, Relaxed);
    }

    /// Runs a read, and pauses after it if it has met a write.
    pub async fn run<T>(&self, read: impl Future<Output = T>) -> T {
        let (writes, began) = (self.0.writes.load(Relaxed), Instant::now());
        let result = read.await;
        if self.0.writes.load(Relaxed) != writes {
            sleep_until(self.reserve_pause(began)).await;
        }
        result
    }

    fn reserve_pause(&self, began: Instant) -> Instant {
        let (now, mut paused_until) = (Instant::now(), self.0.paused_until.lock());
        let end = paused_until.unwrap_or(now).max(now) + (now - began) * PAUSE_FACTOR;
        *paused_until.insert(end.min(now + PAUSE_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the milliseconds of a read with its pause.
    async fn timed(pace: &ReplayPace, read_ms: u64, meets_write: bool) -> u128 {
        let began = Instant::now();
        let read = async {
            tokio::time::sleep(Duration::from_millis(read_ms)).await;
            meets_write.then(|| pace.note_write());
        };
        pace.run(read).await;
        began.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn only_reads_that_meet_a_write_pause_and_their_pauses_add_up_to_a_limit() {
        let pace = ReplayPace::default();
        assert_eq!(timed(&pace, 10, false).await, 10);
        assert_eq!(timed(&pace, 10, true).await, 40);
        assert_eq!(tokio::join!(biased; timed(&pace, 10, true), timed(&pace, 10, true)), (40, 70));
        assert_eq!(timed(&pace, 5000, true).await, 5250);
    }
}
