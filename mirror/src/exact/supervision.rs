//! A mirror whose owner knows when a cluster has changed, as the edge link does. Such a mirror asks rarely.

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use tokio::{sync::watch, time::Instant};

use super::{
    mirror::Mirror,
    partition::Stage,
    refusal::{Refusal, Refused},
    work::WorkReports,
};
use crate::{
    health::{gap_loss, repeat_loss},
    retention::retention_loss,
};

/// How often a supervised mirror asks without a reason. Brokers close a connection after twice this time.
pub(super) const QUIET_INTERVAL: Duration = Duration::from_secs(300);
/// The first pause after a refusal or an error, which may pass without any change.
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// A topic of commands that is refused holds up the commands of other topics for this time after the start.
const REFUSED_COMMANDS_WAIT: Duration = Duration::from_secs(60);
/// The time between an event and the survey of a remote source.
const SURVEY_DELAY: Duration = Duration::from_secs(3);

/// The channels between a mirror and its owner.
#[derive(Debug, Clone)]
pub struct Supervision {
    /// Signals that topics, their settings or their leaders have changed, or that a cluster is reachable again.
    pub changes: watch::Receiver<()>,
    /// Receives the state of the mirror.
    pub summary: watch::Sender<Summary>,
    /// Whether the source is behind the link. Fetches then wait for minutes, and consumer groups are left out.
    pub is_source_remote: bool,
}

/// What a mirror of the edge link does when a machine on either side was replaced.
#[derive(Debug, Clone, Default)]
pub struct Recovery {
    /// While this is true, the copies of users' topics stop at a break instead of continuing.
    pub stops: Arc<AtomicBool>,
    /// Where the mirror reports the work that is finished at its target, and takes it over from.
    pub work: Option<WorkReports>,
}

/// The state of all topics of a mirror.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The number of topics that are being copied.
    pub topics: usize,
    /// The offsets that remain to be copied, also in stopped copies.
    pub lag_records: i64,
    /// A sentence for each topic that is refused or held up.
    pub problems: Vec<String>,
    /// Whether the target has taken over which commands are finished. It stays true.
    pub knows_finished_commands: bool,
    /// Whether the groups and queues of all copies have taken over their finished work.
    pub has_taken_over: bool,
    /// Whether the source knew of finished work at the start that the target had forgotten, as an older image has.
    pub lacked_work: Option<bool>,
}

/// Resolves at the next change. Without an owner, it never does.
pub(super) async fn next_change(supervision: &mut Option<Supervision>) {
    if let Some(supervision) = supervision
        && supervision.changes.changed().await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

impl Mirror {
    pub fn is_source_remote(&self) -> bool {
        self.supervision.as_ref().is_some_and(|supervision| supervision.is_source_remote)
    }

    /// Makes everything due that a change may have affected. No discovery or survey of settings may be running, because
    /// its result would be older than the change.
    pub fn look_again(&mut self, now: Instant) {
        (self.discovery_due, self.settings_due) = (Some(now), Some(now));
        (self.check_due, self.backoff_until) = (now, now);
        self.refused.values_mut().for_each(Refused::wake);
        self.waiting_fetches.clear();
        for partition in self.partitions.values_mut().filter(|partition| matches!(partition.stage, Stage::Due(_))) {
            partition.stage = Stage::Due(now);
        }
    }

    /// Brings the next survey forward, which stores the reports and applies changed settings.
    pub fn survey_soon(&mut self) {
        if self.is_source_remote() {
            self.survey_due = self.survey_due.map(|due| due.min(Instant::now() + SURVEY_DELAY));
        }
    }

    /// Whether groups and queues wait for the running alignments, which a backlog on a slow link would hold up.
    pub fn is_taking_over(&self) -> bool {
        let summary = self.supervision.as_ref().filter(|_| self.aligning > 0).map(|own| own.summary.borrow());
        summary.is_some_and(|summary| summary.lacked_work == Some(true) && !summary.has_taken_over)
    }

    fn knows_finished_commands(&self) -> bool {
        let Some((work, since)) = self.clusters.work.as_ref().zip(self.first_discovery) else { return false };
        let has_commands = |topic: &String| work.commands_of(&self.config.selection.copy_of(topic)).is_some();
        self.partitions.iter().all(|((topic, _), one)| one.source.is_some() || !has_commands(topic))
            && (since.elapsed() > REFUSED_COMMANDS_WAIT || !self.refused.keys().any(has_commands))
    }

    /// Publishes the state, the problems and the losses.
    pub fn summarise(&self) {
        let mut summary = Summary { topics: self.topics.len(), ..Summary::default() };
        summary.problems.extend(self.discovery_error.iter().map(|error| format!("new topics are not found: {error}")));
        summary.problems.extend(self.clusters.work.iter().filter_map(|work| work.problem()));
        let (mut losses, is_supervised) =
            (Vec::from_iter(self.deleted_sources.values().cloned()), self.supervision.is_some());
        for (name, Refused { reason, backlog, .. }) in &self.refused {
            summary.lag_records += backlog.as_ref().map_or(0, |backlog| backlog.records);
            // A classic mirror also stands by, and leaves promoted topics and loops alone, on purpose.
            if is_supervised || backlog.is_some() || matches!(reason, Refusal::Stopped(..)) {
                summary.problems.push(format!("topic {name} is not mirrored: {reason}"));
            }
        }
        for (name, topic) in &self.topics {
            let copy = &topic.copy.name;
            losses.extend(self.retention_warnings.of(copy).and_then(|warning| retention_loss(copy, warning)));
            summary.problems.extend(self.holds.error_of(name).map(|error| format!("topic {name}: {error}")));
            let usual = self.config.selection.copy_of(name);
            if usual != *copy && self.clusters.work.as_ref().is_some_and(|work| work.commands_of(&usual).is_some()) {
                summary.problems.push(format!(
                    "topic {name} was resumed as {copy}, but devices get their commands only from {usual}"
                ));
            }
            let gaps =
                self.partitions_of(name).flat_map(|(index, one)| one.history.lost().map(move |gap| (index, gap)));
            let aborted = self.partitions_of(name).filter_map(|(index, one)| Some((index, one.history.aborted_from?)));
            losses.extend(gap_loss(copy, topic.copy.id, &Vec::from_iter(gaps), &Vec::from_iter(aborted)));
            losses.extend(
                self.partitions_of(name).filter_map(|(_, one)| repeat_loss(&topic.copy.name, topic.copy.id, &one.map)),
            );
            let report = self.report_of(name, 0);
            summary.lag_records += report.lag_records;
            summary.problems.extend(report.trouble.map(|trouble| format!("topic {name} is held up: {trouble}")));
        }
        self.health.set(summary.problems.clone(), losses);
        if let Some(supervision) = &self.supervision {
            summary.knows_finished_commands =
                supervision.summary.borrow().knows_finished_commands || self.knows_finished_commands();
            summary.lacked_work = supervision.summary.borrow().lacked_work;
            summary.has_taken_over = self.first_discovery.is_some()
                && self.stopped.is_empty()
                && self.partitions.values().all(|one| one.source.is_some());
            supervision.summary.send_replace(summary);
        }
    }
}
