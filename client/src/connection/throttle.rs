//! Honours the `throttle_time_ms` that a broker returns to a client which exceeds its quota. The state is per
//! connection, because the broker stops reading from that connection only. `wire::call` extracts the value.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use tidemark_system::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::retry::later;

/// The kinds of requests that use separate connections, and that brokers therefore throttle separately.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    /// Writing records.
    Produce,
    /// Reading records.
    Fetch,
    /// Metadata, admin and coordinator requests.
    Other,
}

/// The end of the time in which no request may be sent.
#[derive(Debug, Default)]
pub(crate) struct Throttle {
    until: Mutex<Option<Instant>>,
    /// The longest throttle time of all the client's connections for the same traffic.
    summary: OnceLock<Arc<Throttle>>,
}

impl Throttle {
    pub(super) fn report_to(&self, summary: &Arc<Self>) {
        self.summary.get_or_init(|| Arc::clone(summary));
    }

    /// Throttles from now on. Of several throttle times, the one that ends last applies.
    pub(super) fn extend(&self, throttle_time_ms: i32) {
        let Ok(wait_ms @ 1..) = u64::try_from(throttle_time_ms) else { return };
        if let Some(summary) = self.summary.get() {
            summary.extend(throttle_time_ms);
        }
        let end = later(Instant::now(), Duration::from_millis(wait_ms));
        let mut until = self.until.lock();
        *until = (*until).max(Some(end));
    }

    /// Returns the end of the throttle time if it is in the future.
    pub(crate) fn ahead(&self) -> Option<Instant> {
        self.last().filter(|until| *until > Instant::now())
    }

    /// Waits until requests may be sent.
    pub(super) async fn over(&self) {
        while let Some(until) = self.ahead() {
            tracing::debug!(wait = ?(until - Instant::now()), "the broker throttles this client");
            sleep_until(until).await;
        }
    }

    /// Returns the end of the latest throttle time, which may be in the past.
    pub(super) fn last(&self) -> Option<Instant> {
        *self.until.lock()
    }
}
