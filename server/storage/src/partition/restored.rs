//! Fills a partition from a backup. `mirrored` validates the batches.

use std::sync::Arc;

use bytes::Bytes;
use tidemark_record::{BatchHeader, EndTransactionMarker, TransactionResult, builder::sealed};
use tidemark_wire::slice::Slice;

use super::{AppendError, Partition, settings::PartitionSettings};
use crate::{
    log::ManifestChange,
    metadata::{Restore, Topic},
};

impl PartitionSettings {
    pub(super) fn follow_restore(&mut self, topic: &Topic, restore: Restore) {
        self.is_retention_paused =
            restore != Restore::None && !topic.restored_ends.is_empty() || topic.undo.is_loading();
        self.undo.clone_from(&topic.undo);
        self.restored_ends.clone_from(&topic.restored_ends);
        self.restored_epoch = topic.restored_epoch;
        if restore.is_loading() || topic.undo.is_loading() {
            // The limit may have been lowered after a batch was written.
            self.max_message_bytes = usize::MAX;
        }
    }
}

impl Partition {
    /// Returns the offset up to which the records come from a backup.
    pub fn restored_end(&self) -> Option<i64> {
        self.settings.load().restored_ends.get(self.partition_index() as usize).copied()
    }

    /// Returns whether a leader epoch is one of the cluster from which the backup was made.
    pub fn is_before_restore(&self, epoch: i32) -> bool {
        (0..self.settings.load().restored_epoch).contains(&epoch)
    }

    /// Appends batches if the log ends at `expected_end`, and returns its committed end in either case.
    ///
    /// # Errors
    /// Those of [`Self::append_mirrored`].
    pub async fn append_restored(&self, expected_end: i64, records: &Bytes) -> Result<i64, AppendError> {
        if self.committed_log_end().await? == expected_end && !records.is_empty() {
            self.wait_for_capacity_for(records.len()).await;
            for append in self.append_mirrored(expected_end, records)? {
                append.done().await?;
            }
        }
        self.committed_log_end().await
    }

    /// Adds consecutive slices of a recovery point. A batch without records moves the end of the log behind them.
    #[doc(hidden)]
    pub async fn restore_slices(self: &Arc<Self>, mut slices: Vec<Slice>) -> Result<(), AppendError> {
        let (epoch, log_end) = (self.leader_epoch(), self.committed_log_end().await?);
        let tiered_end = || self.replica.with_log(|log| log.manifest().end);
        let after = tiered_end()?;
        slices.retain(|slice| slice.end > after);
        let Some(end) = slices.last().map(|last| last.end) else { return Ok(()) };
        // A new leader may not have applied the earlier slices yet, so the error allows a retry.
        if after > 0 && slices[0].start != after {
            return Err(AppendError::NotLeader);
        }
        if log_end < end {
            let header = BatchHeader { base_offset: end - 1, last_offset_delta: 0, ..BatchHeader::EMPTY };
            if self.append_restored(log_end, &sealed(header, &[])).await? < end {
                return Err(AppendError::NotLeader);
            }
        }
        self.change_manifest(ManifestChange::Add { after, slices, are_restored: true }, epoch).await?;
        if tiered_end()? >= end { Ok(()) } else { Err(AppendError::NotLeader) }
    }

    /// Aborts the open transactions that no coordinator will end, and returns the new end. Those of a mirrored copy get
    /// their markers from its source.
    ///
    /// # Errors
    /// Those of [`Self::append_mirrored`].
    pub async fn abort_restored_transactions(&self) -> Result<i64, AppendError> {
        let mut end = self.committed_log_end().await?;
        let settings = self.settings.load_full();
        let known = settings.undo.origin.as_ref().map_or(&[][..], |origin| &origin.open_producers);
        let all_open = self.producers().into_iter().filter(|producer| producer.current_txn_start_offset >= 0);
        for open in all_open.filter(|open| !settings.is_copy && !known.contains(&open.producer_id)) {
            let marker = EndTransactionMarker {
                result: TransactionResult::Abort,
                coordinator_epoch: open.coordinator_epoch.max(0),
            };
            let batch = marker.batch(open.producer_id, open.producer_epoch, open.last_timestamp.max(0));
            // The checksum does not cover the base offset.
            end = self.append_restored(end, &[&end.to_be_bytes(), &batch[size_of::<i64>()..]].concat().into()).await?;
        }
        Ok(end)
    }
}
