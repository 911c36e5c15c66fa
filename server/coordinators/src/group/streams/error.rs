//! Why a heartbeat of a streams group fails.

use crate::group::GroupError;

/// The text goes into the application's log.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[doc(hidden)]
pub enum StreamsError {
    #[error(transparent)]
    Group(#[from] GroupError),
    /// GROUP_ID_NOT_FOUND (69).
    #[error(
        "A group of another type has this id. Stop its members if it is a classic group, or choose another application.id."
    )]
    OtherType,
    /// INVALID_REQUEST (42).
    #[error("{0}")]
    InvalidRequest(&'static str),
    /// STREAMS_INVALID_TOPOLOGY (130).
    #[error("{0}")]
    InvalidTopology(String),
}
