//! The one error of this crate.

use futures_util::future::BoxFuture;
use tidemark_client::{ClientError, ReadError};

/// Why an operation has failed.
#[derive(Debug, thiserror::Error)]
pub enum OperationError {
    /// A request has failed.
    #[error(transparent)]
    Request(#[from] ReadError),
    /// The state of the cluster or of a file does not allow the operation.
    #[error("{cause}; {next}")]
    Refused {
        /// The thing and what is wrong with it.
        cause: String,
        /// What the operator can do.
        next: String,
    },
}

pub(crate) type Result<T = (), E = OperationError> = std::result::Result<T, E>;

/// The result of the released operations. New ones are `async fn`.
pub(crate) type Pending<'a, T> = BoxFuture<'a, Result<T>>;

pub(crate) fn refused(cause: String, next: &str) -> OperationError {
    OperationError::Refused { cause, next: next.to_owned() }
}

impl From<ClientError> for OperationError {
    fn from(error: ClientError) -> Self {
        Self::Request(error.into())
    }
}

/// Returns the outcome of a request about one thing.
///
/// # Errors
/// That outcome is an error, or is missing.
pub fn only<T>(mut outcomes: Vec<(String, Result<T, ClientError>)>) -> Result<T, ClientError> {
    outcomes.pop().map_or_else(|| Err(ClientError::Invalid("the response is empty".to_owned())), |(_, outcome)| outcome)
}
