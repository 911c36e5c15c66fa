//! Periodically reads end offsets, group offsets and settings from the source. This continues while the target is
//! unreachable, so the lag metric stays current during an outage. `reporting` stores the results at the target.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_client::{
    Client, ClientError,
    admin::{OffsetSpec, PartitionOutcomes},
};
use tokio::time::Instant;

use super::{
    error::CopyError,
    mirror::{Event, Mirror},
    reporting::Update,
    topic::Topic,
};
use crate::{
    pace::{POLL_PAUSE_MAX, poll_pause},
    permission::Side,
    report::{Condition, Report, StoredReport},
    selection::Selection,
    settings::TopicSettings,
    store::group_offsets::{self, GroupOffsets},
};

/// The settings of a topic take 1.5 kB, so those of many topics are read less often than the offsets.
const SETTINGS_PAUSE_MAX: Duration = Duration::from_secs(600);

const TROUBLED_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The offsets that were read from the source.
#[derive(Debug)]
pub(super) struct Survey {
    started_ms: i64,
    took: Duration,
    topics: Vec<Topic>,
    ends: PartitionOutcomes<i64>,
    groups: Result<BTreeMap<String, GroupOffsets>, ClientError>,
    /// The offsets that wait in the topics which are not copied.
    backlogs: BTreeMap<String, i64>,
}

/// The settings that were read from the source.
#[derive(Debug)]
pub(super) struct SettingsSurvey {
    took: Duration,
    topics: Vec<(Topic, Result<TopicSettings, CopyError>)>,
}

async fn survey(source: &Client, topics: Vec<Topic>, groups: Option<&Selection>, has_groups: bool) -> Survey {
    let (begun, started_ms, mut wanted) = (Instant::now(), source.environment().now_ms(), Vec::new());
    for Topic { source, .. } in &topics {
        wanted.extend(source.partitions.iter().map(|one| (source.name.as_str(), one.partition, OffsetSpec::Latest)));
    }
    let listed = source.admin().list_offsets(&wanted).await.into_iter();
    let ends = listed.map(|(name, index, listed)| (name, index, listed.map(|one| one.offset.unwrap_or(0)))).collect();
    let groups =
        if topics.is_empty() || !has_groups { Ok(BTreeMap::new()) } else { group_offsets::fetch(source, groups).await };
    Survey { started_ms, took: begun.elapsed(), topics, ends, groups, backlogs: BTreeMap::new() }
}

async fn survey_settings(source: &Client, topics: Vec<Topic>) -> SettingsSurvey {
    let (begun, mut results) = (Instant::now(), Vec::with_capacity(topics.len()));
    for topic in topics {
        match TopicSettings::read(source, Side::Source, &topic.source.name).await.map_err(CopyError::from) {
            Err(CopyError::Unreachable(_)) => return SettingsSurvey { took: Duration::ZERO, topics: results },
            result => results.push((topic, result)),
        }
    }
    SettingsSurvey { took: begun.elapsed(), topics: results }
}

impl Mirror {
    pub fn start_surveys(&mut self, now: Instant) {
        if self.settings_due.take_if(|due| *due <= now).is_some() {
            let (source, topics) = (self.clusters.source.clone(), self.topics.values().cloned().collect());
            self.start(async move { Event::SettingsSurveyed(survey_settings(&source, topics).await) });
        }
        if self.survey_due.take_if(|due| *due <= now).is_some() {
            self.warned_topics().into_iter().for_each(|topic| self.read_retention(topic, None));
            let (source, topics) = (self.clusters.source.clone(), self.topics.values().cloned().collect());
            let (groups, has_groups) = (self.config.groups.clone(), !self.is_source_remote());
            let waiting =
                self.refused.iter().filter_map(|(name, refused)| Some((name.clone(), refused.backlog.clone()?)));
            let (clusters, waiting): (_, Vec<_>) = (self.clusters.clone(), waiting.collect());
            self.start(async move {
                let mut survey = survey(&source, topics, groups.as_ref(), has_groups).await;
                for (name, backlog) in waiting {
                    let Some(records) = backlog.count(&clusters, &name).await else { continue };
                    survey.backlogs.insert(name, records);
                }
                Event::Surveyed(survey)
            });
        }
    }

    pub fn on_settings_surveyed(&mut self, SettingsSurvey { took, topics }: SettingsSurvey) {
        // Changes at a remote source are announced, so only a survey that has failed is repeated soon.
        let is_settled = self.is_source_remote() && !took.is_zero() && topics.iter().all(|(_, read)| read.is_ok());
        let interval = if is_settled { SETTINGS_PAUSE_MAX * 6 } else { self.config.report };
        let pause = poll_pause(interval, took, self.config.bandwidth.is_idle(), SETTINGS_PAUSE_MAX);
        self.settings_due = Some(Instant::now() + pause);
        for (surveyed, result) in topics {
            if let Some(topic) = self.topics.get_mut(&surveyed.source.name).filter(|topic| topic.copy == surveyed.copy)
            {
                let result = result.map(|settings| topic.settings = Arc::new(settings));
                topic.settings_error = result.err().map(|error| error.to_string());
            }
        }
    }

    pub fn on_surveyed(&mut self, Survey { started_ms, took, topics, ends, mut groups, backlogs }: Survey) {
        self.on_backlogs_counted(backlogs);
        // A survey that fails has waited for a timeout, which says nothing about the link.
        let took = if groups.is_ok() && ends.iter().all(|(.., end)| end.is_ok()) { took } else { Duration::ZERO };
        let pause = poll_pause(self.config.report, took, self.config.bandwidth.is_idle(), POLL_PAUSE_MAX);
        self.survey_due = Some(Instant::now() + pause);
        // Nothing announces the end of an error or a warning, or a record in a topic that is not copied.
        if took.is_zero()
            || !self.warned_topics().is_empty()
            || self.refused.values().any(|refused| refused.backlog.is_some())
        {
            self.survey_due = Some(Instant::now() + pause.min(TROUBLED_PAUSE_MAX));
        }
        let mut errors = BTreeMap::new();
        for (name, index, end) in ends {
            match end {
                Ok(end) => drop(
                    self.partitions
                        .entry((name, index))
                        .and_modify(|one| one.observe_source_end(end.saturating_add(one.map.shift()), started_ms)),
                ),
                Err(error) => drop(errors.entry(name).or_insert_with(|| error.to_string())),
            }
        }
        let mut updates = Vec::with_capacity(topics.len());
        for surveyed in topics {
            let name = &surveyed.source.name;
            let Some(topic) = self.topics.get(name).filter(|topic| topic.copy == surveyed.copy).cloned() else {
                continue;
            };
            let mut report = self.report_of(name, started_ms);
            report.trouble = report.trouble.or_else(|| errors.remove(name));
            let condition = if report.trouble.is_some() { Condition::Stalled } else { Condition::Following };
            report.trouble = (report.trouble.take())
                .or_else(|| topic.settings_error.clone())
                .or_else(|| groups.as_ref().err().map(|error| format!("cannot read group offsets: {error}")))
                .or_else(|| self.holds.error_of(name));
            let report = StoredReport::new(report, condition, self.retention_warnings.of(&topic.copy.name));
            let report = StoredReport {
                source_topic: Some(name.clone()),
                is_of_link: self.clusters.recovery.is_some(),
                ..report
            };
            let copied = self.partitions_of(name).filter_map(|(index, one)| Some((index, one.copied_end()?))).collect();
            let has_maps = !topic.is_continued || self.partitions_of(name).all(|(_, one)| one.source.is_some());
            let mut groups =
                groups.as_mut().ok().filter(|_| has_maps).map(|groups| groups.remove(name).unwrap_or_default());
            if let Some(groups) = groups.as_mut().filter(|_| topic.is_continued) {
                self.partitions_of(name).for_each(|(_, one)| group_offsets::translate(groups, &one.map));
            }
            let starts = self.partitions_of(name).map(|(_, partition)| partition.log_start).collect();
            self.queue_release(name);
            updates.push(Update { topic, groups, starts, copied, report });
        }
        self.summarise();
        self.start_reporting(updates);
    }

    pub fn report_of(&self, name: &str, at_ms: i64) -> Report {
        let mut report = Report { at_ms, ..Report::default() };
        for (index, partition) in self.partitions_of(name) {
            report.lag_records += partition.lag();
            report.lag_bytes = report.lag_bytes.saturating_add(partition.lag_bytes());
            report.lag_ms = report.lag_ms.max(partition.lag_ms(at_ms));
            report.gap_offsets += partition.history.gaps().iter().map(|gap| gap.to - gap.from).sum::<i64>();
            if let Some(error) = &partition.error {
                report.trouble.get_or_insert_with(|| format!("partition {index}: {error}"));
            }
        }
        report
    }
}
