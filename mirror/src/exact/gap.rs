//! Aborts the transactions that are open where a gap begins. Their markers may have been lost in the gap, and
//! `read_committed` consumers would wait for them forever. The abort markers take offsets from the gap.

use bytes::Bytes;

use super::{
    error::CopyError,
    links::{CopyHandle, Links},
    marker::abort_marker,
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
    let markers: Vec<Bytes> = (gap.from..gap.to)
        .zip(&open)
        .map(|(offset, open)| abort_marker(open, i16::try_from(open.producer_epoch).unwrap_or(i16::MAX), offset))
        .collect();
    if markers.len() < open.len() {
        let (topic, left) = (&copy.name, open.len() - markers.len());
        tracing::warn!(topic, partition, left, "transactions stay open: the gap has too few offsets for their markers");
    }
    if markers.is_empty() {
        return Ok(gap.from);
    }
    links.append(copy, partition, gap.from, markers.concat().into()).await
}
