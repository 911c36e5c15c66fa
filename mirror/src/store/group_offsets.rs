//! The offsets of the source's consumer groups. The mirror keeps them in its store, and a promotion commits them.

use std::collections::BTreeMap;

use serde::Deserialize;
use tidemark_client::{Client, ClientError};

use super::{Keys, Values, with_prefix};
use crate::{permission::is_denied, selection::Selection};

/// The committed offsets in one topic: for each group, pairs of partition and offset.
pub(crate) type GroupOffsets = BTreeMap<String, Vec<(i32, i64)>>;

/// Reads the offsets of all selected groups that the user may describe, by topic.
pub(crate) async fn fetch(
    source: &Client,
    groups: Option<&Selection>,
) -> Result<BTreeMap<String, GroupOffsets>, ClientError> {
    let mut topics: BTreeMap<String, GroupOffsets> = BTreeMap::new();
    for listing in source.admin().list_groups().await? {
        let is_share_group = listing.protocol_type == "share";
        if is_share_group || groups.is_some_and(|groups| !groups.contains(&listing.group)) {
            continue;
        }
        let offsets = match source.admin().group_offsets(&listing.group).await {
            Err(error) if error.kafka_error().is_some_and(is_denied) => continue,
            offsets => offsets?,
        };
        for committed in offsets {
            let group = topics.entry(committed.topic).or_default().entry(listing.group.clone()).or_default();
            group.push((committed.partition, committed.offset));
        }
    }
    Ok(topics)
}

/// Returns the offsets that are stored for a copy.
pub(crate) fn stored(values: &Values, keys: &Keys) -> GroupOffsets {
    with_prefix(values, keys.group(""))
        .filter_map(|(group, offsets)| Some((group.to_owned(), Vec::deserialize(offsets).ok()?)))
        .collect()
}

/// Returns the writes that turn the `stored` offsets into the `current` ones.
pub(crate) fn changes(stored: &GroupOffsets, current: &GroupOffsets, keys: &Keys) -> Values {
    let changed = stored.keys().chain(current.keys()).filter(|group| stored.get(*group) != current.get(*group));
    changed.map(|group| (keys.group(group), serde_json::json!(current.get(group)))).collect()
}
