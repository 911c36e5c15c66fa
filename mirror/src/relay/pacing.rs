//! Sizes the writes and transactions of a flow to the link to the target.
//!
//! A transaction's timeout runs while its records are on their way. A write therefore takes only what the link carries
//! in a part of that time. A single batch that needs longer gets a longer timeout, and is split only if the broker
//! allows none that is long enough.

use std::time::Duration;

use tidemark_client::{BatchProducer, ClientError};

use crate::{
    lookup::has_code,
    pace::{STEP_TIME, StepSize},
};

/// The limit on a write and on the queues for a nearby target, and for a distant one.
const NEAR_BYTES_MAX: usize = 4 << 20;
const FAR_BYTES_MAX: usize = 16 << 20;
/// A target is distant if a commit takes longer than this.
const NEAR_COMMIT_MAX: Duration = Duration::from_millis(100);
/// The requests in flight to a nearby target, which a broker recognises when they are retried.
const NEAR_REQUESTS: usize = 5;
/// A request carries one batch per partition, so it takes many to fill the link to a distant target.
pub(crate) const FAR_REQUESTS: usize = 1024;
/// A write may take this many times as long as expected.
const MARGIN: u32 = 3;
/// A timeout that has to be raised before the link is measured is this many times as long. On a fast link that costs
/// nothing, because the transaction ends soon.
const UNMEASURED_MARGIN: u32 = 4;
/// The default of `transaction.max.timeout.ms`.
const TIMEOUT_MAX: Duration = Duration::from_secs(900);
const INVALID_TRANSACTION_TIMEOUT: i16 = 50;
/// Batches are split in halves down to this size.
pub(crate) const SPLIT_BYTES_MIN: usize = 4096;

/// What is known of the link. It outlasts a session.
#[derive(Debug, Clone)]
pub(crate) struct Pacing {
    step: StepSize,
    is_measured: bool,
    is_far: bool,
    /// The configured transaction timeout, the one that the producer has, and the longest that the broker may allow.
    timeout_min: Duration,
    timeout: Duration,
    timeout_max: Duration,
    /// The largest batch that the link can carry within the longest timeout, once a larger one has failed.
    pub batch_bytes_max: usize,
}

impl Pacing {
    pub fn new(timeout: Duration) -> Self {
        let step = StepSize::new(STEP_TIME.min(timeout / (2 * MARGIN)), FAR_BYTES_MAX);
        let timeout_max = TIMEOUT_MAX.max(timeout);
        Self {
            step,
            is_measured: false,
            is_far: false,
            timeout_min: timeout,
            timeout,
            timeout_max,
            batch_bytes_max: usize::MAX,
        }
    }

    /// Records that a new producer has the configured timeout.
    pub fn reset_timeout(&mut self) {
        self.timeout = self.timeout_min;
    }

    /// Returns the size of the next write.
    pub fn write_bytes(&self) -> usize {
        if self.is_far { self.step.bytes() } else { self.step.bytes().min(NEAR_BYTES_MAX) }
    }

    /// Returns how much the fetcher may queue.
    pub fn queued_bytes_max(&self) -> usize {
        self.write_bytes().max(NEAR_BYTES_MAX)
    }

    pub fn requests_in_flight(&self) -> usize {
        if self.is_far { FAR_REQUESTS } else { NEAR_REQUESTS }
    }

    /// Whether a transaction of this age has time for another write.
    pub fn has_time_for(&self, bytes: usize, age: Duration) -> bool {
        age + self.step.time_for(bytes) * MARGIN + self.timeout_min / 4 <= self.timeout
    }

    /// Gives the producer a timeout that suffices for a transaction of `bytes`, and no longer one than necessary: the
    /// consumers of a copy wait for that time if the link is lost.
    pub async fn fit_timeout(&mut self, producer: &mut BatchProducer, bytes: usize) -> Result<(), ClientError> {
        let needed = match self.step.time_for(bytes) * MARGIN + self.timeout_min / 2 {
            needed if needed <= self.timeout_min => self.timeout_min,
            needed if self.is_measured => needed,
            needed => needed * UNMEASURED_MARGIN,
        };
        loop {
            let wanted = needed.min(self.timeout_max);
            if wanted == self.timeout || (wanted < self.timeout && needed > self.timeout_min) {
                return Ok(());
            }
            match producer.set_transaction_timeout(wanted).await {
                Err(error) if has_code(&error, INVALID_TRANSACTION_TIMEOUT) && wanted > self.timeout => {
                    self.timeout_max = (wanted * 2 / 3).max(self.timeout);
                }
                changed => {
                    changed?;
                    tracing::debug!(timeout = ?wanted, bytes, "the transaction timeout follows the speed of the link");
                    self.timeout = wanted;
                }
            }
        }
    }

    pub fn on_written(&mut self, bytes: usize, took: Duration) {
        self.is_measured |= bytes >= self.step.bytes() / 2;
        self.step.observe(bytes, took);
        tracing::trace!(bytes, ?took, next_bytes = self.write_bytes(), "the target has acknowledged a write");
        if self.step.bytes() > self.batch_bytes_max {
            self.batch_bytes_max = usize::MAX;
        }
    }

    pub fn on_committed(&mut self, took: Duration) {
        tracing::trace!(?took, "the target has committed a transaction");
        self.is_far = took > NEAR_COMMIT_MAX;
    }

    /// Learns from a transaction that has failed at this age, and whose largest batch had `batch_bytes`.
    pub fn on_failure(&mut self, batch_bytes: usize, age: Duration) {
        self.step.distrust();
        self.is_measured = false;
        if age > self.timeout && self.timeout == self.timeout_max {
            self.batch_bytes_max = (batch_bytes / 2).max(SPLIT_BYTES_MIN);
        }
    }
}
