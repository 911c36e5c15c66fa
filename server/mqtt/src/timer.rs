//! The timer of a connection, which also watches its keep alive.

use std::{task::Context, time::Duration};

use tokio::time::Instant;

use crate::refusal::{Reason, Result};

pub(crate) struct Timer(tidemark_server_gateway::Timer);

impl Timer {
    pub fn new(first: Duration) -> Self {
        Self(tidemark_server_gateway::Timer::new(first))
    }

    /// Returns the time if the timer has fired, which can be before `next`. The caller must then poll again. At
    /// `silent_at`, the keep alive has run out.
    pub fn poll_until(
        &mut self,
        context: &mut Context<'_>,
        next: Instant,
        silent_at: Instant,
    ) -> Result<Option<Instant>> {
        let now = self.0.poll_until(context, next, silent_at);
        Reason::KeepAliveTimeout
            .unless(now < Some(silent_at), "the client was silent for 1.5 times its keep alive")
            .map(|()| now)
    }
}
