//! Detects a source that was restored from a backup and has used the same offsets and leader epochs for other records.
//!
//! The last batch that the source has below the copy's end must be the one that was copied. Usually two digests show
//! that. Each side compacts on its own, so batches with other digests are fetched and compared by their headers.

use std::ops::Range;

use tidemark_client::{ReadError, wire::continuation::OffsetMap};
use tidemark_record::BatchHeader;

use crate::{fingerprint::Fingerprint, log_view::LogView};

/// Returns an offset at which the source, whose log starts at `source_start`, has other records than the copy, which
/// ends at `copy_end`. The result is `None` if either side has deleted the evidence.
///
/// # Errors
/// A request failed and can be retried.
pub(crate) async fn find_fork(
    source: LogView<'_>,
    copy: LogView<'_>,
    map: &OffsetMap,
    source_start: i64,
    copy_end: i64,
) -> Result<Option<i64>, ReadError> {
    let spans = map.spans.iter().cloned().chain([map.last_span(copy_end)]);
    let kept = spans.filter(|span| span.is_current && span.len > 0 && span.at_source().end > source_start);
    let Some(last) = kept.max_by_key(|span| span.source_offset) else { return Ok(None) };
    match compare_last_batch(
        source,
        copy.shifted(last.shift()),
        last.source_offset.max(source_start)..last.at_source().end,
    )
    .await
    {
        Err(error) if !error.retryable() => Ok(None),
        result => result,
    }
}

async fn compare_last_batch(
    source: LogView<'_>,
    copy: LogView<'_>,
    copied: Range<i64>,
) -> Result<Option<i64>, ReadError> {
    let last = copied.end - 1;
    let (original, copied_batch) = tokio::try_join!(source.digest(last..copied.end), copy.digest(last..copied.end))?;
    if original == copied_batch && original.base_offset.is_some() {
        return Ok(None);
    }
    let mut original = source.header_at(last).await?;
    if original.is_none() {
        let Some(earlier) = last_batch_in(source, copied.start..last).await? else { return Ok(None) };
        original = source.header_at(earlier).await?;
    }
    let Some(original) = original else { return Ok(None) };
    let offset = original.last_offset().min(last);
    let differs = |copied: &BatchHeader| !Fingerprint::of(copied).may_be(&Fingerprint::of(&original));
    Ok(copy.header_at(offset).await?.filter(differs).map(|_| offset))
}

/// Returns the last offset of the last batch in a range. It looks back in growing steps, and then halves the step that
/// has found a batch.
async fn last_batch_in(log: LogView<'_>, mut offsets: Range<i64>) -> Result<Option<i64>, ReadError> {
    let (mut step, mut has_found) = (1_i64, false);
    while !offsets.is_empty() {
        let from = offsets.end.saturating_sub(step).max(offsets.start);
        match log.digest(from..offsets.end).await?.base_offset {
            Some(_) if from + 1 == offsets.end => return Ok(Some(from)),
            Some(_) => (step, has_found) = ((offsets.end - from) / 2, true),
            None => (step, offsets.end) = (if has_found { step } else { step.saturating_mul(2) }, from),
        }
    }
    Ok(None)
}
