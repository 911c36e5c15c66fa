//! Brings one partition from a break back to following its source. Every step can be repeated after a crash, because no
//! record of the source is appended before the target has stored where it belongs.

use tidemark_client::{
    Client,
    admin::OffsetSpec,
    wire::{
        continuation::{COMPARING, Continuation, ContinueCopyRequest, FOLLOWING, OffsetMap, READ, STORE, Span},
        own_topics::is_carried_table,
    },
};
use tidemark_record::{batch::BatchHeader, builder::sealed};

use super::{ScanBudget, Search, search::tidied, table, transactions};
use crate::{
    exact::{
        CopyError, CopyHandle,
        topic::{Clusters, Topic},
    },
    history::History,
    log_view::LogView,
    lookup::exact_copies,
    planted::Bug,
    retention::Retention,
};

/// Stores maps, or only reads the latest if there are none.
pub(in crate::exact) async fn exchange_maps(
    target: &Client,
    copy: &CopyHandle,
    maps: Vec<OffsetMap>,
) -> Result<Continuation, CopyError> {
    let action = if maps.is_empty() { READ } else { STORE };
    let request =
        ContinueCopyRequest { topic: copy.name.clone(), action, mirror_epoch: copy.epoch, maps, ..Default::default() };
    target.admin().continue_copy(&request).await.map_err(CopyError::of_change)
}

/// A partition whose place in its source is in doubt.
pub(in crate::exact) struct Rejoin<'a> {
    pub clusters: &'a Clusters,
    pub topic: &'a Topic,
    pub source: LogView<'a>,
    pub copy: LogView<'a>,
    pub retention: Retention,
    pub budget: &'a ScanBudget,
    pub history: &'a History,
}

impl Rejoin<'_> {
    /// Returns the stored map, whose `copy_offset` is the end of the copy. Its stage stays [`COMPARING`] as long as the
    /// source has nothing new, because its next records may be known ones, too. `gaps_end` is the end of the last gap.
    pub async fn run(&self, mut map: OffsetMap, copy_end: i64, gaps_end: i64) -> Result<OffsetMap, CopyError> {
        let (links, handle, partition) = (&self.clusters.links, &self.topic.copy, map.partition);
        if map.stage != COMPARING {
            let last = map.last_span(copy_end.max(gaps_end));
            (map.stage, map.source_offset, map.copy_offset) = (COMPARING, last.at_source().end, last.in_copy().end);
            map.spans = tidied([map.spans, vec![last]].concat());
            map = self.store(map).await?;
        }
        let (stored, mut end) = (map.clone(), transactions::abort_open(links, handle, partition).await?);
        // New records must not get offsets that were reported as missing, or that a group has passed.
        let reserved_end = map.copy_offset.max(map.announced_end);
        if end < reserved_end {
            let filler =
                sealed(BatchHeader { base_offset: reserved_end - 1, last_offset_delta: 0, ..BatchHeader::EMPTY }, &[]);
            end = links.append(handle, partition, end, filler).await?;
        }
        let search = Search::new(self.source, self.copy).await?;
        // A leader that was replaced would hide records that the copy has.
        if search.in_copy.end != end {
            return Err(CopyError::Stale);
        }
        (map.source_topic_id, map.copy_offset) = (self.topic.source.id.unwrap_or_default(), end);
        let position = (stored.source_topic_id == map.source_topic_id).then_some(stored.source_offset);
        if is_carried_table(&handle.name) {
            (map.source_offset, map.copy_offset) = table::make_equal(links, handle, &search).await?;
            (map.stage, map.spans) = (FOLLOWING, Vec::new());
        } else if self.find_first_new(&search, &mut map, position).await? {
            map.copy_offset = transactions::repeat_unfinished(links, handle, &search, &map).await?;
            map.stage = FOLLOWING;
            let OffsetMap { source_offset, copy_offset, .. } = map;
            tracing::info!(
                copy = handle.name,
                partition,
                source_offset,
                copy_offset,
                "the copy continues after its break"
            );
        }
        if map == stored { Ok(map) } else { self.store(map).await }
    }

    async fn store(&self, map: OffsetMap) -> Result<OffsetMap, CopyError> {
        Ok(exchange_maps(&self.clusters.target, &self.topic.copy, vec![map]).await?.map(self.copy.partition))
    }

    /// Moves the map to the source's first offset that the copy lacks. Returns whether all later records are new.
    /// `position` is where the copy has stood in this source topic.
    async fn find_first_new(
        &self,
        search: &Search<'_>,
        map: &mut OffsetMap,
        position: Option<i64>,
    ) -> Result<bool, CopyError> {
        let copies = exact_copies(&self.clusters.source.admin(), &[&self.topic.source.name]).await?;
        let (is_chained, id) = (copies.is_some_and(|copies| !copies.is_empty()), map.source_topic_id);
        let end_by_epochs = search.common_end_by_epochs(self.history, &map.spans).await?;
        map.spans = search.compare_spans(&map.spans, end_by_epochs.unwrap_or(0)).await?;

        let related: Vec<Span> =
            map.spans.iter().filter(|span| is_chained || span.source_topic_id == id).cloned().collect();
        let highest = |end_of: &dyn Fn(&Span) -> Option<i64>| related.iter().filter_map(end_of).max().unwrap_or(0);
        let copied_end = highest(&|span| Some(span.at_source().end));
        let common_end = highest(&|span| span.is_current.then(|| span.at_source().end));
        // The epochs then also show that the later records are new.
        let is_certain =
            !is_chained && end_by_epochs == Some(common_end) && related.iter().all(|span| span.shift() == 0);
        let deleted_end = highest(&|span| {
            (!is_certain && span.copy_offset < search.in_copy.start)
                .then(|| span.in_copy().end.min(search.in_copy.start) - span.shift())
        });
        // Offsets that the source has deleted are a gap, unless the copy may have had them.
        let mut next =
            if common_end > 0 { common_end } else { search.at_source.start.min(position.unwrap_or(copied_end)) };
        if Bug::ForkTakenForTheEnd.is_planted() {
            next = copied_end.min(search.at_source.end);
        }
        if next < deleted_end {
            next = next.max(self.first_unexpired(search).await?.min(deleted_end));
        }
        map.newest_ms = if is_chained && !Bug::RefillRepeated.is_planted() { self.newest_ms().await? } else { 0 };
        let mut first = None;
        while next.max(search.at_source.start) < search.at_source.end {
            first = self.source.next_header(next.max(search.at_source.start)).await?;
            let Some(header) = first else { break };
            next = next.min(header.base_offset);
            let Some(known) = self.find_known(search, map, &header).await? else { break };
            (next, first) = (known.at_source().end, None);
            map.spans = tidied([&map.spans[..], &[known]].concat());
        }
        let may_repeat = self.budget.is_spent() || (self.topic.settings.is_compacted() && !is_certain);
        let uncertain_end = if may_repeat { copied_end } else { deleted_end };
        (map.source_offset, map.uncertain_len) = (next, (uncertain_end.min(search.at_source.end) - next).max(0));
        // A key would keep an old value that is repeated, if its newer one were skipped.
        if first.is_some() && self.topic.settings.is_compacted() {
            map.newest_ms = 0;
        }
        Ok(first.is_some() || next < search.at_source.start || related.iter().all(|span| span.is_current))
    }

    /// Returns the span that begins with a batch of a source that is itself a copy, if the copy has that batch.
    async fn find_known(
        &self,
        search: &Search<'_>,
        map: &OffsetMap,
        header: &BatchHeader,
    ) -> Result<Option<Span>, CopyError> {
        if map.newest_ms == 0 {
            return Ok(None);
        }
        // Only its place after known records shows that a marker is known.
        let before = map.spans.iter().find(|span| span.is_current && span.at_source().end == header.base_offset);
        let following =
            before.filter(|span| header.attributes.is_control() && search.in_copy.contains(&span.in_copy().end));
        let candidate = match following {
            Some(span) => {
                Some(Span { source_offset: header.base_offset, copy_offset: span.in_copy().end, len: 1, ..*span })
            }
            None => search.look_up(map, &[*header], self.budget).await?,
        };
        let Some(candidate) = candidate else { return Ok(None) };
        Ok(Some(search.equal_part(candidate).await?).filter(|span| span.len > 0))
    }

    /// Returns the source's first offset that the copy's retention would keep. The copy cannot show that it had the
    /// records before that, and would only delete them again.
    async fn first_unexpired(&self, search: &Search<'_>) -> Result<i64, CopyError> {
        let Some(oldest_ms) = self.retention.oldest_kept_ms(self.clusters.environment().now_ms()) else { return Ok(0) };
        let listed = self.source.client.list_offset(
            &self.source.topic.name,
            self.source.partition,
            OffsetSpec::Timestamp(oldest_ms),
        );
        Ok(listed.await?.offset.unwrap_or(search.at_source.end))
    }

    async fn newest_ms(&self) -> Result<i64, CopyError> {
        let listed =
            self.copy.client.list_offset(&self.copy.topic.name, self.copy.partition, OffsetSpec::MaxTimestamp).await?;
        Ok(listed.timestamp_ms.unwrap_or(0).max(1))
    }
}
