//! Errors that all coordinators share.

use crate::partition::AppendError;

/// Why a shard cannot serve a request or write its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CoordinatorError {
    /// The state is still loading, and the client should retry.
    #[error("the coordinator is loading")]
    LoadInProgress,
    /// Another broker leads the partition, or took over during a write.
    #[error("this is not the correct coordinator")]
    NotCoordinator,
    /// The shard cannot write at the moment, or a write timed out and its outcome is unknown.
    #[error("the coordinator is not available")]
    NotAvailable,
    /// The records exceed the maximum batch size.
    #[error("the records are too large for a batch")]
    TooLarge,
    /// The batch has a stale producer epoch.
    #[error("the producer's epoch is not valid any more")]
    InvalidProducerEpoch,
    /// The batch does not match the state of the producer's transaction.
    #[error("the partition is not in the producer's transaction")]
    InvalidTxnState,
    /// The marker comes from a coordinator that has been replaced.
    #[error("another broker coordinates the transaction")]
    TransactionCoordinatorFenced,
    /// The log refused the records.
    #[error("the records could not be written")]
    Refused,
}

/// Maps an append error to a coordinator error as Kafka does.
impl From<&AppendError> for CoordinatorError {
    fn from(error: &AppendError) -> Self {
        match error {
            AppendError::NotEnoughReplicas { .. } | AppendError::NotEnoughReplicasAfterAppend { .. } => {
                Self::NotAvailable
            }
            AppendError::NotLeader | AppendError::Storage(_) => Self::NotCoordinator,
            AppendError::MessageTooLarge { .. } => Self::TooLarge,
            AppendError::InvalidProducerEpoch(_) => Self::InvalidProducerEpoch,
            AppendError::InvalidTxnState(_) => Self::InvalidTxnState,
            AppendError::TransactionCoordinatorFenced(_) => Self::TransactionCoordinatorFenced,
            _ => Self::Refused,
        }
    }
}

impl CoordinatorError {
    /// Whether a transaction check failed, in which case the batch is certainly not in the log.
    pub(super) fn is_refusal(self) -> bool {
        matches!(self, Self::InvalidProducerEpoch | Self::InvalidTxnState | Self::TransactionCoordinatorFenced)
    }
}
