//! Makes a copy writable: waits for its last record, fences its mirror, ends the state of the source's producers, and
//! commits the offsets of the source's consumer groups.
//!
//! Producer ids start at 0 in every cluster. A producer of the target could get the id of one whose batches were
//! copied, and its first batch would be acknowledged as a duplicate and lost. Therefore each copied producer gets an
//! abort marker with epoch -1. The marker ends an open transaction and clears the producer's sequence numbers. It is
//! part of the log, so it has the same effect on every replica and after every restart.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use tidemark_client::{
    Client, ClientError, Isolation, KafkaError,
    admin::{MirrorState, MirroredTopic, ProducerState},
};
use tokio::time::{Instant, sleep};

use super::error::{FailoverError, describe_copy, for_each_partition};
use crate::{
    Progress,
    exact::{CopyError, CopyHandle, Links, abort_marker},
    group_offsets::{self, GroupOffsets},
    lookup::{describe_topic, has_code, readable_offsets},
    permission::{PermissionContext, Side, denied, is_denied},
    report::Report,
    store::{Keys, Store, Values},
    system,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The producer epoch that makes a log forget a producer.
const FORGOTTEN: i16 = -1;

/// The options of a promotion.
#[derive(Debug, Clone)]
pub struct Promotion {
    /// The source, if it is reachable. Without it, the promotion relies on the mirror's reports.
    pub source: Option<Client>,
    /// Whether to promote without waiting for the last record.
    pub now: bool,
    /// How long to wait for the last record.
    pub timeout: Duration,
}

/// What a promotion did with the offsets of one consumer group of the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupOutcome {
    /// The group id.
    pub group: String,
    /// Pairs of partition and offset.
    pub offsets: Vec<(i32, i64)>,
    /// False if the group has active members at the target, because only they can commit offsets then.
    pub is_committed: bool,
}

/// The point from which a failback continues. It is stored until the failback is prepared.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ForkPoint {
    /// The offset after the last record that both clusters have, by partition.
    pub ends: Vec<i64>,
    /// Whether `reverse` has compared the records before these offsets with the former source.
    pub is_verified: bool,
}

impl ForkPoint {
    pub fn stored(values: &Values, keys: &Keys) -> Option<Self> {
        Self::deserialize(values.get(&keys.promotion())?).ok()
    }

    pub fn end_of(&self, partition: i32) -> i64 {
        usize::try_from(partition).ok().and_then(|index| self.ends.get(index)).copied().unwrap_or(0)
    }
}

/// Makes a copy writable, and returns the consumer groups that it took over.
///
/// # Errors
/// See [`FailoverError`].
pub async fn promote(
    target: &Client,
    topic: &str,
    options: &Promotion,
    progress: Progress<'_>,
) -> Result<Vec<GroupOutcome>, FailoverError> {
    let copy = describe_copy(target, topic).await?;
    let (store, keys) = (Store::open(target, &copy.source.cluster_id).await?, Keys::of(&copy));
    let mut groups = None;
    match copy.state {
        MirrorState::Writable => return Ok(Vec::new()),
        _ if options.now => {}
        MirrorState::Promoting => {}
        MirrorState::Stopped(_) | MirrorState::Reversing => {
            let problem = format!("topic {topic} does not follow its source; use --now to promote it as it is");
            return Err(FailoverError::Refused(problem));
        }
        MirrorState::Mirroring | MirrorState::Waiting => {
            await_last_record(target, &store, &copy, options, progress).await?;
        }
    }
    if let Some(source) = &options.source {
        groups = Some(group_offsets::fetch(source, None).await?.remove(&copy.source.topic).unwrap_or_default());
    }
    let copy = target.admin().begin_promotion(topic).await.requires(Side::Target, "Alter", topic)?;
    let (links, handle) = (Links::new(target.clone()), CopyHandle::of(&copy));
    let ends = for_each_partition(&copy, async |partition| links.log_end(&handle, partition).await).await?;
    let values = store.read().await?;
    // An interrupted promotion may have written markers already, so the ends that it stored take precedence.
    let fork = ForkPoint::stored(&values, &keys).unwrap_or(ForkPoint { ends, is_verified: false });
    store.write(keys.promotion(), json!(fork)).await?;
    for_each_partition(&copy, async |partition| forget_producers(&links, &handle, partition).await).await?;
    let groups = groups.unwrap_or_else(|| group_offsets::stored(&values, &keys));
    let outcomes = commit_groups(target, &copy, groups, &fork).await?;
    target.admin().end_promotion(topic, copy.epoch).await?;
    Ok(outcomes)
}

async fn await_last_record(
    target: &Client,
    store: &Store,
    copy: &MirroredTopic,
    options: &Promotion,
    progress: Progress<'_>,
) -> Result<(), FailoverError> {
    let started = Instant::now();
    let report = async || store.read().await.map(|values| Report::from_json(values.get(&Keys::of(copy).report())?));
    // The report that exists now is too old even if the mirror's clock is ahead of this one.
    let after_ms = report().await?.map_or(0, |report| report.at_ms).max(system::wall_ms());
    loop {
        let missing = match &options.source {
            Some(source) => missing_by_offsets(source, target, copy).await?,
            None => match report().await?.filter(|report| report.at_ms > after_ms) {
                None => Some("its mirror has not sent a new report".to_owned()),
                Some(report) if report.lag_records > 0 => Some(format!("{} records remain", report.lag_records)),
                Some(report) => report.trouble,
            },
        };
        let Some(what) = missing else { return Ok(()) };
        if started.elapsed() >= options.timeout {
            return Err(FailoverError::Behind { topic: copy.topic.clone(), after: options.timeout, what });
        }
        progress(&format!("waiting for {}: {what}", copy.topic));
        sleep(POLL_INTERVAL).await;
    }
}

async fn missing_by_offsets(
    source: &Client,
    target: &Client,
    copy: &MirroredTopic,
) -> Result<Option<String>, FailoverError> {
    let topic = describe_topic(source, &copy.source.topic).await?;
    if copy.source.topic_id.is_some() && topic.id != copy.source.topic_id {
        let problem = format!("topic {} at --from is not the topic that {} was copied from", topic.name, copy.topic);
        return Err(FailoverError::Refused(problem));
    }
    if describe_topic(target, &copy.topic).await?.partitions.len() < topic.partitions.len() {
        return Ok(Some("the source has more partitions".to_owned()));
    }
    for partition in 0..topic.partitions.len() as i32 {
        let wanted = readable_offsets(source, &topic.name, partition, Isolation::ReadUncommitted).await?;
        let copied = readable_offsets(target, &copy.topic, partition, Isolation::ReadUncommitted).await?.end;
        if copied.max(wanted.start) < wanted.end {
            return Ok(Some(format!(
                "partition {partition} ends at offset {copied}, and its source at {}",
                wanted.end
            )));
        }
    }
    Ok(None)
}

/// Appends markers until the partition has no state of the source's producers left.
async fn forget_producers(links: &Links, copy: &CopyHandle, partition: i32) -> Result<(), CopyError> {
    loop {
        let end = links.log_end(copy, partition).await?;
        let mut producers = links.producers(copy, partition).await?;
        producers.retain(|producer| producer.producer_epoch != i32::from(FORGOTTEN));
        if producers.is_empty() {
            return Ok(());
        }
        // The transaction coordinators of this cluster also start at epoch 0.
        let markers = (end..).zip(producers).map(|(offset, producer)| {
            abort_marker(&ProducerState { coordinator_epoch: None, ..producer }, FORGOTTEN, offset)
        });
        links.append(copy, partition, end, markers.collect::<Vec<_>>().concat().into()).await?;
    }
}

/// Commits the offsets, limited to the copied ends: a group that was further ahead must not skip new records.
async fn commit_groups(
    target: &Client,
    copy: &MirroredTopic,
    groups: GroupOffsets,
    fork: &ForkPoint,
) -> Result<Vec<GroupOutcome>, FailoverError> {
    let mut outcomes = Vec::new();
    for (group, mut offsets) in groups {
        offsets.retain(|(partition, _)| (0..copy.partitions).contains(partition));
        offsets.iter_mut().for_each(|(partition, offset)| *offset = fork.end_of(*partition).min(*offset));
        let wanted: Vec<_> = offsets.iter().map(|(index, offset)| (copy.topic.as_str(), *index, *offset)).collect();
        let committed = target.admin().set_group_offsets(&group, &wanted).await;
        let is_committed = match committed.and_then(|all| all.into_iter().try_for_each(|(.., result)| result)) {
            Ok(()) => true,
            Err(error) if is_active_group(&error) => false,
            Err(error) if error.kafka_error().is_some_and(is_denied) => {
                let problem = denied(Side::Target, "Read", format_args!("consumer group {group:?}"));
                return Err(FailoverError::Refused(format!("{problem}, and run the command again")));
            }
            Err(error) => return Err(error.into()),
        };
        outcomes.push(GroupOutcome { group, offsets, is_committed });
    }
    Ok(outcomes)
}

fn is_active_group(error: &ClientError) -> bool {
    let codes = [KafkaError::UNKNOWN_MEMBER_ID, KafkaError::REBALANCE_IN_PROGRESS, KafkaError::ILLEGAL_GENERATION];
    codes.into_iter().any(|code| has_code(error, code))
}
