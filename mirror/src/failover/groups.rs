//! Commits the offsets of the source's consumer groups and share groups at a promotion.
//!
//! A group at the target may only share its name with one at the source, so offsets that it has of its own are left
//! alone. After a failback, the offsets that a group had before the failover are not its own: it has continued in the
//! other cluster. `reverse` stores them as inherited.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::json;
use tidemark_client::{Client, ClientError, KafkaError, admin::MirroredTopic, wire::progress::PartitionProgress};

use super::error::FailoverError;
use crate::{
    lookup::has_code,
    permission::{Side, denied, is_denied},
    store::{
        ForkPoint, Keys, Store, Values,
        group_offsets::{self, GroupOffsets, Offsets},
    },
};

/// What a promotion did with the offsets of one consumer group of the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupOutcome {
    /// The group id.
    pub group: String,
    /// Pairs of partition and offset.
    pub offsets: Vec<(i32, i64)>,
    /// False if the group has offsets of its own at the target, or active members, because only they can commit
    /// offsets then.
    pub is_committed: bool,
}

/// Limits the offsets to the copied ends: a group that was further ahead must not skip new records.
pub(super) fn limit(groups: &mut GroupOffsets, copy: &MirroredTopic, fork: &ForkPoint) {
    for Offsets { offsets, states, .. } in groups.values_mut() {
        states.iter_mut().for_each(|(partition, state)| state.0.limit(fork.end_of(*partition)));
        offsets.retain(|(partition, _)| (0..copy.partitions).contains(partition));
        offsets.iter_mut().for_each(|(partition, offset)| *offset = fork.end_of(*partition).min(*offset));
    }
}

/// Returns the offsets at the target of those `groups` that have their own.
pub(super) async fn with_own_offsets(
    target: &Client,
    copy: &MirroredTopic,
    groups: &GroupOffsets,
    values: &Values,
) -> Result<BTreeMap<String, Vec<(i32, i64)>>, FailoverError> {
    let inherited = values.get(&Keys::of(copy).inherited()).and_then(|stored| GroupOffsets::deserialize(stored).ok());
    let mut own = BTreeMap::new();
    for (group, wanted) in groups {
        let committed = group_offsets::of_group(target, group, wanted.is_share_group)
            .await
            .map_err(|error| explain(error, group))?;
        let committed = committed.into_iter().filter(|one| one.topic == copy.topic);
        let offsets: Vec<_> = committed.map(|one| (one.partition, one.offset)).collect();
        let earlier = inherited.as_ref().and_then(|inherited| inherited.get(group));
        if !offsets
            .iter()
            .all(|one| wanted.offsets.contains(one) || earlier.is_some_and(|earlier| earlier.offsets.contains(one)))
        {
            own.insert(group.clone(), offsets);
        }
    }
    Ok(own)
}

/// Commits the offsets of a group. Returns false if it has active members, and `None` if it does not fit the target.
pub(super) async fn commit(
    target: &Client,
    topic: &str,
    group: &str,
    all @ Offsets { is_share_group, offsets, states }: &Offsets,
) -> Result<Option<bool>, FailoverError> {
    let wanted: Vec<_> = offsets.iter().map(|(index, offset)| (topic, *index, *offset)).collect();
    let committed = match is_share_group {
        true => {
            let progress = offsets.iter().map(|&(partition, offset)| {
                let state = all.state_of(partition).filter(|_| !states.is_empty()).map(|state| state.encode());
                PartitionProgress {
                    topic: topic.to_owned(),
                    partition,
                    offset,
                    state: state.unwrap_or_default().into(),
                }
            });
            target.admin().replace_queue(group, &progress.collect::<Vec<_>>()).await.map(|_| Vec::new())
        }
        false => target.admin().set_group_offsets(group, &wanted).await,
    };
    let active = [
        KafkaError::UNKNOWN_MEMBER_ID,
        KafkaError::REBALANCE_IN_PROGRESS,
        KafkaError::ILLEGAL_GENERATION,
        KafkaError::NON_EMPTY_GROUP,
    ];
    match committed.and_then(|all| all.into_iter().try_for_each(|(.., result)| result)) {
        Ok(()) => Ok(Some(true)),
        Err(error) if active.into_iter().any(|code| has_code(&error, code)) => Ok(Some(false)),
        Err(error) if group_offsets::is_unfit(&error) => Ok(None),
        Err(error) => Err(explain(error, group)),
    }
}

/// Stores the offsets that the groups which `moved` to the promoted topic have left in the original one. `None` stands
/// for all groups.
pub(super) async fn store_inherited(
    (cluster, store): (&Client, &Store),
    original: &MirroredTopic,
    moved: Option<&BTreeSet<String>>,
) -> Result<(), FailoverError> {
    let mut groups = group_offsets::fetch(cluster, None).await?.remove(&original.topic).unwrap_or_default();
    groups.retain(|group, _| moved.is_none_or(|moved| moved.contains(group)));
    Ok(store.write(store.keys(original.topic_id).inherited(), json!(groups)).await?)
}

fn explain(error: ClientError, group: &str) -> FailoverError {
    if !error.kafka_error().is_some_and(is_denied) {
        return error.into();
    }
    let problem = denied(Side::Target, "Read", format_args!("consumer group {group:?}"));
    FailoverError::Refused(format!("{problem}, and run the command again"))
}
