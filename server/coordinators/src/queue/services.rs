//! What share partitions need from other brokers. `api` implements it.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tidemark_wire::{
    queue::{QueueState, UpdateQueueStateRequest},
    queue_links::UpdateQueueTransactionRequest,
};

use super::QueueError;

/// What a topic for dead letters accepts and keeps.
#[derive(Debug, Clone, Copy)]
pub struct DeadLetterLimits {
    pub partitions: i32,
    pub batch_bytes_max: usize,
    /// A letter with an older timestamp would be refused, or be removed early.
    pub age_max_ms: i64,
}

/// The cluster, as share partitions see it. Errors of the type `String` are for operators.
pub trait QueueServices: Send + Sync {
    /// Sends a request to the group's coordinator, once.
    fn update_state(&self, request: UpdateQueueStateRequest) -> BoxFuture<'_, Result<QueueState, QueueError>>;

    /// Sends a request to the group's coordinator, once. Returns whether the transaction has committed.
    fn update_transaction<'a>(
        &'a self,
        request: &'a UpdateQueueTransactionRequest,
    ) -> BoxFuture<'a, Result<bool, QueueError>>;

    /// Checks that a topic takes a group's dead letters from `source`, and creates it if the broker's settings allow that.
    fn prepare_dead_letters<'a>(
        &'a self,
        group_id: &'a str,
        source: &'a str,
        topic: &'a str,
    ) -> BoxFuture<'a, Result<DeadLetterLimits, String>>;

    /// Appends a batch, and waits for its commit.
    fn append<'a>(&'a self, topic: &'a str, partition: i32, batch: Bytes) -> BoxFuture<'a, Result<(), String>>;
}
