//! Decides when a long poll stops waiting for new records.

use std::{sync::Arc, time::Duration};

use axum::extract::Request;
use tokio::time::{Instant, sleep, sleep_until};

use super::Bridge;
use crate::http::guard::Exchange;

/// How long a poll continues after the client has closed its sending side, which may mean that it is gone.
const CLOSED_WAIT: Duration = Duration::from_secs(5);

/// The time after the deadline in which the broker can end the fetch itself. Cancelling the fetch would close its
/// connection.
const FETCH_GRACE: Duration = Duration::from_secs(1);

/// The deadline of one long poll.
pub(crate) struct PollDeadline {
    bridge: Bridge,
    client: Arc<Exchange>,
    deadline: Instant,
}

impl PollDeadline {
    pub(crate) fn new(bridge: &Bridge, request: &Request, wait: Duration) -> Self {
        let client = request.extensions().get::<Arc<Exchange>>().cloned().unwrap_or_default();
        Self { bridge: bridge.clone(), client, deadline: Instant::now() + wait }
    }

    /// The remaining time, which is zero during a shutdown.
    pub(crate) fn left(&self) -> Duration {
        let stops = *self.bridge.stopping.borrow();
        if stops { Duration::ZERO } else { self.deadline.saturating_duration_since(Instant::now()) }
    }

    /// Counts the wait from now, for a request that has it in its body.
    pub(crate) fn after(self, wait: Duration) -> Self {
        Self { deadline: Instant::now() + wait, ..self }
    }

    /// Resolves when the client has closed its sending side.
    pub(crate) async fn client_ended(&self) {
        self.client.client_ended().await;
    }

    /// Resolves when the poll must end.
    pub(crate) async fn ended(&self) {
        let gone = async {
            self.client.client_ended().await;
            sleep(CLOSED_WAIT).await;
        };
        tokio::select! {
            () = sleep_until(self.deadline + FETCH_GRACE) => {}
            () = self.bridge.stopped() => {}
            () = gone => {}
        }
    }
}
