//! Periodically reads end offsets, settings and group offsets from the source. This continues while the target is
//! unreachable, so the lag metric stays current during an outage. `reporting` stores the results at the target.

use std::{collections::BTreeMap, sync::Arc};

use tidemark_client::{Client, ClientError, admin::OffsetSpec};
use tokio::time::Instant;

use super::{
    error::CopyError,
    mirror::{Event, Key, Mirror},
    reporting::Update,
    topic::Topic,
};
use crate::{
    group_offsets::{self, GroupOffsets},
    permission::Side,
    report::Report,
    selection::Selection,
    settings::TopicSettings,
    system,
};

/// What was read from the source.
#[derive(Debug)]
pub(super) struct Survey {
    started_ms: i64,
    topics: Vec<(Topic, Result<TopicSurvey, CopyError>)>,
    groups: Result<BTreeMap<String, GroupOffsets>, ClientError>,
}

#[derive(Debug)]
struct TopicSurvey {
    ends: Vec<(Key, i64)>,
    settings: TopicSettings,
}

async fn survey(source: &Client, topics: Vec<Topic>, groups: Option<&Selection>) -> Survey {
    let started_ms = system::wall_ms();
    let mut results: Vec<(Topic, Result<TopicSurvey, CopyError>)> = Vec::with_capacity(topics.len());
    for topic in topics {
        let result = match results.last() {
            Some((_, Err(error @ CopyError::Unreachable(_)))) => Err(error.clone()),
            _ => survey_topic(source, &topic).await,
        };
        results.push((topic, result));
    }
    let groups = if results.is_empty() { Ok(BTreeMap::new()) } else { group_offsets::fetch(source, groups).await };
    Survey { started_ms, topics: results, groups }
}

async fn survey_topic(source: &Client, topic: &Topic) -> Result<TopicSurvey, CopyError> {
    let (name, partitions) = (topic.source.name.as_str(), topic.source.partitions.len() as i32);
    let settings = TopicSettings::read(source, Side::Source, name).await?;
    let wanted: Vec<_> = (0..partitions).map(|partition| (name, partition, OffsetSpec::Latest)).collect();
    let mut ends = Vec::with_capacity(wanted.len());
    for (name, partition, listed) in source.admin().list_offsets(&wanted).await {
        ends.push(((name, partition), listed?.offset.unwrap_or(0)));
    }
    Ok(TopicSurvey { ends, settings })
}

impl Mirror {
    pub fn start_survey(&mut self) {
        self.survey_due = None;
        let (source, groups) = (self.clusters.source.clone(), self.config.groups.clone());
        let topics = self.topics.values().cloned().collect();
        self.start(async move { Event::Surveyed(survey(&source, topics, groups.as_ref()).await) });
    }

    pub fn on_surveyed(&mut self, Survey { started_ms, topics, mut groups }: Survey) {
        self.survey_due = Some(Instant::now() + self.config.report);
        let mut updates = Vec::with_capacity(topics.len());
        for (surveyed, result) in topics {
            let name = &surveyed.source.name;
            let Some(topic) = self.topics.get_mut(name).filter(|topic| topic.copy == surveyed.copy) else { continue };
            let result = result.map(|TopicSurvey { ends, settings }| {
                topic.settings = Arc::new(settings);
                for (key, end) in ends {
                    self.partitions.entry(key).and_modify(|partition| partition.observe_source_end(end, started_ms));
                }
            });
            let topic = topic.clone();
            let mut report = self.report_of(name, started_ms);
            report.trouble = (report.trouble.take())
                .or_else(|| result.err().map(|error| error.to_string()))
                .or_else(|| groups.as_ref().err().map(|error| format!("cannot read group offsets: {error}")))
                .or_else(|| self.holds.error_of(name));
            let groups = groups.as_mut().ok().map(|groups| groups.remove(name).unwrap_or_default());
            self.queue_release(name);
            updates.push(Update { topic, groups, report });
        }
        self.start_reporting(updates);
    }

    fn report_of(&self, name: &str, at_ms: i64) -> Report {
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
