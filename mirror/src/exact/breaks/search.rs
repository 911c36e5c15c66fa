//! Finds the records of a source that its copy has already. It only reads.
//!
//! An older or a newer image of a log has its records at the offsets that they always had, so each span of that log is
//! searched by halving. A source that is itself a copy is filled again from below, perhaps at other offsets, so its
//! batches are also looked up by their content.

use std::{
    collections::HashMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use tidemark_client::{
    Isolation,
    admin::OffsetSpec,
    wire::{
        continuation::{OffsetMap, SPANS_MAX, Span},
        undo::RESTORED_EPOCH_MIN,
    },
};
use tidemark_record::batch::BatchHeader;

use crate::{exact::CopyError, fingerprint::Fingerprint, history::History, log_view::LogView};

/// A probe passes this many batches that compaction has changed or removed on one side.
const SKIPS_MAX: usize = 32;
const SCAN_FETCH_BYTES: i32 = 256 << 10;
/// After scans have read this much of one partition in vain, its records are repeated rather than looked up.
const SCAN_BYTES_MAX: usize = 256 << 20;

/// The bytes that the scans of one partition have read in vain. Clones share the number.
#[derive(Debug, Clone, Default)]
pub(in crate::exact) struct ScanBudget(Arc<AtomicUsize>);

impl ScanBudget {
    pub fn is_spent(&self) -> bool {
        self.0.load(Ordering::Relaxed) >= SCAN_BYTES_MAX
    }
}

/// The result of comparing one batch.
#[derive(PartialEq, Eq)]
enum Probe {
    /// Both sides have it, and this offset follows.
    Equal(i64),
    Different,
    /// Retention or compaction has left nothing to compare.
    Unknown,
}

/// A partition and its copy, with the offsets that each has.
pub(in crate::exact) struct Search<'a> {
    pub source: LogView<'a>,
    pub copy: LogView<'a>,
    pub at_source: Range<i64>,
    pub in_copy: Range<i64>,
}

impl<'a> Search<'a> {
    pub async fn new(source: LogView<'a>, copy: LogView<'a>) -> Result<Self, CopyError> {
        let (at_source, in_copy) =
            tokio::try_join!(source.offsets(Isolation::ReadUncommitted), copy.offsets(Isolation::ReadUncommitted))?;
        Ok(Self { source, copy, at_source, in_copy })
    }

    /// Returns the offset up to which the source has the leader epochs that were copied. Its present epoch does not count,
    /// because an earlier start from the same image may have had it too.
    pub async fn common_end_by_epochs(&self, history: &History, spans: &[Span]) -> Result<Option<i64>, CopyError> {
        let LogView { client, topic, partition, .. } = self.source;
        let mut limit = topic.partition(partition).map_or(0, |one| one.leader_epoch) - 1;
        while let Some((epoch, offsets)) = history.epoch_up_to(limit) {
            limit = epoch - 1;
            let has_epoch = |span: &&Span| {
                span.is_current && Some(span.source_topic_id) == topic.id && span.in_copy().contains(&offsets.start)
            };
            let Some(span) = spans.iter().find(has_epoch) else { continue };
            let (.., found) = client
                .admin()
                .end_offsets_of_epochs(&[(&topic.name, partition, epoch)])
                .await
                .pop()
                .ok_or(CopyError::Stale)?;
            if let Some(found) = found?.filter(|found| found.epoch == epoch) {
                return Ok(Some(found.end_offset.min(offsets.end.min(span.in_copy().end) - span.shift())));
            }
        }
        Ok(None)
    }

    /// Divides spans into those that the source has now and the others. The epochs decide where no batch contradicts them.
    pub async fn compare_spans(&self, spans: &[Span], end_by_epochs: i64) -> Result<Vec<Span>, CopyError> {
        let (mut sorted, mut compared, mut end) = (spans.to_vec(), Vec::new(), 0);
        sorted.sort_by_key(|span| span.source_offset);
        let id = self.source.topic.id.unwrap_or_default();
        // A topic that was restored in its running cluster has its former records under a new id.
        let is_restored = self.source.topic.partitions.iter().any(|one| one.leader_epoch >= RESTORED_EPOCH_MIN);
        for mut span in sorted {
            let common_end = match span.source_topic_id == id {
                true => self.common_end(&span, end_by_epochs).await?,
                false if is_restored => self.common_end(&span, 0).await?,
                false => span.source_offset,
            };
            if common_end > span.source_offset {
                span.source_topic_id = id;
            }
            // Records that were repeated are in two spans, of which the first counts.
            let common = end.clamp(span.source_offset, common_end)..common_end;
            end = if common.is_empty() { end } else { common.end };
            let parts =
                [(span.source_offset..common.start, false), (common_end..span.at_source().end, false), (common, true)];
            compared.extend(parts.map(|(offsets, is_current)| Span {
                source_offset: offsets.start,
                copy_offset: offsets.start + span.shift(),
                len: offsets.end - offsets.start,
                is_current,
                ..span
            }));
        }
        Ok(tidied(compared))
    }

    /// Returns the offset after the last batch of a span that both sides are shown to have.
    async fn common_end(&self, span: &Span, end_by_epochs: i64) -> Result<i64, CopyError> {
        let (copy, shift) = (self.copy.shifted(span.shift()), span.shift());
        let end = span.at_source().end.min(self.at_source.end).min(self.in_copy.end - shift);
        let mut open = span.source_offset.max(self.at_source.start).max(self.in_copy.start - shift)..end;
        let (mut found, mut offset) = (span.source_offset, end - 1);
        while !open.is_empty() {
            match self.probe(copy, offset..end).await? {
                Probe::Equal(next_offset) => (found, open.start) = (next_offset, next_offset),
                Probe::Different | Probe::Unknown => open.end = offset,
            }
            offset = open.start + (open.end - open.start) / 2;
        }
        let rest = open.start..end_by_epochs.min(end);
        let is_confirmed = span.is_current && (rest.is_empty() || self.probe(copy, rest).await? != Probe::Different);
        Ok(if is_confirmed { found.max(end_by_epochs.min(end)) } else { found })
    }

    /// Compares the first batch in a range that both sides have whole.
    async fn probe(&self, copy: LogView<'_>, mut offsets: Range<i64>) -> Result<Probe, CopyError> {
        for _ in 0..SKIPS_MAX {
            let (original, copied) =
                tokio::try_join!(self.source.next_header(offsets.start), copy.next_header(offsets.start))?;
            let Some([original, copied]) = original.zip(copied).map(|(one, other)| [&one, &other].map(Fingerprint::of))
            else {
                break;
            };
            let (later, earlier_end) =
                (original.base_offset.max(copied.base_offset), original.last_offset.min(copied.last_offset) + 1);
            if original == copied {
                return Ok(Some(earlier_end)
                    .filter(|end| (offsets.start + 1..=offsets.end).contains(end))
                    .map_or(Probe::Unknown, Probe::Equal));
            }
            offsets.start = later.max(earlier_end);
            // An abort marker of the mirror's own can stand where the source has a record.
            if later < earlier_end.min(offsets.end) && !original.may_be(&copied) && !copied.is_marker() {
                return Ok(Probe::Different);
            } else if offsets.is_empty() {
                break;
            }
        }
        Ok(Probe::Unknown)
    }

    /// Looks for batches of the source among the records from before the break that no current span has. Returns the
    /// span from the first one found to the end of those records.
    pub async fn look_up(
        &self,
        map: &OffsetMap,
        batches: &[BatchHeader],
        budget: &ScanBudget,
    ) -> Result<Option<Span>, CopyError> {
        // The markers of different transactions can have the same bytes.
        let old = batches
            .iter()
            .filter(|one| one.records_count > 0 && !one.attributes.is_control() && one.max_timestamp <= map.newest_ms);
        let (Some(first), Some(oldest_ms)) = (old.clone().next(), old.clone().map(|one| one.max_timestamp).min())
        else {
            return Ok(None);
        };
        let wanted: HashMap<_, _> = old.rev().map(|one| (Fingerprint::of(one).content(), one.base_offset)).collect();
        let LogView { client, topic, partition, .. } = self.copy;
        let from = if oldest_ms < 0 { OffsetSpec::Earliest } else { OffsetSpec::Timestamp(oldest_ms) };
        let Some(from) = client.list_offset(&topic.name, partition, from).await?.offset else { return Ok(None) };
        let mut best: Option<Span> = None;
        for mut offsets in unclaimed(map, from..map.copy_offset.min(self.in_copy.end)) {
            while !offsets.is_empty() && !budget.is_spent() {
                let stored = self.copy.fetch(offsets.start, SCAN_FETCH_BYTES).await?;
                let found = stored.headers.iter().filter(|one| one.next_offset() <= offsets.end).filter_map(|one| {
                    Some(Span {
                        source_topic_id: self.source.topic.id.unwrap_or_default(),
                        source_offset: *wanted.get(&Fingerprint::of(one).content())?,
                        copy_offset: one.base_offset,
                        len: offsets.end - one.base_offset,
                        is_current: true,
                    })
                });
                best = best.into_iter().chain(found).min_by_key(|span| span.source_offset);
                if best.as_ref().is_some_and(|span| span.source_offset == first.base_offset) {
                    return Ok(best);
                }
                budget.0.fetch_add(stored.records.len(), Ordering::Relaxed);
                offsets.start = stored.headers.last().map_or(offsets.end, BatchHeader::next_offset);
            }
        }
        Ok(best)
    }

    /// Shortens a span to the batches at its beginning that are equal on both sides.
    pub async fn equal_part(&self, span: Span) -> Result<Span, CopyError> {
        let offsets = span.source_offset..span.at_source().end.min(self.at_source.end);
        let difference =
            self.source.first_difference(self.copy.shifted(span.shift()), offsets.clone(), &|_| ()).await?;
        Ok(Span { len: (difference.map_or(offsets.end, |(offset, _)| offset) - offsets.start).max(0), ..span })
    }
}

/// Returns the parts of a range of the copy that belong to no current span.
fn unclaimed(map: &OffsetMap, mut offsets: Range<i64>) -> Vec<Range<i64>> {
    let mut parts = Vec::new();
    for claimed in map.spans.iter().filter(|span| span.is_current).map(Span::in_copy) {
        parts.push(offsets.start..claimed.start.min(offsets.end));
        offsets.start = offsets.start.max(claimed.end);
    }
    parts.push(offsets);
    parts
}

/// Joins the spans that continue each other, sorts them as in the copy, and forgets the least useful of too many.
pub(super) fn tidied(mut spans: Vec<Span>) -> Vec<Span> {
    let kind = |span: &Span| (span.source_topic_id, span.is_current, span.shift());
    spans.retain(|span| span.len > 0);
    spans.sort_by_key(|span| (kind(span), span.copy_offset));
    spans.dedup_by(|next, span| {
        let continues = kind(next) == kind(span) && next.copy_offset <= span.in_copy().end;
        if continues {
            span.len = span.len.max(next.in_copy().end - span.copy_offset);
        }
        continues
    });
    spans.sort_by_key(|span| span.copy_offset);
    while spans.len() > SPANS_MAX {
        spans.remove(spans.iter().position(|span| !span.is_current).unwrap_or(0));
    }
    spans
}
