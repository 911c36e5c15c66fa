//! Aborts the transactions of a copy whose markers compaction has removed at the source before they were copied. The
//! producer's next commit would otherwise commit their records in the copy, even if they were aborted.
//!
//! Compaction removes a marker only after all records of its transaction. If the source has none of the records left,
//! they were aborted or replaced by later ones, so an abort marker is right in both cases. It takes an offset that
//! compaction has freed. `gap` does the same for offsets that retention has deleted.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use tidemark_client::admin::ProducerState;
use tidemark_record::{BatchHeader, EndTransactionMarker, TransactionResult};

use super::{error::CopyError, links::CopyHandle, marker::abort, partition::Batches, topic::Clusters};
use crate::log_view::{LogView, split_batches};

/// The size of the fetches that look for a transaction's records after the first one.
const SEARCH_BYTES: i32 = 256 << 10;

/// A transactional control batch without a record is what compaction leaves of a marker. It ends no transaction.
pub(super) fn is_emptied_marker(header: &BatchHeader) -> bool {
    header.attributes.is_control() && header.records_count == 0
}

/// Adds the missing abort markers to batches that lack offsets. Returns whether the copy had open transactions.
pub(super) async fn restore_markers(
    clusters: &Clusters,
    source: LogView<'_>,
    source_start: i64,
    since_break: i64,
    copy: &CopyHandle,
    batches: &mut Batches,
) -> Result<bool, CopyError> {
    let partition = source.partition;
    // The empty append follows those in flight, so the producers below are as of this offset.
    if clusters.links.log_end(copy, partition).await? != batches.expected_end {
        return Err(CopyError::Stale);
    }
    let mut open = clusters.links.producers(copy, partition).await?;
    // A transaction that was copied again after a break has its first records before the source's offsets.
    open.retain(|producer| producer.transaction_start.is_some_and(|first| first >= since_break));
    let Some(first) = open.iter().filter_map(|producer| producer.transaction_start).min() else { return Ok(false) };
    let (mut offset, mut bytes_max) = (first.max(source_start), 1);
    while offset < batches.expected_end && !open.is_empty() {
        let fetched = source.fetch(offset, bytes_max).await;
        let headers = fetched.map_err(|error| CopyError::of_fetch(error, &source.topic.name))?.headers;
        let has_records = |header: &&BatchHeader| header.records_count > 0 && !header.attributes.is_control();
        for header in headers.iter().filter(has_records).filter(|header| header.base_offset < batches.expected_end) {
            open.retain(|one| {
                one.producer_id != header.producer_id || one.transaction_start > Some(header.base_offset)
            });
        }
        (offset, bytes_max) = (headers.last().ok_or(CopyError::Stale)?.next_offset(), SEARCH_BYTES);
    }
    if !open.is_empty() {
        let (topic, transactions) = (&copy.name, open.len());
        tracing::info!(topic, partition, transactions, "aborting transactions whose records the source has removed");
        batches.records = with_aborts(&batches.records, batches.expected_end, &open)?;
    }
    Ok(true)
}

/// Inserts an abort marker for each of the producers before its next batch.
fn with_aborts(records: &Bytes, mut next_offset: i64, producers: &[ProducerState]) -> Result<Bytes, CopyError> {
    let batches: Vec<_> = split_batches(records).collect();
    let mut waiting = in_need_of_offsets(&batches, next_offset, producers);
    let mut open = producers.to_vec();
    let mut output = BytesMut::with_capacity(records.len());
    for (header, mut batch) in batches {
        for offset in (next_offset..header.base_offset).take(waiting.len()) {
            waiting.pop_front().into_iter().for_each(|producer| output.extend_from_slice(&abort(producer, offset)));
        }
        if waiting.iter().any(|producer| producer.producer_id == header.producer_id) {
            break;
        }
        if let Some(index) = open.iter().position(|producer| producer.producer_id == header.producer_id) {
            let producer = ProducerState { last_timestamp_ms: header.max_timestamp, ..open.swap_remove(index) };
            if is_emptied_marker(&header) {
                batch = abort(&producer, header.base_offset);
            }
        }
        output.extend_from_slice(&batch);
        next_offset = header.next_offset();
    }
    match waiting.front() {
        None => Ok(output.freeze()),
        Some(producer) => Err(CopyError::Diverged(format!(
            "compaction at the source may have removed the end of the transaction of producer {}, and has left no \
             offset for an abort marker",
            producer.producer_id
        ))),
    }
}

/// Returns the producers whose markers may have had a missing offset, in the order of their next batches.
fn in_need_of_offsets<'a>(
    batches: &[(BatchHeader, Bytes)],
    first_offset: i64,
    producers: &'a [ProducerState],
) -> VecDeque<&'a ProducerState> {
    let ends = std::iter::once(first_offset).chain(batches.iter().map(|(header, _)| header.next_offset()));
    let Some(hole) = ends.zip(batches).position(|(end, (header, _))| header.base_offset > end) else {
        return VecDeque::new();
    };
    let aborts = |(header, batch): &(BatchHeader, Bytes)| {
        let marker = EndTransactionMarker::of(header, batch);
        is_emptied_marker(header) || marker.is_some_and(|marker| marker.result == TransactionResult::Abort)
    };
    let next_of = |producer: &ProducerState| {
        batches.iter().position(|(header, _)| header.producer_id == producer.producer_id).unwrap_or(usize::MAX)
    };
    let mut waiting: Vec<_> = producers.iter().map(|producer| (next_of(producer), producer)).collect();
    waiting.retain(|(next, _)| *next >= hole && !batches.get(*next).is_some_and(aborts));
    waiting.sort_by_key(|(next, _)| *next);
    waiting.into_iter().map(|(_, producer)| producer).collect()
}

#[cfg(test)]
mod tests {
    use tidemark_record::{BatchBuilder, builder};

    use super::*;

    fn producer(producer_id: i64) -> ProducerState {
        let (coordinator_epoch, transaction_start) = (None, Some(0));
        let (producer_epoch, last_sequence, last_timestamp_ms) = (0, 0, 5);
        ProducerState {
            producer_id,
            producer_epoch,
            last_sequence,
            last_timestamp_ms,
            coordinator_epoch,
            transaction_start,
        }
    }

    fn data(producer_id: i64, offset: i64) -> Bytes {
        let mut batch = BatchBuilder::new().producer(producer_id, 0, 1).transactional().base_offset(offset);
        batch.append_plain(5, Some(b"k"), Some(b"v"));
        batch.build().unwrap()
    }

    #[test]
    fn markers_take_free_offsets_before_the_next_batches_of_their_producers() {
        let marker = |producer_id, offset| abort(&producer(producer_id), offset);
        let emptied =
            builder::sealed(BatchHeader { records_count: 0, ..BatchHeader::parse(&marker(1, 10)).unwrap() }, &[]);
        for (index, (fetched, expected)) in [
            (vec![data(2, 11), data(1, 13)], Some(vec![marker(2, 10), data(2, 11), marker(1, 12), data(1, 13)])),
            (vec![data(1, 10), data(3, 12)], Some(vec![data(1, 10), marker(2, 11), data(3, 12)])),
            (vec![marker(1, 11), data(2, 12)], Some(vec![marker(2, 10), marker(1, 11), data(2, 12)])),
            (vec![emptied, data(1, 11)], Some(vec![marker(1, 10), data(1, 11)])),
            (vec![data(1, 11), data(2, 12)], None),
        ]
        .into_iter()
        .enumerate()
        {
            let restored = with_aborts(&fetched.concat().into(), 10, &[producer(1), producer(2)]);
            assert_eq!(restored.ok(), expected.map(|batches| batches.concat().into()), "case {index}");
        }
    }
}
