//! What only the broker in the bridge's process can tell.

use futures_util::future::BoxFuture;

/// Answers `/ready?scope=broker`, and completes `/metrics`.
pub trait BrokerProbe: Send + Sync {
    /// Succeeds if this broker has caught up. The error needs no login, so it must not name topics.
    fn readiness(&self) -> BoxFuture<'_, Result<(), String>>;

    /// Returns the metrics for which it may have to ask other brokers.
    fn metrics(&self) -> BoxFuture<'_, String>;
}
