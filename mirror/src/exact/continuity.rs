//! Detects a source that was restored from a backup and has used the same offsets and leader epochs for other records.
//!
//! The last batch that the source has below the copy's end must be the one that was copied. Usually two digests show
//! that. Each side compacts on its own, so batches with other digests are fetched and compared by their headers.

use std::{ops::Range, sync::Arc};

use tidemark_client::{Client, ReadError, cluster::TopicMetadata};
use tidemark_record::BatchHeader;

use crate::{fingerprint::Fingerprint, lookup::fetch_at};

/// A cluster and one of its topics.
pub(crate) type Log<'a> = (&'a Client, &'a Arc<TopicMetadata>);

/// Returns an offset at which the source has other records than the copy. `copied` are the copied offsets that the
/// source has not deleted. The result is `None` if either side has deleted the evidence.
///
/// # Errors
/// A request failed and can be retried.
pub(crate) async fn find_fork(
    source: Log<'_>,
    copy: Log<'_>,
    partition: i32,
    copied: Range<i64>,
) -> Result<Option<i64>, ReadError> {
    if copied.is_empty() {
        return Ok(None);
    }
    match compare_last_batch(source, copy, partition, copied).await {
        Err(error) if !error.retryable() => Ok(None),
        result => result,
    }
}

async fn compare_last_batch(
    source: Log<'_>,
    copy: Log<'_>,
    partition: i32,
    copied: Range<i64>,
) -> Result<Option<i64>, ReadError> {
    let last = copied.end - 1;
    let (original, copied_batch) = tokio::try_join!(
        source.0.digest_batches(source.1, partition, last..copied.end),
        copy.0.digest_batches(copy.1, partition, last..copied.end),
    )?;
    if original == copied_batch && original.base_offset.is_some() {
        return Ok(None);
    }
    let mut original = header_at(source, partition, last).await?;
    if original.is_none() {
        let Some(earlier) = last_batch_in(source, partition, copied.start..last).await? else { return Ok(None) };
        original = header_at(source, partition, earlier).await?;
    }
    let Some(original) = original else { return Ok(None) };
    let offset = original.last_offset().min(last);
    let differs = |copied: &BatchHeader| !Fingerprint::of(copied).may_be(&Fingerprint::of(&original));
    Ok(header_at(copy, partition, offset).await?.filter(differs).map(|_| offset))
}

/// Returns the header of the batch that spans an offset.
async fn header_at((client, topic): Log<'_>, partition: i32, offset: i64) -> Result<Option<BatchHeader>, ReadError> {
    let stored = fetch_at(client, topic, partition, offset, 1).await?;
    Ok(stored.headers.first().filter(|header| header.base_offset <= offset).copied())
}

/// Returns the last offset of the last batch in a range. It looks back in growing steps, and then halves the step that
/// has found a batch.
async fn last_batch_in(
    (client, topic): Log<'_>,
    partition: i32,
    mut offsets: Range<i64>,
) -> Result<Option<i64>, ReadError> {
    let (mut step, mut has_found) = (1_i64, false);
    while !offsets.is_empty() {
        let from = offsets.end.saturating_sub(step).max(offsets.start);
        match client.digest_batches(topic, partition, from..offsets.end).await?.base_offset {
            Some(_) if from + 1 == offsets.end => return Ok(Some(from)),
            Some(_) => (step, has_found) = ((offsets.end - from) / 2, true),
            None => (step, offsets.end) = (if has_found { step } else { step.saturating_mul(2) }, from),
        }
    }
    Ok(None)
}
