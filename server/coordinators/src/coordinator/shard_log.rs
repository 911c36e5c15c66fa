//! Appends a shard's records to its partition, and queues the writes so that they are applied in the same order.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use tidemark_record::BatchBuilder;
use tokio::sync::mpsc;

use super::{error::CoordinatorError, state_machine::StateMachine};
use crate::{
    metrics::LogLimit,
    partition::{Append, AppendOptions, Partition, VerifiedAt},
};

/// The maximum number of uncommitted writes. Further writes are rejected.
pub(super) const WRITES_MAX: usize = 10_000;

/// The maximum total size of uncommitted writes.
const PENDING_BYTES_MAX: usize = 64 << 20;

/// Key and value of a record; no value is a tombstone.
pub type RecordBytes = (Vec<u8>, Option<Vec<u8>>);

/// A pending write and its description.
pub(super) struct PendingWrite<W> {
    pub append: Append,
    pub what: W,
    /// The size of the batch.
    pub bytes: usize,
}

/// The log of a shard during one leader epoch.
pub struct ShardLog<M: StateMachine> {
    pub(super) partition: Arc<Partition>,
    pub(super) epoch: i32,
    pub(super) queue: mpsc::Sender<PendingWrite<M::WriteContent>>,
    pub(super) batch_bytes_max: usize,
    /// Bytes that are appended and not settled yet.
    pub(super) pending_bytes: Arc<AtomicUsize>,
    pub(super) refusals: LogLimit,
}

impl<M: StateMachine> fmt::Debug for ShardLog<M> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("ShardLog").field("partition", &self.partition_index()).finish_non_exhaustive()
    }
}

impl<M: StateMachine> ShardLog<M> {
    /// The partition of the internal topic.
    pub fn partition_index(&self) -> i32 {
        self.partition.partition_index()
    }

    /// The leader epoch, which is also the coordinator epoch.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// See [`Partition::verify_transaction`].
    ///
    /// # Errors
    /// [`CoordinatorError::InvalidProducerEpoch`].
    pub fn verify_transaction(
        &self,
        producer_id: i64,
        producer_epoch: i16,
    ) -> Result<Option<VerifiedAt>, CoordinatorError> {
        self.partition.verify_transaction(producer_id, producer_epoch).map_err(|error| CoordinatorError::from(&error))
    }

    /// Appends records as one batch. Called under the shard's lock, so that the order of the log is that of the state.
    ///
    /// # Errors
    /// On an error, nothing was appended.
    pub fn append(&self, now_ms: i64, records: &[RecordBytes], what: M::WriteContent) -> Result<(), M::Error> {
        let mut builder = BatchBuilder::new();
        for (key, value) in records {
            builder.append_plain(now_ms, Some(key), value.as_deref());
        }
        self.append_batch(builder, &AppendOptions::coordinator(), what)
    }

    /// Appends a batch that was built by the caller, as [`Self::append`].
    ///
    /// # Errors
    /// On an error, nothing was appended.
    pub fn append_batch(
        &self,
        batch: BatchBuilder,
        options: &AppendOptions,
        what: M::WriteContent,
    ) -> Result<(), M::Error> {
        // An operator may have raised the topic's limit for a group with large metadata.
        if batch.size_in_bytes() > self.batch_bytes_max.max(self.partition.max_message_bytes()) {
            return Err(CoordinatorError::TooLarge.into());
        }
        let batch = batch.build().map_err(|_| CoordinatorError::Refused)?;
        self.append_under(&batch, options, what)
    }

    /// Like [`Self::append`], for an encoded batch such as a marker. The transaction checks may run later, when the
    /// batch reaches the log (see [`StateMachine::refused`]).
    ///
    /// # Errors
    /// On an error, nothing was appended.
    pub fn append_under(&self, batch: &Bytes, options: &AppendOptions, what: M::WriteContent) -> Result<(), M::Error> {
        // Reserve the queue slot first, because every appended write must be applied.
        let place = self.queue.try_reserve().map_err(|_| CoordinatorError::NotAvailable)?;
        if self.pending_bytes.load(Ordering::Relaxed) > PENDING_BYTES_MAX {
            return Err(CoordinatorError::NotAvailable.into());
        }
        let append = self.partition.append(batch, options).map_err(|error| {
            let refused = CoordinatorError::from(&error);
            if let Some(suppressed) = self.refusals.allow() {
                let partition = self.partition_index();
                tracing::warn!(partition, %error, %refused, suppressed, "{} could not be written", M::NAME);
            }
            refused
        })?;
        self.pending_bytes.fetch_add(batch.len(), Ordering::Relaxed);
        place.send(PendingWrite { append, what, bytes: batch.len() });
        Ok(())
    }
}
