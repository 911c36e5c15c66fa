//! Keeps transactions whole across a break. The copy aborts all that are open, because the former source will never end
//! them. One that the present source still has open is copied again from its beginning.

use std::{collections::BTreeMap, ops::Range};

use bytes::BytesMut;
use tidemark_client::{Isolation, wire::continuation::OffsetMap};

use super::Search;
use crate::{
    Gap,
    exact::{CopyError, CopyHandle, Links, gap::abort_transactions},
    log_view::{split_batches, write_at},
};

const FETCH_BYTES: i32 = 1 << 20;

/// Aborts the open transactions of a partition, and returns its end.
pub(super) async fn abort_open(links: &Links, copy: &CopyHandle, partition: i32) -> Result<i64, CopyError> {
    let from = links.log_end(copy, partition).await?;
    abort_transactions(links, copy, partition, Gap { from, to: i64::MAX, found_ms: 0 }).await
}

/// Does the same in partitions that have no source any more.
pub(in crate::exact) async fn abort_in_partitions(
    links: &Links,
    copy: &CopyHandle,
    partitions: Range<i32>,
) -> Result<(), CopyError> {
    for partition in partitions {
        abort_open(links, copy, partition).await?;
    }
    Ok(())
}

/// Appends the earlier batches of the transactions that are open at the map's source offset and aborted in the copy.
/// Returns the end of the copy.
pub(super) async fn repeat_unfinished(
    links: &Links,
    copy: &CopyHandle,
    search: &Search<'_>,
    map: &OffsetMap,
) -> Result<i64, CopyError> {
    let (mut starts, mut end) = (aborted_starts(search, map).await?, map.copy_offset);
    // The first pass moves each start behind the producer's last marker, and the second copies.
    for copies in [false, true] {
        let mut offset = starts.values().min().map_or(map.source_offset, |first| search.at_source.start.max(*first));
        while offset < map.source_offset {
            let (stored, mut records, expected_end) =
                (search.source.fetch(offset, FETCH_BYTES).await?, BytesMut::new(), end);
            offset = stored.headers.last().ok_or(CopyError::Stale)?.next_offset();
            for (header, batch) in
                split_batches(&stored.records).filter(|(header, _)| header.attributes.is_transactional())
            {
                match starts
                    .get_mut(&header.producer_id)
                    .filter(|start| (**start..map.source_offset).contains(&header.base_offset))
                {
                    Some(start) if header.attributes.is_control() => *start = header.next_offset(),
                    Some(_) if copies => {
                        write_at(&mut records, end, &batch);
                        end += header.next_offset() - header.base_offset;
                    }
                    _ => {}
                }
            }
            if !records.is_empty() {
                links.append(copy, map.partition, expected_end, records.freeze()).await?;
            }
        }
    }
    Ok(end)
}

/// Returns where at the source the transactions may begin that the copy has aborted after the last common record, by
/// producer id.
async fn aborted_starts(search: &Search<'_>, map: &OffsetMap) -> Result<BTreeMap<i64, i64>, CopyError> {
    let (mut starts, mut followed) = (BTreeMap::new(), None::<Vec<i64>>);
    for span in map.current_spans().iter().rev().skip(1).take_while(|span| span.in_copy().end > search.in_copy.start) {
        let (name, last) = (&search.copy.topic.name, span.in_copy().end - 1);
        let fetched = search.copy.client.fetch_existing(name, map.partition, last, 1, Isolation::ReadCommitted).await?;
        let mut earlier = Vec::new();
        for &(producer, first) in fetched.aborted_transactions() {
            if first <= last && followed.as_ref().is_none_or(|followed| followed.contains(&producer)) {
                starts.insert(producer, first.max(span.copy_offset) - span.shift());
                earlier.extend((first < span.copy_offset).then_some(producer));
            }
        }
        if earlier.is_empty() {
            break;
        }
        followed = Some(earlier);
    }
    Ok(starts)
}
