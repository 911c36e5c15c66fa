//! Takes over the work that another machine, or this one before it was rolled back, has reported as finished.

use std::{collections::BTreeMap, time::Duration};

use serde::Deserialize;
use tidemark_client::{
    Admin, Isolation,
    wire::{
        edge::DOWN_TO_ALL_PREFIX,
        health::Loss,
        own_topics::is_carried_table,
        progress::{ADVANCE_GROUP, ADVANCE_QUEUE, PartitionProgress},
        stored_queue::StoredQueue,
        whole_queue::WholeQueue,
    },
};
use tokio::time::{Instant, sleep};

use super::work::{Tracked, Work, WorkReport, Worker, key};
use crate::{
    exact::{
        CopyError,
        align::Start,
        breaks::exchange_maps,
        topic::{Clusters, Topic},
    },
    fingerprint::Fingerprint,
    health::listed,
    log_view::LogView,
    planted::Bug,
    store::{
        Values,
        group_offsets::{EncodedState, is_unfit},
        with_prefix,
    },
};

/// A member that was removed notices that with its next heartbeat, and within Kafka's default session timeout.
const REJOIN_MAX: Duration = Duration::from_secs(45);
/// The topics that are aligned this soon after a site's first contact are older than the site.
const JOINING_MAX: Duration = Duration::from_secs(60);

/// The states that each worker gets, by partition.
type Takeover = BTreeMap<Worker, Vec<(i32, StoredQueue)>>;

impl Work {
    /// Whether the source has a report that this machine has not made. This takes one read, however many topics there are.
    pub async fn lacks_reports(&self, clusters: &Clusters) -> Result<bool, CopyError> {
        let (remote, local) = tokio::try_join!(self.remote.read(), clusters.store.read())?;
        let newest =
            local.iter().filter(|(key, _)| key.contains("/work/")).filter_map(|(_, serial)| serial.as_u64()).max();
        let is_newer = |(key, value): (&str, &serde_json::Value)| {
            let (report, partition) = (WorkReport::deserialize(value).ok()?, key.rsplit('/').next()?.parse().ok()?);
            let own = local.get(&clusters.store.keys(report.copy_id.parse().ok()?).work(partition));
            // The last report of a former machine about a deleted topic is never replaced.
            Some(Some(report.serial) > own.map_or(newest, |serial| serial.as_u64()))
        };
        Ok(with_prefix(&remote, "work/".to_owned()).any(|report| is_newer(report) == Some(true)))
    }

    /// Completes the alignment of some partitions of a topic. Their reports begin afterwards.
    pub async fn install(
        &self,
        clusters: &Clusters,
        topic: &Topic,
        mut starts: Vec<&mut Start>,
        connections_lost: u64,
    ) -> Result<(), CopyError> {
        let (copy, source_topic_id) = (&topic.copy, topic.source.id.unwrap_or_default());
        if is_carried_table(&copy.name) {
            return Ok(());
        }
        let own_serial = |start: &Start| {
            self.tracked
                .lock()
                .get(&(copy.name.clone(), start.map.partition))
                .filter(|one| one.is_own)
                .map(|one| one.serial)
        };
        let (remote, local) = match starts.iter().all(|start| own_serial(start).is_some()) {
            true => (Values::new(), Values::new()),
            false => tokio::try_join!(self.remote.read(), clusters.store.read())?,
        };
        let (mut takeover, mut losses, mut known) = (Takeover::new(), Vec::new(), Vec::new());
        for start in &mut starts {
            let partition = start.map.partition;
            if let Some(serial) = own_serial(start) {
                known.push((serial, true));
                continue;
            }
            let first_contact = self
                .first_contact
                .get_or_init(|| with_prefix(&remote, "work/".to_owned()).next().is_none().then(Instant::now));
            if copy.name.starts_with(DOWN_TO_ALL_PREFIX)
                && start.copied == 0
                && first_contact.is_some_and(|at| at.elapsed() < JOINING_MAX)
            {
                start.not_owed_end = start.source_start;
            }
            let serial = local
                .get(&clusters.store.keys(copy.id).work(partition))
                .and_then(|serial| serial.as_u64())
                .unwrap_or(0);
            let report =
                remote.get(&key(source_topic_id, partition)).and_then(|value| WorkReport::deserialize(value).ok());
            let newer = report.filter(|report| {
                report.copy_id != copy.id.to_string()
                    || (report.serial > serial && !Bug::OlderImageTrusted.is_planted())
            });
            known.push((newer.as_ref().map_or(serial, |report| report.serial.max(serial)), newer.is_none()));
            if let Some(report) = newer {
                losses.extend(plan(clusters, topic, start, report, &mut takeover).await?);
            }
        }
        if !takeover.is_empty() || !losses.is_empty() {
            match clusters
                .target
                .admin()
                .record_losses(&losses)
                .await
                .map_err(CopyError::of_change)
                .and(announce(clusters, topic, &mut starts, &takeover).await)
            {
                // Below level 2, a reader that is ahead of the copy would begin again at its start.
                Err(CopyError::Refused(cause)) => {
                    tracing::error!(copy = copy.name, cause, "groups and queues can get finished records again");
                    takeover.retain(|worker, _| *worker == Worker::Commands);
                }
                result => result?,
            }
            self.import(&clusters.target.admin(), topic, takeover).await?;
        }
        for (start, (serial, is_own)) in starts.iter().zip(known) {
            let tracked = Tracked {
                copy: copy.clone(),
                source_topic_id,
                map: start.map.clone(),
                connections_lost,
                serial,
                is_own,
                sent: None,
            };
            self.tracked.lock().insert((copy.name.clone(), start.map.partition), tracked);
        }
        Ok(())
    }

    async fn import(&self, admin: &Admin, Topic { copy, .. }: &Topic, takeover: Takeover) -> Result<(), CopyError> {
        let mut rejoining = Vec::new();
        for (worker, states) in takeover {
            tracing::info!(copy = copy.name, %worker, "the work that was finished on the former machine stays finished");
            let (group, action) = match worker {
                Worker::Group(group) => (group, ADVANCE_GROUP),
                Worker::Queue(group) => (group, ADVANCE_QUEUE),
                Worker::Commands => {
                    let Some(ledger) = self.commands_of(&copy.name) else { continue };
                    for (partition, state) in states {
                        ledger.finish(copy.id, partition, state).await.map_err(CopyError::Retry)?;
                    }
                    continue;
                }
            };
            let progress = |(partition, state): (i32, StoredQueue)| PartitionProgress {
                topic: copy.name.clone(),
                partition,
                offset: state.start_offset(),
                state: state.encode().into(),
            };
            match admin.import_progress(&group, action, &Vec::from_iter(states.into_iter().map(progress))).await {
                Err(error) if is_unfit(&error) => {
                    tracing::warn!(group, %error, "the group has another type on this machine, and begins anew")
                }
                removed => rejoining.push((group, removed? as usize)),
            }
        }
        // Until a member has joined again, it fetches from its old position.
        let deadline = Instant::now() + REJOIN_MAX;
        for (group, removed) in rejoining.iter().filter(|(_, removed)| *removed > 0) {
            while Instant::now() < deadline
                && !admin
                    .describe_groups(&[group])
                    .await
                    .iter()
                    .any(|(_, one)| one.as_ref().is_ok_and(|one| one.members.len() >= *removed))
            {
                sleep(Duration::from_millis(200)).await;
            }
        }
        Ok(())
    }
}

/// Adds the states of a report with the offsets of the copy. Returns the work whose result is unknown.
async fn plan(
    clusters: &Clusters,
    topic: &Topic,
    start: &mut Start,
    report: WorkReport,
    takeover: &mut Takeover,
) -> Result<Option<Loss>, CopyError> {
    let (partition, metadata) = (start.map.partition, start.source.clone().ok_or(CopyError::Stale)?);
    let source = LogView::new(&clusters.source, &metadata, partition);
    let (offsets, mut unknown) = (source.offsets(Isolation::ReadUncommitted).await?, Vec::new());
    let mut fits = (0..=offsets.end).contains(&report.copied);
    if let Some(last) = report.last_batch.filter(|last| fits && offsets.contains(&last.last_offset)) {
        fits = source.header_at(last.last_offset).await?.is_none_or(|header| last.may_be(&Fingerprint::of(&header)));
    }
    if fits {
        start.not_owed_end = start.map.to_copy(report.copied);
    }
    for (worker, EncodedState(WholeQueue { mut state, .. })) in report.workers {
        state.limit(if fits { report.copied } else { 0 });
        let unfinished = state
            .unfinished
            .iter()
            .map(|one| one.offsets.clone())
            .chain(std::iter::once(state.next_offset..offsets.end));
        unknown.extend(listed(unfinished).map(|ranges| format!("for {worker}, {ranges}")));
        if state.next_offset > 0 || matches!(worker, Worker::Queue(_)) {
            state.translate(|offsets| start.map.range_to_copy(offsets));
            // The report says nothing about records that only the copy has. A group cannot leave any out.
            let position = state.start_offset();
            state.reopen(start.map.only_in_copy());
            if matches!(worker, Worker::Group(_)) {
                state = StoredQueue::finished_before(position.min(state.next_offset), []);
            }
            takeover.entry(worker).or_default().push((partition, state));
        }
    }
    let message = format!(
        "work in {}-{partition} has an unknown result and stays due, because the former machine has not reported it as \
         finished: {}; for any other group or queue, all offsets",
        topic.source.name,
        unknown.join("; ")
    );
    Ok((!unknown.is_empty())
        .then(|| Loss::new(format!("work/{}/{partition}/{}", topic.copy.id, report.serial), message)))
}

/// Lets readers wait at the positions that the copy has not reached yet.
async fn announce(
    clusters: &Clusters,
    topic: &Topic,
    starts: &mut [&mut Start],
    takeover: &Takeover,
) -> Result<(), CopyError> {
    let (stored, mut maps) = (exchange_maps(&clusters.target, &topic.copy, Vec::new()).await?, Vec::new());
    for start in starts {
        let of_partition = takeover.values().flatten().filter(|(partition, _)| *partition == start.map.partition);
        let (end, mut map) =
            (of_partition.map(|(_, state)| state.next_offset).max().unwrap_or(0), stored.map(start.map.partition));
        start.map.announced_end = end.max(map.announced_end);
        if end > start.copied.max(map.announced_end) {
            map.announced_end = end;
            maps.push(map);
        }
    }
    exchange_maps(&clusters.target, &topic.copy, maps).await.map(drop)
}
