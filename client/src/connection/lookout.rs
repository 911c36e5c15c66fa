//! Ends the wait for a silent broker once the cluster has fenced it. A frozen broker closes no connection, so the wait would
//! otherwise last for the whole timeout.

use std::{sync::Weak, time::Duration};

use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

pub(crate) const FENCED: &str = "it does not answer, and the other brokers no longer list it";

/// Asks the other brokers about one that is late.
pub(crate) trait Lookout: Send + Sync {
    /// Returns the silence after which a broker counts as late.
    fn late_after(&self) -> Duration;

    /// Returns the pause after the first question about a request that the broker may hold back for `hold`.
    fn pause(&self, hold: Duration) -> Duration;

    /// Returns whether the broker at this address has left the cluster.
    fn is_gone<'a>(&'a self, address: &'a str) -> BoxFuture<'a, bool>;
}

/// Resolves when the broker is late and gone. `heard` returns its last sign of life.
pub(crate) async fn until_gone(
    lookout: &Weak<dyn Lookout>,
    address: &str,
    hold: Duration,
    heard: impl Fn() -> Instant,
) {
    let begun = Instant::now();
    let mut pause = lookout.upgrade().map_or(Duration::MAX, |lookout| lookout.late_after());
    loop {
        sleep(pause).await;
        let Some(lookout) = lookout.upgrade() else { return std::future::pending().await };
        if heard().elapsed() >= lookout.late_after() / 2 && lookout.is_gone(address).await {
            return;
        }
        pause = lookout.pause(hold.saturating_sub(begun.elapsed()));
    }
}
