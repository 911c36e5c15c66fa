//! Finds out before a promotion whether a copy has all records of its source: it waits for the last one, and names those
//! that will stay missing.

use std::{sync::Arc, time::Duration};

use tidemark_client::{
    Client, Isolation,
    admin::{MirrorState, MirroredTopic, OffsetSpec},
    cluster::TopicMetadata,
    wire::continuation::BROKEN,
};
use tokio::time::{Instant, sleep};

use super::{error::FailoverError, promote::Promotion};
use crate::{
    Condition, Progress,
    exact::find_fork,
    log_view::LogView,
    lookup::{continuation_of, describe_topic, first_record_in, offsets_of, readable_offsets},
    permission::Side,
    report::Report,
    settings::TopicSettings,
    status::{deleted, exact_details},
    store::{ForkPoint, Keys, Store},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long open transactions get to end after the start of a promotion. A broker acknowledges a commit before it writes the markers.
const MARKER_WAIT: Duration = Duration::from_secs(5);

/// A copy that is about to be promoted.
pub(super) struct Candidate<'a> {
    pub target: &'a Client,
    pub store: &'a Store,
    pub copy: &'a MirroredTopic,
    pub options: &'a Promotion,
}

/// The records of the source that a copy lacks, in sentences.
#[derive(Debug, Default)]
pub(super) struct Missing {
    /// Those that the target has deleted and the source still has.
    pub deleted: Vec<String>,
    /// Those that neither side has, and those that are not known to be copied.
    pub other: Vec<String>,
}

impl Candidate<'_> {
    /// Waits until the copy has the last record of its source, and a short time longer for open transactions.
    pub async fn await_last_record(&self, began: Instant, progress: Progress<'_>) -> Result<(), FailoverError> {
        let Self { store, copy, options, .. } = *self;
        let now_ms = || self.target.environment().now_ms();
        let (started, mut after_ms) = (Instant::now(), None);
        loop {
            let values = store.read().await?;
            let details = exact_details(copy.clone(), &values, now_ms());
            let report = values.get(&Keys::of(copy).report()).and_then(Report::from_json);
            // The report that exists at first is too old even if the mirror's clock is ahead of this one.
            let after_ms = *after_ms.get_or_insert_with(|| report.as_ref().map_or(0, |one| one.at_ms).max(now_ms()));
            let missing = match (&options.source, report.filter(|report| report.at_ms > after_ms)) {
                (Some(source), _) => self.missing_by_offsets(source).await?,
                _ if details.condition == Condition::SourceMissing => return Err(does_not_follow(copy)),
                (None, None) => Some("its mirror has not sent a new report".to_owned()),
                (None, Some(report)) if report.lag_records > 0 => {
                    Some(format!("{} records remain", report.lag_records))
                }
                (None, Some(report)) => report.trouble,
            };
            let is_late = started.elapsed() >= options.timeout;
            let what = match missing {
                Some(what) if is_late => {
                    return Err(FailoverError::Behind { topic: copy.topic.clone(), after: options.timeout, what });
                }
                Some(what) => what,
                None if is_late || began.elapsed() >= MARKER_WAIT => return Ok(()),
                None => match self.partition_with_open_transaction().await? {
                    Some(partition) => format!("partition {partition} has an open transaction"),
                    None => return Ok(()),
                },
            };
            progress(&format!("waiting for {}: {what}", copy.topic));
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn partition_with_open_transaction(&self) -> Result<Option<i32>, FailoverError> {
        let Self { target, copy, .. } = *self;
        for partition in 0..describe_topic(target, &copy.topic).await?.partitions.len() as i32 {
            let readable = |isolation| readable_offsets(target, &copy.topic, partition, isolation);
            if readable(Isolation::ReadUncommitted).await?.end > readable(Isolation::ReadCommitted).await?.end {
                return Ok(Some(partition));
            }
        }
        Ok(None)
    }

    async fn missing_by_offsets(&self, source: &Client) -> Result<Option<String>, FailoverError> {
        let Self { target, copy, .. } = *self;
        let (topic, copied) = (self.source_topic(source).await?, describe_topic(target, &copy.topic).await?);
        if copied.partitions.len() < topic.partitions.len() {
            return Ok(Some("the source has more partitions".to_owned()));
        }
        let (mut logs, continuation) = (Vec::new(), continuation_of(target, &copy.topic).await?);
        for partition in 0..topic.partitions.len() as i32 {
            let map = continuation.map(partition);
            if map.stage == BROKEN {
                return Ok(Some(format!("partition {partition} has not continued after its break yet")));
            }
            let end =
                readable_offsets(target, &copy.topic, partition, Isolation::ReadUncommitted).await?.end - map.shift();
            let wanted = readable_offsets(source, &topic.name, partition, Isolation::ReadUncommitted).await?;
            if end.max(wanted.start) < wanted.end {
                return Ok(Some(format!(
                    "partition {partition} ends at offset {end}, and its source at {}",
                    wanted.end
                )));
            }
            logs.push((partition, wanted, end));
        }
        for (partition, wanted, end) in logs {
            let (original, map) = (LogView::new(source, &topic, partition), continuation.map(partition));
            let fork = match end > wanted.end {
                true => Some(wanted.end),
                false => {
                    find_fork(original, LogView::new(target, &copied, partition), &map, wanted.start, end + map.shift())
                        .await?
                }
            };
            if let Some(offset) = fork {
                return Err(FailoverError::Refused(format!(
                    "partition {}-{partition} has records at offset {offset} that its source does not have; compare \
                     them with `tidemark mirror verify`, or use --now to promote the copy as it is",
                    copy.topic
                )));
            }
        }
        Ok(None)
    }

    /// Names the records that the copy lacks, from the source if it is given and otherwise from the mirror's reports.
    pub async fn missing(&self) -> Result<Missing, FailoverError> {
        let Self { target, store, copy, options } = *self;
        let (name, mut missing) = (&copy.topic, Missing::default());
        let details = exact_details(copy.clone(), &store.read().await?, target.environment().now_ms());
        let mut gaps: Vec<_> = details.status.gaps.iter().map(|(index, gap)| (*index, gap.from..gap.to)).collect();
        let (mut starts, continuation) = (details.source_starts, continuation_of(target, name).await?);
        let copied = |spec| async move { offsets_of(&target.admin(), name, copy.partitions, spec).await };
        if let Some(source) = &options.source {
            let partitions = describe_topic(source, &copy.source.topic).await?.partitions.len() as i32;
            starts = (0..)
                .zip(offsets_of(&source.admin(), &copy.source.topic, partitions, OffsetSpec::Earliest).await?)
                .collect();
            for (index, start) in &mut starts {
                let map = continuation.map(*index);
                *start = map.source_offset.max(*start) + map.shift();
            }
            // The mirror declares a gap only when it runs.
            let undeclared =
                starts.iter().zip(copied(OffsetSpec::Latest).await?).map(|((index, start), end)| (*index, end..*start));
            let undeclared: Vec<_> = undeclared
                .filter(|(index, gap)| {
                    !gap.is_empty() && !gaps.iter().any(|known| known.0 == *index && known.1.end >= gap.end)
                })
                .collect();
            gaps.extend(undeclared);
            // The promotion itself needs no permission for the settings.
            let of_copy = TopicSettings::read(target, Side::Target, name).await;
            let of_source = TopicSettings::read(source, Side::Source, &copy.source.topic).await;
            if of_copy.is_ok_and(|own| own.is_compacted()) && of_source.is_ok_and(|own| !own.is_compacted()) {
                missing
                    .deleted
                    .push(format!("{name} may lack records: the target compacts it, and the source does not"));
            }
        } else if starts.is_empty() && copied(OffsetSpec::Earliest).await?.iter().any(|start| *start > 0) {
            missing.other.push(format!(
                "the target has deleted the oldest records of {name}, and its mirror has not reported whether the source has them"
            ));
        }
        for (index, offsets) in deleted(target, name, &starts).await {
            let from = match &options.source {
                Some(source) => {
                    let shift = continuation.map(index).shift();
                    first_record_in(source, &copy.source.topic, index, offsets.start - shift..offsets.end - shift)
                        .await?
                        .map(|first| first + shift)
                }
                None => Some(offsets.start),
            };
            missing.deleted.extend(from.map(|from| {
                format!(
                    "{name}-{index} lacks offsets {from} to {}: the target has deleted them, and the source has not",
                    offsets.end - 1
                )
            }));
        }
        missing.other.extend(gaps.into_iter().map(|(index, gap)| {
            format!(
                "{name}-{index} lacks offsets {} to {}: the source deleted them before they were copied",
                gap.start,
                gap.end - 1
            )
        }));
        missing.other.extend(details.aborted_at_gaps.iter().map(|(index, first)| {
            format!(
                "{name}-{index} has aborted the transactions that were open where a gap began, from offset {first} on"
            )
        }));
        if let MirrorState::Stopped(reason) = &details.status.copy.state {
            missing.other.push(format!("{name} had stopped: {reason}"));
        }
        if let Some(report) = details.status.report.filter(|report| options.now && report.lag_records > 0) {
            missing
                .other
                .push(format!("{name} was {} records behind its source at the last report", report.lag_records));
        }
        Ok(missing)
    }

    /// Names the records that a promotion has cut off: those of open transactions, and those that the source got too late.
    pub async fn cut_off(&self, fork: &ForkPoint) -> Vec<String> {
        let name = &self.copy.topic;
        let aborted = fork.aborted.iter().map(|(index, first)| {
            format!(
                "{name}-{index} had open transactions from offset {first} on: they are aborted here, even if the source or \
                 another partition has committed them"
            )
        });
        let unknown =
            |error| vec![format!("it is not known whether the source has records that {name} lacks: {error}")];
        let left = self.left_at_source(fork).await.unwrap_or_else(unknown);
        aborted.chain(left).collect()
    }

    async fn left_at_source(&self, fork: &ForkPoint) -> Result<Vec<String>, FailoverError> {
        let (&Self { target, copy, options, .. }, mut left) = (self, Vec::new());
        let Some(source) = &options.source else { return Ok(left) };
        let (topic, continuation) = (self.source_topic(source).await?, continuation_of(target, &copy.topic).await?);
        for index in 0..topic.partitions.len() as i32 {
            let all = readable_offsets(source, &topic.name, index, Isolation::ReadUncommitted).await?;
            let later = all.start.max(fork.end_of(index) - continuation.map(index).shift())..all.end;
            left.extend(first_record_in(source, &topic.name, index, later).await?.map(|first| {
                format!(
                    "{}-{index} will never get offsets {first} to {} of its source; stop any producer that still writes there",
                    copy.topic,
                    all.end - 1
                )
            }));
        }
        Ok(left)
    }

    async fn source_topic(&self, source: &Client) -> Result<Arc<TopicMetadata>, FailoverError> {
        let (copy, topic) = (self.copy, describe_topic(source, &self.copy.source.topic).await?);
        if copy.source.topic_id.is_some() && topic.id != copy.source.topic_id {
            let problem =
                format!("topic {} at --from is not the topic that {} was copied from", topic.name, copy.topic);
            return Err(FailoverError::Refused(problem));
        }
        Ok(topic)
    }
}

pub(super) fn does_not_follow(copy: &MirroredTopic) -> FailoverError {
    FailoverError::Refused(format!("topic {} does not follow its source; use --now to promote it as it is", copy.topic))
}
