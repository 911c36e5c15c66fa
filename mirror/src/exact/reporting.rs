//! Stores the results of a survey at the target: changed settings, group offsets, and a report about each topic.

use std::{collections::HashMap, sync::Arc};

use tidemark_client::{Client, admin::MirrorState};

use super::{
    error::CopyError,
    links::CopyHandle,
    mirror::{Event, Mirror},
    topic::{Clusters, Topic},
};
use crate::{
    group_offsets::{self, GroupOffsets},
    metrics::FlowMetrics,
    report::Report,
    settings::TopicSettings,
    store::Values,
    system,
};

/// An unchanged report is repeated after this time, to show that the mirror is alive.
const REPEAT_MS: u64 = 60_000;

/// The current state of one topic.
pub(super) struct Update {
    pub topic: Topic,
    /// `None` if the offsets could not be read.
    pub groups: Option<GroupOffsets>,
    pub report: Report,
}

/// Remembers what the target has, so that only changes are sent.
#[derive(Default)]
pub(super) struct Reporter(HashMap<CopyHandle, TargetState>);

#[derive(Default)]
struct TargetState {
    settings: Option<Arc<TopicSettings>>,
    settings_error: Option<String>,
    groups: GroupOffsets,
    report: Report,
}

impl Mirror {
    /// Starts to store the updates, unless earlier updates are still being stored.
    pub fn start_reporting(&mut self, updates: Vec<Update>) {
        let Some(mut reporter) = self.reporter.take() else { return };
        let (clusters, metrics) = (self.clusters.clone(), self.metrics.clone());
        self.start(async move {
            if let Err(error) = reporter.store(&clusters, &metrics, updates).await {
                tracing::debug!(%error, "the reports could not be stored and will be retried");
                // It is unknown which writes succeeded.
                reporter = Reporter::default();
            }
            Event::Reported(reporter)
        });
    }
}

impl Reporter {
    async fn store(
        &mut self,
        clusters: &Clusters,
        metrics: &FlowMetrics,
        updates: Vec<Update>,
    ) -> Result<(), CopyError> {
        let mut previous = std::mem::take(&mut self.0);
        let is_known = updates.iter().all(|update| previous.contains_key(&update.topic.copy));
        let stored = if is_known { Values::new() } else { clusters.store.read().await? };
        let (mut offsets, mut reports, mut checkpoints) = (Values::new(), Values::new(), Vec::new());
        for Update { topic, groups, mut report } in updates {
            let keys = clusters.store.keys(topic.copy.id);
            let load = || TargetState { groups: group_offsets::stored(&stored, &keys), ..TargetState::default() };
            let mut state = previous.remove(&topic.copy).unwrap_or_else(load);
            state.follow_settings(&clusters.target, &topic).await?;
            report.trouble = report.trouble.or_else(|| state.settings_error.clone());
            if let Some(groups) = groups.filter(|groups| *groups != state.groups) {
                offsets.append(&mut group_offsets::changes(&state.groups, &groups, &keys));
                checkpoints.push((topic.copy.name.clone(), groups.clone(), report.at_ms));
                state.groups = groups;
            }
            if !report.is_like(&state.report) || report.at_ms.abs_diff(state.report.at_ms) >= REPEAT_MS {
                reports.insert(keys.report(), report.to_json());
                state.report = report;
            }
            self.0.insert(topic.copy, state);
        }
        // A promotion that waits for a fresh report relies on the offsets being stored before it.
        clusters.store.write_all(offsets).await?;
        for (copy, groups, read_ms) in checkpoints {
            let latency_ms = system::wall_ms() - read_ms;
            for (group, offsets) in groups {
                offsets.iter().for_each(|(partition, _)| metrics.checkpoint(&group, &copy, *partition, latency_ms));
            }
        }
        Ok(clusters.store.write_all(reports).await?)
    }
}

impl TargetState {
    /// Applies changed settings to the copy. A failure is reported and retried, but does not hold up records.
    async fn follow_settings(&mut self, target: &Client, topic: &Topic) -> Result<(), CopyError> {
        if self.settings.as_ref() == Some(&topic.settings) {
            return Ok(());
        }
        // AlterConfigs is not fenced by the epoch, and a promoted topic must keep its own settings.
        let copy = target.admin().describe_mirrors(&[&topic.copy.name]).await?.pop();
        if copy.is_none_or(|copy| CopyHandle::of(&copy) != topic.copy || copy.state != MirrorState::Mirroring) {
            return Ok(());
        }
        match topic.settings.apply_to(target, &topic.copy.name).await.map_err(CopyError::from) {
            Ok(()) => (self.settings, self.settings_error) = (Some(topic.settings.clone()), None),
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
