//! The errors of flows and of the commands that work on them.

use tidemark_client::{ClientError, ProduceError, ReadError};

use crate::{MirrorError, lookup::has_code};

/// INVALID_PRODUCER_EPOCH, INVALID_PRODUCER_ID_MAPPING and PRODUCER_FENCED.
const FENCED: [i16; 3] = [47, 49, 90];

/// Why a flow or one of its jobs failed.
#[derive(Debug, thiserror::Error)]
pub enum FlowError {
    /// A cluster cannot be reached, or rejects the login.
    #[error("cluster {alias}: {error}")]
    Connect {
        /// The cluster's alias.
        alias: String,
        /// The cause.
        error: ClientError,
    },
    /// A request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A topic cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A heartbeat, a checkpoint or an offset sync cannot be written.
    #[error(transparent)]
    Produce(#[from] ProduceError),
    /// Exact mode failed.
    #[error(transparent)]
    Exact(#[from] MirrorError),
    /// The clusters are in a state that does not allow the operation. The text includes the next step.
    #[error("{0}")]
    Conflict(String),
}

impl FlowError {
    pub(crate) fn is_retryable(&self) -> bool {
        match self {
            Self::Connect { error, .. } | Self::Client(error) | Self::Read(ReadError::Client(error)) => {
                // A new topic may take longer to reach every broker than the client waits for it.
                error.retryable() || has_code(error, tidemark_client::KafkaError::UNKNOWN_TOPIC_OR_PARTITION)
            }
            Self::Read(error) => matches!(error, ReadError::OffsetOutOfRange { .. }),
            Self::Produce(error) => error.retryable(),
            Self::Exact(_) | Self::Conflict(_) => false,
        }
    }
}

pub(crate) fn is_fenced(error: &ClientError) -> bool {
    FENCED.iter().any(|code| has_code(error, *code))
}
