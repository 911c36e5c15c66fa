//! Makes room for a new connection at the limit, by closing the one that has been idle for the longest time.

use std::{
    cmp::Reverse,
    sync::{Arc, Weak},
    time::Duration,
};

use tokio::time::Instant;

use super::guard::Exchange;

/// A client that was active more recently is probably about to send again, and would lose that request.
const IDLE_MIN: Duration = Duration::from_secs(1);
/// The shortest time between two passes over all connections.
const PASS_INTERVAL: Duration = Duration::from_millis(100);

/// The connections of clients.
#[derive(Default)]
pub(crate) struct Occupancy {
    connections: Vec<Weak<Exchange>>,
    /// The result of the last pass, with the longest idle connection last.
    idle: Vec<(Instant, Weak<Exchange>)>,
    passed_at: Option<Instant>,
}

impl Occupancy {
    /// Registers a connection in addition to the `open` ones, if `max` leaves room or an idle one can be closed.
    pub(crate) fn admit(&mut self, open: usize, max: usize) -> Option<Arc<Exchange>> {
        // A connection that is asked to close counts until it has sent its last response.
        if open >= max && (open > max + max / 8 || !self.close_one()) {
            return None;
        }
        if self.connections.len() > 2 * open {
            self.connections.retain(|connection| connection.strong_count() > 0);
        }
        let exchange = Arc::default();
        self.connections.push(Arc::downgrade(&exchange));
        Some(exchange)
    }

    fn close_one(&mut self) -> bool {
        loop {
            while let Some((since, connection)) = self.idle.pop() {
                if connection.upgrade().is_some_and(|exchange| exchange.close_if_idle_since(since)) {
                    return true;
                }
            }
            if self.passed_at.is_some_and(|at| at.elapsed() < PASS_INTERVAL) {
                return false;
            }
            let idle = self
                .connections
                .iter()
                .filter_map(|connection| Some((connection.upgrade()?.idle_since()?, connection.clone())));
            self.idle = idle.filter(|(since, _)| since.elapsed() >= IDLE_MIN).collect();
            self.idle.sort_by_key(|(since, _)| Reverse(*since));
            self.passed_at = Some(Instant::now());
        }
    }
}
