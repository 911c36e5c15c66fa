//! The one timer of a connection. It is moved only to earlier times, so most packets do not touch it.

use std::{pin::Pin, task::Context, time::Duration};

use tokio::time::{Instant, Sleep, sleep};

use crate::refusal::{Reason, Result};

pub(crate) struct Timer(Pin<Box<Sleep>>);

impl Timer {
    pub fn new(first: Duration) -> Self {
        Self(Box::pin(sleep(first)))
    }

    /// Returns the time if the timer has fired, which can be before `next`. The caller must then poll again. At
    /// `silent_at`, the keep alive has run out.
    pub fn poll_until(
        &mut self,
        context: &mut Context<'_>,
        next: Instant,
        silent_at: Instant,
    ) -> Result<Option<Instant>> {
        if next < self.0.deadline() {
            self.0.as_mut().reset(next);
        }
        if self.0.as_mut().poll(context).is_pending() {
            return Ok(None);
        }
        self.0.as_mut().reset(silent_at);
        let now = Instant::now();
        Reason::KeepAliveTimeout
            .unless(now < silent_at, "the client was silent for 1.5 times its keep alive")
            .map(|()| Some(now))
    }
}
