//! The transaction coordinator. Its state is in memory and is rebuilt from `__transaction_state`, which has Kafka's
//! record formats.
//!
//! ```text
//! TxnCoordinator ─▶ Shard (one per partition of __transaction_state) ─▶ TxnShard ─▶ Transaction
//!       │                                                               │
//!       └◀── JobQueue: markers to write, transactions to abort ◀────────┘
//!
//! Empty ─▶ Ongoing ─▶ PrepareCommit ──markers in every partition──▶ CompleteCommit ─▶ Ongoing, Empty
//!             └─────▶ PrepareAbort ───markers in every partition──▶ CompleteAbort ──▶ Ongoing, Empty
//! ```
//!
//! `coordinator` provides the shards, their logs and their tasks. A state change takes effect once its record is
//! committed. From a `Prepare…` state on the outcome is final, and a new leader writes the markers again.
//!
//! One task runs the jobs. Besides the limits of `coordinator`, each shard holds at most 8 MiB of transactional ids.
//! `api` handles the wire format and reaches other brokers, `group` handles transactional offsets, and `partition`
//! applies markers.

mod config;
mod coordinator;
mod error;
mod expiry;
mod jobs;
mod message;
mod pause;
mod record;
mod services;
mod shard;
mod state;
mod transaction;
mod version;

#[cfg(test)]
mod tests;

pub use config::TxnConfig;
pub use coordinator::{TRANSACTIONS_TOPIC, TxnCoordinator};
pub use error::TxnError;
pub use message::{
    AddPartitions, EndTransaction, InitProducerId, ListedTransaction, ProducerIdentity, TransactionDescription,
    TransactionFilter,
};
pub use services::{CoordinatorFenced, Marker, PendingMarkers, TxnServices};
pub use state::TransactionState;
pub use transaction::{TopicPartitions, add_all};
pub use version::TransactionVersion;
