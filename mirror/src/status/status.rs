//! The state of a target's copies, from its metadata, its logs and the last reports of their mirrors.

use std::{collections::BTreeMap, ops::Range};

use serde::Deserialize;
use tidemark_client::{
    Client, ClientError,
    admin::{MirrorState, MirroredTopic, OffsetSpec},
    wire::{continuation::Continuation, copy_history::own_state_topics},
};

use super::relay;
use crate::{
    Mode,
    history::{Gap, History},
    lookup::exact_copies,
    report::{Condition, Report, SOURCE_MISSING, StoredReport},
    selection::is_failback_backup,
    store::{Keys, StateTopic, StoreError, Values, with_prefix},
};

/// The state of one copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyStatus {
    /// The copy and its source. A copy whose mirror has exited or is silent has the state `Waiting`.
    pub copy: MirroredTopic,
    /// Whether the topic is copied in exact or in relay mode.
    pub mode: Mode,
    /// The last report of its mirror, if there is one.
    pub report: Option<Report>,
    /// The offsets that the source deleted before they were copied, by partition.
    pub gaps: Vec<(i32, Gap)>,
}

/// A [`CopyStatus`] with what else is known of the copy.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopyDetails {
    /// The state.
    pub status: CopyStatus,
    /// Whether a copy that should follow its source does so.
    pub condition: Condition,
    /// A recent warning of the mirror that does not hold up records.
    pub warning: Option<String>,
    /// The offsets of the copy that the target has deleted although the source had them at the last report, by partition.
    pub deleted: Vec<(i32, Range<i64>)>,
    /// For each partition where it is known, the first offset of the copy whose record the source still has.
    pub(crate) source_starts: Vec<(i32, i64)>,
    /// Whether the copy counts as stopped only because the mirror of another cluster has tried to feed it.
    pub(crate) is_contested: bool,
    /// The breaks of its source, and where the present source's records are. Only [`status_details`] fills this in.
    pub continuation: Continuation,
    pub(crate) is_of_link: bool,
    /// The partitions in which a gap has aborted transactions, each with the first offset of the oldest.
    pub(crate) aborted_at_gaps: Vec<(i32, i64)>,
}

impl CopyDetails {
    /// Combines the state in the metadata or in the positions with the last report.
    pub(crate) fn new(mut status: CopyStatus, stored: Option<StoredReport>, has_exited: bool, now_ms: i64) -> Self {
        let condition = match (&status.copy.state, &stored) {
            (MirrorState::Mirroring, Some(stored)) if stored.condition == Condition::SourceMissing => stored.condition,
            (MirrorState::Mirroring, _) if has_exited => Condition::Exited,
            (MirrorState::Mirroring, Some(stored)) => stored.condition_at(now_ms),
            _ => Condition::Following,
        };
        let (is_of_link, awaits_source) =
            stored.as_ref().map_or((false, false), |stored| (stored.is_of_link, stored.awaits_source));
        match condition {
            Condition::SourceMissing if awaits_source => status.copy.state = MirrorState::Waiting,
            Condition::SourceMissing => status.copy.state = MirrorState::Stopped(SOURCE_MISSING.to_owned()),
            Condition::Exited | Condition::Silent => status.copy.state = MirrorState::Waiting,
            Condition::Following | Condition::Stalled => {}
        }
        let (report, warning) = stored.map(|stored| (stored.report, stored.warning)).unzip();
        let (status, warning) = (CopyStatus { report, ..status }, warning.flatten());
        Self {
            status,
            condition,
            warning,
            deleted: Vec::new(),
            source_starts: Vec::new(),
            is_contested: false,
            aborted_at_gaps: Vec::new(),
            continuation: Continuation::default(),
            is_of_link,
        }
    }
}

/// Returns the state of the named copies, or of all copies if `topics` is empty.
///
/// # Errors
/// A request failed.
pub async fn status(target: &Client, topics: &[&str]) -> Result<Vec<CopyStatus>, StoreError> {
    Ok(reported(target, topics).await?.into_iter().map(|details| details.status).collect())
}

/// Like [`status`], and also finds the records that the target has deleted before the source has.
///
/// # Errors
/// A request failed.
pub async fn status_details(target: &Client, topics: &[&str]) -> Result<Vec<CopyDetails>, StoreError> {
    let mut copies = reported(target, topics).await?;
    for details in copies.iter_mut().filter(|details| details.status.copy.state != MirrorState::Writable) {
        details.deleted = deleted(target, &details.status.copy.topic, &details.source_starts).await;
    }
    for continuation in target.admin().describe_continuations(topics).await?.unwrap_or_default() {
        if let Some(details) = copies.iter_mut().find(|details| details.status.copy.topic == continuation.topic) {
            details.continuation = continuation;
        }
    }
    Ok(copies)
}

pub(crate) async fn reported(target: &Client, topics: &[&str]) -> Result<Vec<CopyDetails>, StoreError> {
    let copies = exact_copies(&target.admin(), topics).await?.unwrap_or_default();
    let names: Vec<&str> = copies.iter().map(|copy| copy.topic.as_str()).collect();
    let (states, mut values, mut all) = (StateTopic::of_each(target, &names).await?, BTreeMap::new(), Vec::new());
    for (copy, state) in copies.into_iter().zip(&states) {
        if !values.contains_key(state) {
            values.insert(state, state.read_all(target).await.map_err(|error| with_alternative(error, state, &copy))?);
        }
        all.push(exact_details(copy, &values[state], target.environment().now_ms()));
    }
    if topics.is_empty() || all.len() < topics.len() {
        let mut relayed = relay::statuses(target, topics).await?;
        // Exact mode takes over a relayed copy that has never had a record.
        relayed.retain(|one| all.iter().all(|exact| exact.status.copy.topic != one.status.copy.topic));
        all.append(&mut relayed);
    }
    Ok(all)
}

/// A user who may not see the state topic of a prefix cannot know whether it exists, and is then refused the shared one.
fn with_alternative(error: StoreError, tried: &StateTopic, copy: &MirroredTopic) -> StoreError {
    match (error, own_state_topics(&copy.topic).last()) {
        (StoreError::Client(ClientError::Invalid(refusal)), Some(own)) if tried.prefix().is_none() => {
            ClientError::Invalid(format!("{refusal}. A copy from an edge needs Read on topic {own} instead")).into()
        }
        (error, _) => error,
    }
}

/// Returns the offsets from each of the `starts` up to the log start offset of the copy. A partition that cannot be
/// asked is left out, so that `status` also works while a broker is down.
pub(crate) async fn deleted(target: &Client, copy: &str, starts: &[(i32, i64)]) -> Vec<(i32, Range<i64>)> {
    if starts.is_empty() {
        return Vec::new();
    }
    let Ok(topic) = target.topic(copy).await else { return Vec::new() };
    let led = starts.iter().filter(|(index, _)| topic.partition(*index).is_some_and(|one| one.leader.is_some()));
    let wanted: Vec<_> = led.clone().map(|(index, _)| (copy, *index, OffsetSpec::Earliest)).collect();
    let listed = target.admin().list_offsets(&wanted).await;
    let ranges =
        led.zip(listed).filter_map(|((index, start), (.., listed))| Some((*index, *start..listed.ok()?.offset?)));
    ranges.filter(|(_, offsets)| !offsets.is_empty()).collect()
}

pub(crate) fn exact_details(mut copy: MirroredTopic, values: &Values, now_ms: i64) -> CopyDetails {
    let keys = Keys::of(&copy);
    let (mut gaps, mut aborted_at_gaps) = (Vec::new(), Vec::new());
    for partition in 0..copy.partitions {
        let history = values.get(&keys.history(partition)).and_then(History::from_json).unwrap_or_default();
        let shown =
            if is_failback_backup(&copy.source.topic) { history.lost().collect() } else { history.gaps().to_vec() };
        gaps.extend(shown.into_iter().map(|gap| (partition, gap)));
        aborted_at_gaps.extend(history.aborted_from.map(|first| (partition, first)));
    }
    let rival =
        new_source(&copy, values).filter(|_| matches!(copy.state, MirrorState::Mirroring | MirrorState::Waiting));
    if let Some(cluster) = rival {
        copy.state = MirrorState::Stopped(format!(
            "the mirror now reads from cluster {cluster}: the source's disk was replaced, or two sources share a prefix"
        ));
    }
    let mut report = values.get(&keys.report()).and_then(StoredReport::from_json);
    // The records that wait are those of the new cluster.
    let waiting = new_source(&copy, values)
        .and_then(|cluster| Report::from_json(values.get(&Keys::new(copy.topic_id, cluster).report())?));
    if let Some(waiting) =
        waiting.filter(|waiting| waiting.lag_records > 0 && matches!(copy.state, MirrorState::Stopped(_)))
    {
        report.get_or_insert_default().report = waiting;
    }
    let has_exited = keys.has_exited(values, copy.epoch);
    // A mirror of an earlier release does not update the starts, so they count only beside a report of this one.
    let starts = values.get(&keys.starts()).filter(|_| report.as_ref().is_some_and(|report| report.is_detailed));
    let starts = starts.and_then(|starts| Vec::<i64>::deserialize(starts).ok());
    let details =
        CopyDetails::new(CopyStatus { copy, mode: Mode::Exact, report: None, gaps }, report, has_exited, now_ms);
    let source_starts = (0..).zip(starts.unwrap_or_default()).collect();
    CopyDetails { source_starts, aborted_at_gaps, is_contested: rival.is_some(), ..details }
}

/// Returns the id of another cluster whose mirror has tried to feed the copy since the copy's own mirror last reported.
///
/// This state is not in the metadata, because a misconfigured second edge must not be able to stop a working mirror.
pub(crate) fn new_source<'a>(copy: &MirroredTopic, values: &'a Values) -> Option<&'a str> {
    let reports = with_prefix(values, format!("{}/", copy.topic_id))
        .filter_map(|(key, value)| Some((Report::from_json(value)?.at_ms, key.strip_suffix("/report")?)));
    reports.max().map(|(_, cluster)| cluster).filter(|cluster| *cluster != copy.source.cluster_id)
}
