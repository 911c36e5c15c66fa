//! The counters of the request handlers. `dispatch` counts and times the requests themselves.

use crate::metrics::{Counter, Registry};

/// Handlers reach these counters through `context.broker.metrics`. Labels must have fixed values, never topics or
/// clients, because the registry never drops a series.
#[derive(Debug)]
pub struct HandlerMetrics {
    pub(super) batches_too_large: Counter,
}

impl HandlerMetrics {
    /// Registers the counters.
    pub fn new(registry: &Registry) -> Self {
        Self {
            batches_too_large: registry.counter(
                "tidemark_produce_batches_too_large_total",
                "batches of Produce requests that were rejected for exceeding max.message.bytes",
                &[],
            ),
        }
    }
}
