//! Aborts the transactions that are open where a gap begins. Their markers may have been lost in the gap, and
//! `read_committed` consumers would wait for them forever. The abort markers take offsets from the gap.

use bytes::Bytes;

use super::{
    error::CopyError,
    links::{CopyHandle, Links},
    marker::abort,
};
use crate::history::Gap;

/// Aborts the open transactions of a partition of the copy, and returns its new log end offset.
pub(super) async fn abort_transactions(
    links: &Links,
    copy: &CopyHandle,
    partition: i32,
    gap: Gap,
) -> Result<i64, CopyError> {
    let mut open = links.producers(copy, partition).await?;
    open.retain(|producer| producer.transaction_start.is_some());
    open.sort_by_key(|producer| producer.transaction_start);
    let markers: Vec<Bytes> = (gap.from..gap.to).zip(&open).map(|(offset, open)| abort(open, offset)).collect();
    if markers.len() < open.len() {
        // The next commit of a producer would commit a transaction that stays open, even if it was aborted.
        return Err(CopyError::Diverged(format!(
            "the source has deleted offsets {} to {} of partition {partition}, which are too few for the abort markers \
             of {} open transactions",
            gap.from,
            gap.to - 1,
            open.len()
        )));
    }
    let Some(from) = open.first().and_then(|oldest| oldest.transaction_start) else { return Ok(gap.from) };
    let end = links.append(copy, partition, gap.from, markers.concat().into()).await?;
    let (copy, transactions) = (&copy.name, open.len());
    tracing::warn!(copy, partition, from, transactions, "the copy has aborted transactions whose markers are lost");
    Ok(end)
}
