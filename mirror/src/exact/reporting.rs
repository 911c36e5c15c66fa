//! Stores the results of a survey at the target: changed settings, group offsets, and a report about each topic.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use tidemark_client::{
    Client,
    admin::{MirrorState, OffsetSpec},
};
use tokio::time::Instant;

use super::{
    claim::follow_lifetime,
    error::CopyError,
    links::CopyHandle,
    mirror::{Event, Key, Mirror},
    partition::Partition,
    topic::{Clusters, Topic},
};
use crate::{
    lifetime::Lifetime,
    metrics::FlowMetrics,
    pace::POLL_PAUSE_MAX,
    report::{Condition, StoredReport},
    settings::TopicSettings,
    store::{
        Values,
        group_offsets::{self, GroupOffsets, Offsets},
    },
};

/// An unchanged report is repeated after this time, to show that the mirror is alive.
const REPEAT: Duration = Duration::from_secs(60);
/// The target's operator may have made a change that was refused to the mirror.
const REJECTION_PAUSE: Duration = Duration::from_secs(600);
/// On a slow link, the reports take at most one part in this many of its time.
const LINK_SHARE: u32 = 10;

/// The current state of one topic.
pub(super) struct Update {
    pub topic: Topic,
    /// `None` if the offsets could not be read.
    pub groups: Option<GroupOffsets>,
    /// The log start offsets of the source, if all are known.
    pub starts: Option<Vec<i64>>,
    /// The partitions that are aligned, and the offsets up to which the target has acknowledged them.
    pub copied: Vec<(i32, i64)>,
    pub report: StoredReport,
}

/// Remembers what the target has, so that only changes are sent.
#[derive(Default)]
pub(super) struct Reporter {
    copies: HashMap<CopyHandle, TargetState>,
    /// The last round failed, so it is unknown which of its writes succeeded.
    is_uncertain: bool,
    /// The last reports about topics that the source no longer has.
    farewells: Values,
    not_before: Option<Instant>,
    /// The connections to the target that were lost when the ends of the copies were last checked.
    connections_lost: u64,
    /// The partitions of which the target has lost acknowledged records, until they are aligned again.
    pub shortened: Vec<Key>,
}

#[derive(Default)]
struct TargetState {
    settings: Option<Arc<TopicSettings>>,
    settings_error: Option<String>,
    lifetime: Lifetime,
    /// A warning about a setting that the target has rejected, and when to try that again.
    rejection: Option<(String, Instant)>,
    groups: GroupOffsets,
    starts: Option<Vec<i64>>,
    report: StoredReport,
}

impl Mirror {
    pub fn on_reported(&mut self, mut reporter: Reporter) {
        for key in reporter.shortened.drain(..) {
            self.partitions.entry(key).and_modify(Partition::doubt_copy);
        }
        self.reporter = Some(reporter);
    }

    /// Starts to store the updates, unless earlier updates are still being stored or took long.
    pub fn start_reporting(&mut self, updates: Vec<Update>) {
        let begun = Instant::now();
        let Some(mut reporter) = self.reporter.take_if(|one| one.not_before.is_none_or(|at| at <= begun)) else {
            return;
        };
        reporter.farewells.append(&mut self.farewells);
        // While records wait, frequent reports show a process on standby that this one is alive.
        let (clusters, metrics, busy_repeat) =
            (self.clusters.clone(), self.metrics.clone(), self.config.report * 3 / 2);
        let pause_min = if self.config.selection.bytes_left() == Some(0) { REPEAT } else { Duration::ZERO };
        self.start(async move {
            let stored = reporter.store(&clusters, &metrics, updates, busy_repeat).await;
            reporter.is_uncertain = stored.is_err();
            match stored {
                Ok(()) => {
                    reporter.not_before =
                        Some(begun + (begun.elapsed() * LINK_SHARE).min(POLL_PAUSE_MAX).max(pause_min))
                }
                Err(error) => tracing::debug!(%error, "the reports could not be stored and will be retried"),
            }
            Event::Reported(reporter)
        });
    }
}

impl Reporter {
    /// Finds the copies that a restore of the target has shortened. Without new records, no append would show that.
    async fn check_ends(&mut self, target: &Client, updates: &[Update]) {
        let lost = target.other_connections_lost();
        if lost == self.connections_lost {
            return;
        }
        self.is_uncertain = true;
        let copied = updates.iter().flat_map(|update| update.copied.iter().map(|copied| (&update.topic, *copied)));
        let copied: Vec<_> = copied.collect();
        let wanted = copied.iter().map(|(topic, (index, _))| (topic.copy.name.as_str(), *index, OffsetSpec::Latest));
        let listed = target.admin().list_offsets(&wanted.collect::<Vec<_>>()).await;
        for ((topic, (index, end)), (.., listed)) in copied.into_iter().zip(listed) {
            // The alignment explains an error.
            if listed.ok().and_then(|listed| listed.offset).is_none_or(|offset| offset < end) {
                self.shortened.push((topic.source.name.clone(), index));
            }
        }
        self.connections_lost = lost;
    }

    async fn store(
        &mut self,
        clusters: &Clusters,
        metrics: &FlowMetrics,
        mut updates: Vec<Update>,
        busy_repeat: Duration,
    ) -> Result<(), CopyError> {
        clusters.store.write_all(self.farewells.clone()).await?;
        self.farewells.clear();
        self.check_ends(&clusters.target, &updates).await;
        updates.retain(|update| self.shortened.iter().all(|(name, _)| *name != update.topic.source.name));
        let current: HashSet<&CopyHandle> = updates.iter().map(|update| &update.topic.copy).collect();
        self.copies.retain(|copy, _| current.contains(copy));
        let is_known = !self.is_uncertain && self.copies.len() == updates.len();
        let stored = if is_known { Values::new() } else { clusters.store.read().await? };
        let (mut offsets, mut reports, mut checkpoints) = (Values::new(), Values::new(), Vec::new());
        // Reports that are repeated together share one request.
        let is_old = |update: &Update| {
            let last = self.copies.get(&update.topic.copy).map(|state| state.report.report.at_ms);
            last.is_some_and(|last| u128::from(update.report.report.at_ms.abs_diff(last)) >= REPEAT.as_millis())
        };
        let repeats_all = updates.iter().any(is_old);
        for Update { topic, groups, starts, mut report, .. } in updates {
            let keys = clusters.store.keys(topic.copy.id);
            let is_new = self.is_uncertain || !self.copies.contains_key(&topic.copy);
            let claimed = || TargetState { settings: topic.claimed_settings.clone(), ..TargetState::default() };
            let state = self.copies.entry(topic.copy.clone()).or_insert_with(claimed);
            if is_new {
                state.lifetime = Lifetime::from_json(stored.get(&keys.lifetime()));
                (state.groups, state.starts) = (group_offsets::stored(&stored, &keys), None);
                state.report = StoredReport { condition: Condition::Silent, ..StoredReport::default() };
            }
            if state.follow_source(clusters, &topic).await? {
                offsets.insert(keys.lifetime(), serde_json::json!(state.lifetime));
            }
            report.report.trouble = report.report.trouble.or_else(|| state.settings_error.clone());
            report.warning = report.warning.or_else(|| state.rejection.clone().map(|(warning, _)| warning));
            if let Some(groups) = groups.filter(|groups| *groups != state.groups) {
                offsets.append(&mut group_offsets::changes(&state.groups, &groups, &keys));
                checkpoints.push((topic.copy.name.clone(), groups.clone(), report.report.at_ms));
                state.groups = groups;
            }
            if starts.is_some() && starts != state.starts {
                offsets.insert(keys.starts(), serde_json::json!(starts));
                state.starts = starts;
            }
            let is_busy = report.report.lag_records > 0 && report.condition == Condition::Following;
            if repeats_all || report.is_due_after(&state.report, if is_busy { busy_repeat } else { REPEAT }) {
                reports.insert(keys.report(), report.to_json());
                state.report = report;
            }
        }
        // A promotion that waits for a fresh report relies on the offsets being stored before it.
        clusters.store.write_all(offsets).await?;
        for (copy, groups, read_ms) in checkpoints {
            let latency_ms = clusters.environment().now_ms() - read_ms;
            for (group, Offsets { offsets, .. }) in groups {
                offsets.iter().for_each(|(partition, _)| metrics.checkpoint(&group, &copy, *partition, latency_ms));
            }
        }
        Ok(clusters.store.write_all(reports).await?)
    }
}

impl TargetState {
    /// Applies the source's settings and retention, and returns whether the latter has changed. A copy gets its retention before
    /// it begins to delete, and needs none once it only compacts. A failure is tried again with the next report.
    async fn follow_source(&mut self, clusters: &Clusters, topic: &Topic) -> Result<bool, CopyError> {
        if !topic.settings.deletes() {
            self.follow_settings(&clusters.target, topic).await?;
        }
        let lifetime = Lifetime::of(&topic.settings);
        let has_changed = lifetime != self.lifetime;
        if has_changed && follow_lifetime(clusters, &lifetime, &self.lifetime, &topic.copy.name).await.is_err() {
            return Ok(false);
        }
        if topic.settings.deletes() {
            self.follow_settings(&clusters.target, topic).await?;
        }
        self.lifetime = lifetime;
        Ok(has_changed)
    }

    /// Applies changed settings to the copy. A failure is reported and retried, but does not hold up records.
    async fn follow_settings(&mut self, target: &Client, topic: &Topic) -> Result<(), CopyError> {
        let is_retry_due = self.rejection.as_ref().is_some_and(|(_, due)| *due <= Instant::now());
        if self.settings.as_ref() == Some(&topic.settings) && !is_retry_due {
            return Ok(());
        }
        // AlterConfigs is not fenced by the epoch, and a promoted topic must keep its own settings.
        let copy = target.admin().describe_mirrors(&[&topic.copy.name]).await?.pop();
        if copy.is_none_or(|copy| CopyHandle::of(&copy) != topic.copy || copy.state != MirrorState::Mirroring) {
            return Ok(());
        }
        match topic.settings.apply_to(self.settings.as_deref(), target, &topic.copy.name).await.map_err(CopyError::from)
        {
            Ok(warning) => {
                (self.settings, self.settings_error) = (Some(topic.settings.clone()), None);
                self.rejection = warning.map(|warning| (warning, Instant::now() + REJECTION_PAUSE));
            }
            Err(error @ CopyError::Unreachable(_)) => return Err(error),
            Err(error) => {
                if self.settings_error.replace(error.to_string()) != self.settings_error {
                    tracing::warn!(copy = topic.copy.name, %error, "the copy's settings do not follow the source");
                }
            }
        }
        Ok(())
    }
}
