//! What only the broker in the bridge's process can tell.

use futures_util::future::BoxFuture;

/// Answers `/ready?scope=broker`, and completes `/metrics`.
pub trait BrokerProbe: Send + Sync {
    /// Succeeds if this broker has caught up. The error needs no login, so it must not name topics.
    fn readiness(&self) -> BoxFuture<'_, Result<(), String>>;

    /// Returns the metrics for which it may have to ask other brokers.
    fn metrics(&self) -> BoxFuture<'_, String>;

    /// Whether the series of single edges need a login.
    #[doc(hidden)]
    fn hides_edges(&self) -> bool {
        false
    }

    /// Returns why a request, which may name a topic, must go to another broker.
    #[doc(hidden)]
    fn outage(&self, _topic: Option<&str>) -> Option<String> {
        None
    }

    /// Resolves when the broker next learns that the others have given it up.
    #[doc(hidden)]
    fn until_given_up(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }

    /// Resolves when a client that begins something now may have gone to another broker, such as after a freeze. The task that
    /// does the work must poll this before each step.
    #[doc(hidden)]
    fn until_in_doubt(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }

    /// Resolves when the broker next goes out of service.
    #[doc(hidden)]
    fn next_outage(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }
}
