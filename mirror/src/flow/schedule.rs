//! The timing and the logging of a periodic job.

use std::{fmt::Display, time::Duration};

use tidemark_client::Environment;

use crate::{backoff, relay::config::Endpoint};

/// A job that runs at an interval. After a failure it is retried with jitter, and the same error is logged only once.
pub(super) struct Schedule {
    job: &'static str,
    interval: Duration,
    environment: Environment,
    failures: u32,
    last_error: Option<String>,
}

impl Schedule {
    /// `job` completes the sentence "cannot …". The jitter comes from the clients `of` a cluster.
    pub fn new(job: &'static str, interval: Duration, of: &Endpoint) -> Self {
        Self { job, interval, environment: of.admin.environment().clone(), failures: 0, last_error: None }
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
        if self.failures == 0 { self.interval } else { backoff::pause(self.failures, &self.environment) }
    }
}
