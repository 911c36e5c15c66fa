//! The counters of the request handlers. `dispatch` counts and times the requests themselves.

use kafka_protocol::error::ResponseError;

use crate::metrics::{Counter, Registry};

/// Handlers reach these counters through `context.broker.metrics`. Labels must have fixed values, never topics or
/// clients, because the registry never drops a series.
#[derive(Debug)]
pub struct HandlerMetrics {
    pub(super) batches_too_large: Counter,
    /// The listeners count these.
    pub(super) response_bytes: Counter,
    registry: Registry,
}

impl HandlerMetrics {
    /// Registers the counters.
    pub fn new(registry: &Registry) -> Self {
        let metrics = Self {
            registry: registry.clone(),
            response_bytes: registry.counter("tidemark_response_bytes_total", "bytes of responses", &[]),
            batches_too_large: registry.counter(
                "tidemark_produce_batches_too_large_total",
                "batches of Produce requests that were rejected for exceeding max.message.bytes",
                &[],
            ),
        };
        // An alert sees no increase in a series that begins with its first error.
        for error in [ResponseError::KafkaStorageError, ResponseError::NotEnoughReplicas] {
            metrics.errors("Produce", error);
        }
        metrics
    }

    /// Returns the counter of the partitions for which requests have failed in this way.
    pub(super) fn errors(&self, api: &str, error: ResponseError) -> Counter {
        let labels = [("api", api), ("error", &format!("{error:?}"))];
        self.registry.counter("tidemark_request_errors_total", "partitions for which a request has failed", &labels)
    }

    pub(super) fn certificate_days(&self) -> Option<i64> {
        self.registry.lowest("tidemark_certificate_expiry_days")
    }

    pub(super) fn has_unusable_tls_file(&self) -> bool {
        self.registry.lowest("tidemark_certificate_files_usable") == Some(0)
    }
}
