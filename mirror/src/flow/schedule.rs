//! The timing and the logging of a periodic job.

use std::{fmt::Display, time::Duration};

use crate::system;

/// A job that runs at an interval. After a failure it is retried with jitter, and the same error is logged only once.
pub(super) struct Schedule {
    job: &'static str,
    interval: Duration,
    failures: u32,
    last_error: Option<String>,
}

impl Schedule {
    /// `job` completes the sentence "cannot …".
    pub fn new(job: &'static str, interval: Duration) -> Self {
        Self { job, interval, failures: 0, last_error: None }
    }

    /// Records the result of a run and returns the time until the next one.
    pub fn pause_after(&mut self, result: Result<(), impl Display>) -> Duration {
        let error = result.err().map(|error| error.to_string());
        match &error {
            _ if error == self.last_error => {}
            Some(error) => tracing::warn!(error, "cannot {}; retrying", self.job),
            None => tracing::info!("the mirror can {} again", self.job),
        }
        self.failures = if error.is_some() { self.failures.saturating_add(1) } else { 0 };
        self.last_error = error;
        if self.failures == 0 { self.interval } else { system::pause(self.failures) }
    }
}
