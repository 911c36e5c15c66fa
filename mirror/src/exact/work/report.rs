//! Sends the reports whose work has changed.

use std::{collections::BTreeMap, time::Duration};

use serde_json::json;
use tidemark_client::{admin::OffsetSpec, wire::stored_queue::StoredQueue};
use tokio::time::{Instant, sleep};

use super::work::{Tracked, Work, WorkReport, Worker, key};
use crate::{
    exact::{CopyError, topic::Clusters},
    fingerprint::Fingerprint,
    log_view::LogView,
    lookup::{describe_topic, is_out_of_range},
    store::{
        Values,
        group_offsets::{self, EncodedState, GroupOffsets},
    },
};

/// Work that is finished this shortly before a machine is lost can be delivered again.
const INTERVAL: Duration = Duration::from_secs(1);
/// New records alone are reported no more often.
const COPIED_INTERVAL: Duration = Duration::from_secs(30);
/// So many failures in a row are a problem.
const FAILURES_MAX: u32 = 10;

impl Work {
    /// Never returns.
    pub async fn keep_reporting(&self, clusters: &Clusters) {
        let mut failures = 0;
        loop {
            sleep(INTERVAL).await;
            let error = self.report(clusters, COPIED_INTERVAL).await.err();
            failures = if error.is_some() { FAILURES_MAX.min(failures + 1) } else { 0 };
            *self.problem.lock() = error
                .filter(|_| failures == FAILURES_MAX)
                .map(|error| format!("finished work is not reported: {error}"));
        }
    }

    /// A report that has only new records waits until the last one is as old as `patience`.
    pub async fn report(&self, clusters: &Clusters, patience: Duration) -> Result<(), CopyError> {
        let lost = clusters.source.fetch_connections_lost();
        let tracked: Vec<Tracked> =
            self.tracked.lock().values().filter(|one| one.connections_lost == lost).cloned().collect();
        if tracked.is_empty() {
            return Ok(());
        }
        let groups = group_offsets::fetch(&clusters.target, None).await?;
        let wanted: Vec<_> =
            tracked.iter().map(|one| (one.copy.name.as_str(), one.map.partition, OffsetSpec::Latest)).collect();
        let (mut due, mut serials, mut reports) = (Vec::new(), Values::new(), Values::new());
        for (one, (.., listed)) in tracked.iter().zip(clusters.target.admin().list_offsets(&wanted).await) {
            // Until the copy has the records, it cannot show that what it has taken over fits the source.
            let Some(end) = listed.ok().and_then(|listed| listed.offset).filter(|end| *end >= one.map.announced_end)
            else {
                continue;
            };
            let Some(report) = self.next_report(clusters, one, &groups, end, patience).await? else { continue };
            serials.insert(clusters.store.keys(one.copy.id).work(one.map.partition), report.serial.into());
            reports.insert(key(one.source_topic_id, one.map.partition), json!(report));
            self.update(one, |now| now.serial = report.serial);
            due.push((one, report));
        }
        clusters.store.write_all(serials).await?;
        self.remote.write_all(reports).await?;
        for (one, report) in due {
            self.update(one, |now| (now.is_own, now.sent) = (true, Some((Instant::now(), report))));
        }
        Ok(())
    }

    /// Changes a partition unless it was aligned anew meanwhile.
    fn update(&self, before: &Tracked, change: impl FnOnce(&mut Tracked)) {
        let mut tracked = self.tracked.lock();
        let now = tracked.get_mut(&(before.copy.name.clone(), before.map.partition));
        now.filter(|now| (&now.map, now.connections_lost) == (&before.map, before.connections_lost)).map(change);
    }

    async fn next_report(
        &self,
        clusters: &Clusters,
        Tracked { copy, map, serial, sent, .. }: &Tracked,
        groups: &BTreeMap<String, GroupOffsets>,
        end: i64,
        patience: Duration,
    ) -> Result<Option<WorkReport>, CopyError> {
        let mut states = Vec::new();
        for (name, offsets) in groups.get(&copy.name).into_iter().flatten() {
            let worker = if offsets.is_share_group { Worker::Queue(name.clone()) } else { Worker::Group(name.clone()) };
            states.extend(offsets.state_of(map.partition).map(|whole| (worker, whole.state)));
        }
        if let Some(ledger) = self.commands_of(&copy.name) {
            states.push((Worker::Commands, ledger.finished(copy.id, map.partition).await.map_err(CopyError::Retry)?));
        }
        let workers = states.into_iter().map(|(worker, mut state)| {
            state.limit(end);
            state.translate(|offsets| map.range_to_source(offsets));
            // The dead letters that were written stay with this machine, and so do their numbers.
            let StoredQueue { next_offset, unfinished, letters, written_ms, mut counts, .. } = state;
            // This machine reports that loss itself.
            counts.removed = 0;
            let state = StoredQueue { next_offset, unfinished, letters, written_ms, counts, ..StoredQueue::default() };
            (worker, EncodedState(state.into()))
        });
        let (workers, copied): (Vec<_>, _) = (workers.collect(), map.last_span(end).at_source().end);
        if sent
            .as_ref()
            .is_some_and(|(at, last)| last.workers == workers && (last.copied == copied || at.elapsed() < patience))
        {
            return Ok(None);
        }
        let (topic, mut last_batch) = (describe_topic(&clusters.target, &copy.name).await?, None);
        if let Some(place) = map.range_to_copy(&(copied - 1..copied)).first() {
            match LogView::new(&clusters.target, &topic, map.partition)
                .shifted(place.end - copied)
                .header_at(copied - 1)
                .await
            {
                Err(error) if is_out_of_range(&error) => {}
                header => last_batch = header?.as_ref().map(Fingerprint::of),
            }
        }
        Ok(Some(WorkReport {
            copy_id: copy.id.to_string(),
            serial: serial.saturating_add(1).max(clusters.environment().now_ms().try_into().unwrap_or(0)),
            copied,
            last_batch,
            workers,
        }))
    }
}
