//! Makes the copy of one of Tidemark's own tables equal to its source, by appending the rows that differ. A replay of the
//! source would bring old values back for a moment, and an empty copy would refuse logins meanwhile.

use tidemark_client::{CompactedTable, RowChanges};
use tidemark_record::builder::BatchBuilder;

use super::Search;
use crate::exact::{CopyError, CopyHandle, Links};

const BATCH_BYTES: usize = 512 << 10;

/// Returns the offsets at which the source and the copy continue. The source's last batch is copied once more, because a
/// further break can be noticed only by a batch that both have.
pub(super) async fn make_equal(
    links: &Links,
    handle: &CopyHandle,
    search: &Search<'_>,
) -> Result<(i64, i64), CopyError> {
    let last =
        if search.at_source.is_empty() { None } else { search.source.header_at(search.at_source.end - 1).await? };
    let [source, copy] =
        [search.source, search.copy].map(|log| CompactedTable::new(log.client.clone(), &log.topic.name, log.partition));
    tokio::try_join!(source.catch_up(), copy.catch_up())?;
    let changes: RowChanges = {
        let (wanted, present) = (source.rows(), copy.rows());
        let removed = present.keys().filter(|key| !wanted.contains_key(*key)).map(|key| (key.clone(), None));
        let changed = wanted.iter().filter(|(key, row)| present.get(*key) != Some(row));
        changed.map(|(key, row)| (key.clone(), Some(row.clone()))).chain(removed).collect()
    };
    let (mut end, mut changes, now_ms) =
        (search.in_copy.end, changes.iter(), search.copy.client.environment().now_ms());
    while changes.len() > 0 {
        let mut batch = BatchBuilder::new().base_offset(end);
        while batch.size_in_bytes() < BATCH_BYTES
            && let Some((key, row)) = changes.next()
        {
            batch.append_plain(now_ms, Some(key.as_bytes()), row.as_deref());
        }
        let batch = batch.build().map_err(|error| CopyError::Retry(error.to_string()))?;
        end = links.append(handle, search.copy.partition, end, batch).await?;
    }
    Ok((last.map_or(search.at_source.end, |last| last.base_offset), end))
}
