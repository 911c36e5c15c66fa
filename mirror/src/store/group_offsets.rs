//! The offsets of the source's consumer groups and share groups. The mirror keeps them in its store, and a promotion
//! commits them.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};
use tidemark_client::{
    Client, ClientError, KafkaError,
    admin::CommittedOffset,
    wire::{
        continuation::OffsetMap,
        stored_queue::{NUMBER_MAX, StoredQueue},
        whole_queue::WholeQueue,
    },
};

use super::{Keys, Values, with_prefix};
use crate::{lookup::has_code, permission::is_denied, selection::Selection};

/// The offsets of each group in one topic.
pub(crate) type GroupOffsets = BTreeMap<String, Offsets>;

/// The committed offsets of a consumer group, or the start offsets of a share group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Offsets {
    /// The key in the store says this, so an earlier release does not take a share group for a consumer group.
    #[serde(skip)]
    pub is_share_group: bool,
    /// Pairs of partition and offset.
    pub offsets: Vec<(i32, i64)>,
    /// For a share group of a Tidemark, or any group from before a break: its whole state, by partition.
    #[serde(skip)]
    pub states: Vec<(i32, EncodedState)>,
}

/// The state of a queue, which JSON has as Base64.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct EncodedState(pub WholeQueue);

impl TryFrom<String> for EncodedState {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        BASE64_STANDARD
            .decode(text)
            .ok()
            .and_then(|bytes| WholeQueue::decode(&bytes))
            .map(Self)
            .ok_or("the state is damaged")
    }
}

impl From<EncodedState> for String {
    fn from(EncodedState(state): EncodedState) -> Self {
        BASE64_STANDARD.encode(state.encode())
    }
}

impl Offsets {
    /// Returns what the group has finished in a partition. A mirror of an earlier release updates only the offsets, so a
    /// state counts only if it begins there.
    pub fn state_of(&self, partition: i32) -> Option<WholeQueue> {
        let (_, offset) = self.offsets.iter().find(|(index, _)| *index == partition)?;
        let whole =
            self.states.iter().find(|(index, state)| *index == partition && state.0.state.start_offset() == *offset);
        Some(whole.map_or_else(
            || StoredQueue::finished_before((*offset).clamp(0, NUMBER_MAX / 4), []).into(),
            |(_, state)| state.0.clone(),
        ))
    }
}

/// Replaces the source's offsets in one partition by those of the copy.
pub(crate) fn translate(groups: &mut GroupOffsets, map: &OffsetMap) {
    for group in groups.values_mut() {
        let Some(mut whole) = group.state_of(map.partition) else { continue };
        whole.translate(|offsets| map.range_to_copy(offsets));
        group
            .offsets
            .iter_mut()
            .filter(|(index, _)| *index == map.partition)
            .for_each(|(_, offset)| *offset = whole.state.start_offset());
        group.states.iter_mut().filter(|(index, _)| *index == map.partition).for_each(|(_, own)| own.0 = whole.clone());
    }
}

/// Reads the offsets of one group, each with the whole state if it is a queue's.
async fn with_states(
    cluster: &Client,
    group: &str,
    is_share_group: bool,
) -> Result<Vec<(CommittedOffset, Option<WholeQueue>)>, ClientError> {
    if !is_share_group {
        return Ok(of_group(cluster, group, false).await?.into_iter().map(|one| (one, None)).collect());
    }
    let exported = cluster
        .admin()
        .export_queue(group)
        .await
        .or_else(|error| if is_unfit(&error) { Ok(Vec::new()) } else { Err(error) })?;
    Ok(exported
        .into_iter()
        .map(|one| (CommittedOffset::new(one.topic, one.partition, one.offset), WholeQueue::decode(&one.state)))
        .collect())
}

/// Reads the offsets of one group. A cluster that does not serve share groups has none for them.
pub(crate) async fn of_group(
    cluster: &Client,
    group: &str,
    is_share_group: bool,
) -> Result<Vec<CommittedOffset>, ClientError> {
    if !is_share_group {
        return cluster.admin().group_offsets(group).await;
    }
    cluster
        .admin()
        .share_group_offsets(group)
        .await
        .or_else(|error| if is_unfit(&error) { Ok(Vec::new()) } else { Err(error) })
}

/// Whether a cluster does not serve a group's type, or has a group of another type under its name.
pub(crate) fn is_unfit(error: &ClientError) -> bool {
    matches!(error, ClientError::UnsupportedVersion { .. })
        || [KafkaError::UNSUPPORTED_VERSION, KafkaError::GROUP_ID_NOT_FOUND]
            .into_iter()
            .any(|code| has_code(error, code))
}

/// Reads the offsets of all selected groups that the user may describe, by topic.
pub(crate) async fn fetch(
    source: &Client,
    groups: Option<&Selection>,
) -> Result<BTreeMap<String, GroupOffsets>, ClientError> {
    let mut topics: BTreeMap<String, GroupOffsets> = BTreeMap::new();
    for listing in source.admin().list_groups().await? {
        let is_share_group = listing.protocol_type == "share";
        if groups.is_some_and(|groups| !groups.contains(&listing.group)) {
            continue;
        }
        let offsets = match with_states(source, &listing.group, is_share_group).await {
            Err(error) if error.kafka_error().is_some_and(is_denied) => continue,
            offsets => offsets?,
        };
        for (committed, state) in offsets {
            let group = topics.entry(committed.topic).or_default().entry(listing.group.clone()).or_default();
            group.is_share_group = is_share_group;
            group.offsets.push((committed.partition, committed.offset));
            group.states.extend(state.map(|state| (committed.partition, EncodedState(state))));
        }
    }
    Ok(topics)
}

/// Returns the offsets that are stored for a copy.
pub(crate) fn stored(values: &Values, keys: &Keys) -> GroupOffsets {
    let mut groups = GroupOffsets::new();
    for is_share_group in [false, true] {
        for (group, offsets) in with_prefix(values, keys.group("", is_share_group)) {
            let states = values.get(&keys.queue(group));
            let states = states.and_then(|states| Vec::deserialize(states).ok()).unwrap_or_default();
            groups.extend(
                Vec::deserialize(offsets)
                    .map(|offsets| (group.to_owned(), Offsets { is_share_group, offsets, states })),
            );
        }
    }
    groups
}

/// Returns the writes that turn the `stored` offsets into the `current` ones.
pub(crate) fn changes(stored: &GroupOffsets, current: &GroupOffsets, keys: &Keys) -> Values {
    let changed = stored.iter().chain(current).filter(|(group, _)| stored.get(*group) != current.get(*group));
    let mut values = Values::new();
    for (group, &Offsets { is_share_group, .. }) in changed {
        let value = current.get(group).filter(|now| now.is_share_group == is_share_group);
        values.insert(keys.group(group, is_share_group), serde_json::json!(value));
        if is_share_group || value.is_some_and(|now| !now.states.is_empty()) {
            values.insert(keys.queue(group), serde_json::json!(value.map(|now| &now.states)));
        }
    }
    values
}
