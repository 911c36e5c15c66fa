//! Limits the bytes per second that go to the store, or come from it.

use std::time::Duration;

use tokio::{
    sync::{Mutex, watch},
    time::{Instant, timeout_at},
};

/// A request leaves when the one before it is paid for, so one request is the only burst.
#[derive(Debug)]
pub struct RateLimit {
    bytes_per_second: watch::Sender<u64>,
    /// The beginning and the size of the last request.
    last: Mutex<(Instant, u64)>,
}

impl RateLimit {
    pub fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: watch::Sender::new(bytes_per_second), last: Mutex::new((Instant::now(), 0)) }
    }

    /// Changes the limit, also for the requests that wait.
    pub fn set(&self, bytes_per_second: u64) {
        self.bytes_per_second.send_replace(bytes_per_second);
    }

    /// Waits until a request of this size may leave.
    pub async fn pass(&self, bytes: u64) {
        let (mut last, mut rate) = (self.last.lock().await, self.bytes_per_second.subscribe());
        loop {
            let due = last.0 + Duration::from_secs_f64(last.1 as f64 / (*rate.borrow_and_update()).max(1) as f64);
            if due <= Instant::now() || timeout_at(due, rate.changed()).await.is_err() {
                return *last = (Instant::now(), bytes);
            }
        }
    }
}
