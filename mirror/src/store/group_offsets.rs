//! The offsets of the source's consumer groups and share groups. The mirror keeps them in its store, and a promotion
//! commits them.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidemark_client::{Client, ClientError, KafkaError, admin::CommittedOffset};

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
}

/// Reads the offsets of one group. A cluster that does not serve share groups has none for them.
pub(crate) fn of_group<'a>(
    cluster: &'a Client,
    group: &'a str,
    is_share_group: bool,
) -> BoxFuture<'a, Result<Vec<CommittedOffset>, ClientError>> {
    Box::pin(async move {
        if !is_share_group {
            return cluster.admin().group_offsets(group).await;
        }
        cluster
            .admin()
            .share_group_offsets(group)
            .await
            .or_else(|error| if is_unfit(&error) { Ok(Vec::new()) } else { Err(error) })
    })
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
        let offsets = match of_group(source, &listing.group, is_share_group).await {
            Err(error) if error.kafka_error().is_some_and(is_denied) => continue,
            offsets => offsets?,
        };
        for committed in offsets {
            let group = topics.entry(committed.topic).or_default().entry(listing.group.clone()).or_default();
            group.is_share_group = is_share_group;
            group.offsets.push((committed.partition, committed.offset));
        }
    }
    Ok(topics)
}

/// Returns the offsets that are stored for a copy.
pub(crate) fn stored(values: &Values, keys: &Keys) -> GroupOffsets {
    let mut groups = GroupOffsets::new();
    for is_share_group in [false, true] {
        for (group, offsets) in with_prefix(values, keys.group("", is_share_group)) {
            groups.extend(
                Vec::deserialize(offsets).map(|offsets| (group.to_owned(), Offsets { is_share_group, offsets })),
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
    }
    values
}
