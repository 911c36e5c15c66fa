//! Errors of the transaction coordinator, with one variant per Kafka error code. `api` maps them to the codes.

use crate::coordinator::CoordinatorError;

/// Why the coordinator rejected a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum TxnError {
    /// UNKNOWN_SERVER_ERROR (-1): the log rejected the record.
    #[error("the transaction's record could not be written")]
    Unknown,
    /// COORDINATOR_LOAD_IN_PROGRESS (14).
    #[error("the coordinator is loading")]
    CoordinatorLoadInProgress,
    /// COORDINATOR_NOT_AVAILABLE (15).
    #[error("the coordinator is not available")]
    CoordinatorNotAvailable,
    /// NOT_COORDINATOR (16).
    #[error("this is not the correct coordinator")]
    NotCoordinator,
    /// INVALID_REQUEST (42).
    #[error("the transactional id must not be empty")]
    InvalidRequest,
    /// INVALID_TXN_STATE (48).
    #[error("the operation is not allowed in the transaction's current state")]
    InvalidTxnState,
    /// INVALID_PRODUCER_ID_MAPPING (49).
    #[error("the producer id is not assigned to this transactional id")]
    InvalidProducerIdMapping,
    /// INVALID_TRANSACTION_TIMEOUT (50).
    #[error("the timeout is not within the broker's limits")]
    InvalidTransactionTimeout,
    /// CONCURRENT_TRANSACTIONS (51): the producer should retry soon.
    #[error("another change of the transaction is under way")]
    ConcurrentTransactions,
    /// PRODUCER_FENCED (90).
    #[error("a newer producer has the transactional id")]
    ProducerFenced,
    /// TRANSACTIONAL_ID_NOT_FOUND (105).
    #[error("there is no such transactional id")]
    TransactionalIdNotFound,
    /// TRANSACTION_ABORTABLE (120): the transaction has to be aborted.
    #[error("the partition does not belong to the transaction")]
    TransactionAbortable,
}

impl From<CoordinatorError> for TxnError {
    fn from(error: CoordinatorError) -> Self {
        match error {
            CoordinatorError::LoadInProgress => Self::CoordinatorLoadInProgress,
            CoordinatorError::NotCoordinator => Self::NotCoordinator,
            CoordinatorError::NotAvailable => Self::CoordinatorNotAvailable,
            // This includes the errors for batches with a producer id, which this coordinator never writes.
            _ => Self::Unknown,
        }
    }
}
