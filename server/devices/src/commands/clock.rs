//! Establishes the age of a command. In doubt, a command counts as older than it is.

use std::{sync::Arc, time::Duration};

use tidemark_server_gateway::LocalCluster;
use tidemark_system::Mutex;
use tokio::time::{Instant, timeout};

/// The core is asked no more often than this.
pub(super) const ASK_EVERY: Duration = Duration::from_secs(2);
const ASK_WITHIN: Duration = Duration::from_secs(10);
/// The difference that two clocks may have without either counting as wrong.
const TOLERANCE_MS: i64 = 5000;
/// A cheap crystal loses less than one part in so many.
const DRIFT: i64 = 5000;

/// Which clock has stamped a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Core,
    Site,
    /// This site's, before the broker started with a clock that was behind.
    BeforeBoot,
}

pub(super) struct Clock {
    cluster: Arc<LocalCluster>,
    reading: Mutex<Option<Reading>>,
    asked_at: tokio::sync::Mutex<Option<Instant>>,
}

/// The core's time, with this machine's two clocks from before the question.
#[derive(Clone, Copy)]
struct Reading {
    core_ms: i64,
    wall_ms: i64,
    at: Instant,
}

impl Clock {
    pub fn new(cluster: Arc<LocalCluster>) -> Self {
        Self { cluster, reading: Mutex::default(), asked_at: Default::default() }
    }

    /// A failure leaves the last reading in place.
    pub async fn ask_core(&self) {
        let mut asked_at = self.asked_at.lock().await;
        if asked_at.is_none_or(|at| at.elapsed() >= ASK_EVERY) {
            let (at, wall_ms) = (Instant::now(), self.cluster.now_ms());
            if let Ok(Some((core_ms, _))) = timeout(ASK_WITHIN, self.cluster.broker.ask_core()).await {
                *self.reading.lock() = Some(Reading { core_ms, wall_ms, at });
            }
            *asked_at = Some(Instant::now());
        }
    }

    /// Returns `None` if the age is unknown.
    pub fn age_ms(&self, timestamp_ms: i64, origin: Origin) -> Option<i64> {
        let wall_ms = self.cluster.now_ms();
        let now_ms = if origin == Origin::Core {
            let reading = (*self.reading.lock())?;
            let elapsed_ms = reading.at.elapsed().as_millis() as i64;
            let elapsed_ms = elapsed_ms + elapsed_ms / DRIFT;
            // The monotonic clock stands still while a machine is suspended.
            (wall_ms - reading.wall_ms <= elapsed_ms + TOLERANCE_MS)
                .then(|| reading.core_ms.saturating_add(elapsed_ms))?
        } else {
            // Nobody knows how long a machine without a clock was off.
            (origin == Origin::Site || !self.cluster.broker.is_clock_behind()).then_some(wall_ms)?
        };
        Some(now_ms.saturating_sub(timestamp_ms))
    }

    /// Whether an age shows that one of two clocks is wrong.
    pub fn is_impossible(age_ms: i64) -> bool {
        age_ms < -TOLERANCE_MS
    }
}
