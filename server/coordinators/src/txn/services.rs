//! The services that the transaction coordinator needs from other modules and brokers. `api` implements them.

use std::fmt;

use futures_util::future::BoxFuture;

use super::{error::TxnError, message::ProducerIdentity, transaction::TopicPartitions, version::TransactionVersion};

/// The marker that tells a partition the outcome of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    /// The producer that owns the transaction.
    pub producer: ProducerIdentity,
    /// True for a commit, false for an abort.
    pub commit: bool,
    /// The leader epoch of the coordinator's partition, which lets partitions fence a replaced coordinator.
    pub coordinator_epoch: i32,
    /// The client's transaction version.
    pub version: TransactionVersion,
}

/// Partitions that do not have a marker yet.
#[derive(Debug, Default)]
pub struct PendingMarkers {
    /// The partitions that were unreachable or failed to write the marker.
    pub unwritten: TopicPartitions,
    /// The partitions that are missing from this broker's metadata, because they are deleted or not known yet.
    pub unknown: TopicPartitions,
}

/// Another coordinator has taken over: a marker was refused permanently.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("another coordinator has taken over")]
pub struct CoordinatorFenced;

/// Allocates producer ids and writes markers for the coordinator.
pub trait TxnServices: fmt::Debug + Send + Sync {
    /// Allocates an unused producer id.
    fn new_producer_id(&self) -> BoxFuture<'_, Result<i64, TxnError>>;

    /// Waits until this broker's metadata has every change from before the call. Returns false if no controller answers.
    fn await_current_metadata(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { true })
    }

    /// Writes a marker to the leaders of the partitions and waits for the commits. Returns the partitions that still
    /// lack it.
    fn write_marker(
        &self,
        marker: Marker,
        partitions: TopicPartitions,
    ) -> BoxFuture<'_, Result<PendingMarkers, CoordinatorFenced>>;
}
