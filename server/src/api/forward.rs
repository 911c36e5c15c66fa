//! The interface through which a broker sends a request to another broker. `forwarded` decides when to do so.

use std::{fmt, pin::Pin};

use bytes::Bytes;

/// The reason why a forwarded request has no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// The other broker is not the controller either.
    #[error("the broker is not the controller")]
    NotController {
        /// The controller's id, if that broker knows it.
        leader: Option<i32>,
    },
    /// The other broker does not support the request, or the request is malformed.
    #[error("refused: {0}")]
    Refused(String),
    /// The broker was unreachable or did not respond. The request may still have been executed.
    #[error("{0}")]
    Unreachable(String),
}

/// The future of [`Forward::forward`].
pub type ForwardFuture = Pin<Box<dyn Future<Output = Result<Bytes, ForwardError>> + Send>>;

/// Sends requests to the dispatchers of other brokers.
pub trait Forward: fmt::Debug + Send + Sync {
    /// Passes a message to [`super::handle_forwarded`] on another broker, and returns the response body.
    fn forward(&self, to: i32, frame: Bytes) -> ForwardFuture;
}
