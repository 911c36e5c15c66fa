//! The one error of the link. It travels between sites, so it is a sentence and a kind.

use std::{fmt::Display, io, time::Duration};

use serde::{Deserialize, Serialize};
use tidemark_client::{ClientError, ReadError};

/// A text from another site is cut after this many bytes.
const TEXT_BYTES_MAX: usize = 800;

/// What the receiver of an error should do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErrorKind {
    /// The same request fails until somebody acts.
    Refused,
    /// The core does not know the edge's key, but may know its previous one.
    UnknownKey,
    /// Another process with the same data directory is connected.
    Cloned,
    /// An operator lacks the permission.
    Denied,
    /// The cluster that an operator has asked has no link.
    NoLink,
    /// The same request may succeed soon.
    #[serde(other)]
    Temporary,
}

/// Why something has failed, and what to do. It never contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct LinkError {
    /// The kind.
    pub kind: ErrorKind,
    pub(crate) message: String,
}

pub(crate) type Result<T, E = LinkError> = std::result::Result<T, E>;

pub(crate) fn refused(message: impl Into<String>) -> LinkError {
    LinkError { kind: ErrorKind::Refused, message: message.into() }
}

pub(crate) fn temporary(message: impl Display) -> LinkError {
    LinkError { kind: ErrorKind::Temporary, message: message.to_string() }
}

/// Makes a text from another site fit for a log line and a terminal.
pub(crate) fn printable(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].replace(char::is_control, "?")
}

/// Limits the duration of a step. `who` names what has to respond.
pub(crate) async fn within<T>(limit: Duration, who: &str, step: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| Err(temporary(format!("{who} did not respond within {} s", limit.as_secs())));
    tokio::time::timeout(limit, step).await.unwrap_or_else(late)
}

impl From<io::Error> for LinkError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => temporary("the other side closed the connection"),
            _ => temporary(error),
        }
    }
}

impl From<ClientError> for LinkError {
    fn from(error: ClientError) -> Self {
        match (&error, error.kafka_error()) {
            (ClientError::UnsupportedVersion { address, .. }, _) => refused(format!(
                "the broker {address} is too old for edges, or is not a Tidemark; upgrade it to Tidemark 0.1.1 or later"
            )),
            (_, Some(code)) if !error.retryable() || code.name == "LISTENER_NOT_FOUND" => refused(code.message.clone()),
            _ => temporary(error),
        }
    }
}

impl From<ReadError> for LinkError {
    fn from(error: ReadError) -> Self {
        temporary(format!("the state of the link is not available: {error}"))
    }
}
