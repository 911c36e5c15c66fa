//! The requests and responses of the transaction coordinator, independent of the wire format.

use super::{state::TransactionState, transaction::TopicPartitions, version::TransactionVersion};

/// A producer id with its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdentity {
    /// The id.
    pub id: i64,
    /// The epoch.
    pub epoch: i16,
}

/// An InitProducerId request from a producer that starts or recovers from an error.
#[derive(Debug, Clone)]
pub struct InitProducerId {
    /// The transactional id.
    pub transactional_id: String,
    /// The transaction timeout.
    pub timeout_ms: i32,
    /// The id and epoch of a recovering producer (KIP-360).
    pub former: Option<ProducerIdentity>,
}

/// An AddPartitionsToTxn request, which adds or verifies partitions.
#[derive(Debug, Clone)]
pub struct AddPartitions {
    /// The transactional id.
    pub transactional_id: String,
    /// The producer that owns the transaction.
    pub producer: ProducerIdentity,
    /// The partitions.
    pub partitions: TopicPartitions,
    /// The client's transaction version.
    pub version: TransactionVersion,
}

/// An EndTxn request.
#[derive(Debug, Clone)]
pub struct EndTransaction {
    /// The transactional id.
    pub transactional_id: String,
    /// The producer that owns the transaction.
    pub producer: ProducerIdentity,
    /// True to commit, false to abort.
    pub commit: bool,
    /// The client's transaction version.
    pub version: TransactionVersion,
}

/// A transactional id as DescribeTransactions shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionDescription {
    /// The producer.
    pub producer: ProducerIdentity,
    /// The state of the transaction.
    pub state: TransactionState,
    /// How long a transaction may take, in milliseconds.
    pub timeout_ms: i32,
    /// The start of the current or last transaction in milliseconds since 1970, or -1.
    pub start_ms: i64,
    /// The partitions of the current transaction.
    pub partitions: TopicPartitions,
}

/// The filters of ListTransactions. An empty filter matches everything.
#[derive(Debug, Clone, Default)]
pub struct TransactionFilter {
    /// The state names to include.
    pub states: Vec<String>,
    /// The producer ids to include.
    pub producer_ids: Vec<i64>,
    /// Includes only ids whose current or last transaction started more than this long ago.
    pub longer_than_ms: Option<i64>,
}

/// A transactional id in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedTransaction {
    /// The id.
    pub transactional_id: String,
    /// The producer id.
    pub producer_id: i64,
    /// The state of the transaction.
    pub state: TransactionState,
}
