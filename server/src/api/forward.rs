//! The interface through which a broker sends a request to another broker. `forwarded` decides when to do so.

use std::{fmt, pin::Pin};

use bytes::Bytes;

/// Why a forwarded request has no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// The other broker is not the controller either.
    #[error("not the controller")]
    NotController {
        /// Who is, if it knows.
        leader: Option<i32>,
    },
    /// It takes no such request: another version, or no request at all.
    #[error("refused: {0}")]
    Refused(String),
    /// It was not reached, or did not answer; the request may have been carried out all the same.
    #[error("{0}")]
    Unreachable(String),
}

/// The answer of [`Forward::forward`].
pub type Forwarding = Pin<Box<dyn Future<Output = Result<Bytes, ForwardError>> + Send>>;

/// The way to other brokers' dispatchers.
pub trait Forward: fmt::Debug + Send + Sync {
    /// Lets a broker answer a request, by [`super::answer_forwarded`] there: its frame without the length goes out, the body
    /// of the answer comes back.
    fn forward(&self, to: i32, frame: Bytes) -> Forwarding;
}
