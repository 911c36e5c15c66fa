//! The transaction coordinator: which transaction a transactional id has, who may go on with it, how it ends. State in memory,
//! rebuilt from `__transaction_state`, whose records are Kafka's own.
//!
//! ```text
//! TxnCoordinator ─▶ Shard (one per partition of __transaction_state) ─▶ Led ─▶ Transaction (pure)
//!       │                                                               │
//!       └◀── Errands: markers to be written, transactions out of time ◀─┘
//! ```
//! ```text
//! Empty ─▶ Ongoing ─▶ PrepareCommit ──markers in every partition──▶ CompleteCommit ─▶ Ongoing, Empty
//!             └─────▶ PrepareAbort ───markers in every partition──▶ CompleteAbort ──▶ Ongoing, Empty
//! ```
//! Shards, their log and their tasks are those of `coordinator`: a transaction has a state once its record is committed. From
//! `Prepare…` on nothing can change how it ends: whoever leads the partition next writes the markers again.
//!
//! Tasks: one that runs the errands. Bounds: those of `coordinator`, and 8 MiB of transactional ids per shard. Not here: the
//! wire and the way to other brokers (`api`), offsets of groups (`group`), what a partition makes of a marker (`partition`).

mod config;
mod coordinator;
mod error;
mod expiry;
mod jobs;
mod message;
mod outside;
mod record;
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
pub use outside::{Marker, MarkersLeft, Outside, Replaced};
pub use state::TransactionState;
pub use transaction::{TopicPartitions, add_all};
pub use version::TransactionVersion;
