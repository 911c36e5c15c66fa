//! Writes transactional offsets and their markers. `offset_store` applies them.

use bytes::Bytes;
use tidemark_record::{BatchBuilder, BatchHeader, EndTransactionMarker, TransactionResult};
use tokio::sync::oneshot;

use super::{
    error::GroupError,
    message::OffsetsTransaction,
    pending_write::GroupWrite,
    shard::{GroupShard, OperationContext},
};
use crate::{coordinator::RecordBytes, partition::AppendOptions};

/// A coordinator's batches have no sequence.
const NO_SEQUENCE: i32 = -1;

impl GroupShard {
    /// Appends records in a producer's transaction.
    pub(super) fn append_in(
        &self,
        transaction: OffsetsTransaction,
        records: &[RecordBytes],
        what: GroupWrite,
        at: OperationContext<'_>,
    ) -> Result<(), GroupError> {
        let OffsetsTransaction { producer_id, producer_epoch, verified } = transaction;
        let mut batch = BatchBuilder::new().producer(producer_id, producer_epoch, NO_SEQUENCE).transactional();
        for (key, value) in records {
            batch.append_plain(at.now.wall_ms, Some(key), value.as_deref());
        }
        let options = AppendOptions::coordinator();
        self.log.append_batch(batch, &verified.map_or(options, |verified| options.verified(verified)), what)
    }

    /// Appends a transaction marker. It is applied to the offsets once it is committed.
    pub fn write_marker(
        &self,
        marker: &Bytes,
        options: &AppendOptions,
    ) -> Result<oneshot::Receiver<Result<(), GroupError>>, GroupError> {
        let header = BatchHeader::parse(marker).map_err(|_| GroupError::Unknown)?;
        let decoded = EndTransactionMarker::of(&header, marker).ok_or(GroupError::Unknown)?;
        let (done, judged) = oneshot::channel();
        let committed = decoded.result == TransactionResult::Commit;
        let what = GroupWrite::Marker { producer_id: header.producer_id, committed, done };
        self.log.append_under(marker, options, what)?;
        Ok(judged)
    }
}
