//! Prepares a failback: turns the former source topic into a copy of the promoted one, ending at the last record that
//! both have. An ordinary mirror continues from there. `rebuild` handles a former source that has records beyond that.
//!
//! In this module, `source` is the cluster with the promoted topic, and `target` the cluster with the original.

use std::sync::Arc;

use serde_json::{Value, json};
use tidemark_client::{
    Client, Isolation,
    admin::{MirrorSource, MirrorState, MirroredTopic},
};

use super::{
    error::{FailoverError, describe_copy, for_each_partition},
    groups::store_inherited,
    rebuild::Rebuild,
};
use crate::{
    Progress,
    exact::{CopyHandle, Links},
    log_view::LogView,
    lookup::{continuation_of, describe_topic, find_topic, readable_offsets},
    permission::{PermissionContext, Side},
    selection::{Selection, TopicRule},
    settings::TopicSettings,
    store::{ForkPoint, Keys, Store},
    verify::PartitionPair,
};

/// A prepared failback.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reversal {
    /// The promoted topic, which is the source now.
    pub promoted: String,
    /// The original topic, which is the copy now.
    pub original: String,
    /// The topic that received the original's unmirrored records, if it had any.
    pub unmirrored: Option<String>,
}

impl Reversal {
    /// Returns the selection for the mirror that feeds the original topic.
    pub fn selection(&self) -> Selection {
        Selection::custom(Arc::new(self.clone()))
    }
}

#[deny(clippy::missing_trait_methods)]
impl TopicRule for Reversal {
    fn contains(&self, topic: &str) -> bool {
        topic == self.promoted
    }

    fn copy_of(&self, _topic: &str) -> String {
        self.original.clone()
    }

    fn has_priority(&self, _topic: &str) -> bool {
        false
    }

    fn is_discarded(&self, _topic: &str) -> bool {
        false
    }

    fn is_withheld(&self, _topic: &str) -> bool {
        false
    }

    fn bytes_left(&self) -> Option<u64> {
        None
    }
}

/// Makes the topic that `topic` was copied from a copy of `topic`. An interrupted call continues when it is repeated.
///
/// # Errors
/// The topic is not promoted, the target is not its former source, or a request failed.
pub async fn reverse(
    source: &Client,
    target: &Client,
    topic: &str,
    progress: Progress<'_>,
) -> Result<Reversal, FailoverError> {
    let refused = |problem: String| Err(FailoverError::Refused(problem));
    let promoted = describe_copy(source, topic).await?;
    if promoted.state != MirrorState::Writable {
        return refused(format!("topic {topic} is not promoted; run `tidemark mirror promote` first"));
    }
    let name = promoted.source.topic.as_str();
    let mut reversal = Reversal { promoted: topic.to_owned(), original: name.to_owned(), unmirrored: None };
    let cluster_id = source.admin().describe_cluster().await?.cluster_id;
    let new_source = MirrorSource { cluster_id, topic_id: Some(promoted.topic_id), topic: topic.to_owned() };
    let (store, keys) = (Store::open(source, topic, &promoted.source.cluster_id).await?, Keys::of(&promoted));
    let existing = target.admin().describe_mirrors(&[name]).await?.pop().filter(|copy| copy.source == new_source);
    let was_reversed = existing.as_ref().is_some_and(|copy| copy.state == MirrorState::Writable);
    let is_prepared = existing.is_some_and(|copy| matches!(copy.state, MirrorState::Waiting | MirrorState::Mirroring));
    // A missing topic needs no preparation: the mirror creates it and copies everything.
    if !is_prepared && find_topic(target, name).await.requires(Side::Target, "Alter", name)?.is_some() {
        let (expected, actual) = (&promoted.source.cluster_id, target.admin().describe_cluster().await?.cluster_id);
        if *expected != actual {
            return refused(format!(
                "topic {topic} was copied from cluster {expected}, but --to is cluster {actual}, which has its own \
                 topic {name}; if this cluster replaces the old one, save those records, which exist nowhere else, and then \
                 delete that topic at its own site; `tidemark export {name}` saves them, also through `tidemark edge forward`"
            ));
        }
        let fork = ForkPoint::stored(&store.read().await?, &keys);
        // Without a fork point nothing is common, unless the failback is done and the original has the newer records.
        let unknown = || (!was_reversed).then(|| ForkPoint { is_verified: true, ..ForkPoint::default() });
        let Some(mut fork) = fork.or_else(unknown) else {
            return refused(format!(
                "the failback of topic {topic} is already done; to mirror in the original direction again, reverse \
                 topic {name} with --from and --to swapped"
            ));
        };
        let original = target.admin().begin_reversal(name, &new_source).await.requires(Side::Target, "Alter", name)?;
        let (links, handle) = (Links::new(target.clone()), CopyHandle::of(&original));
        let ends = for_each_partition(&original, async |partition| links.log_end(&handle, partition).await).await?;
        let is_compacted = TopicSettings::read(target, Side::Target, name).await?.is_compacted()
            || TopicSettings::read(source, Side::Source, topic).await?.is_compacted();
        if !fork.is_verified {
            fork = verified((source, &promoted), (target, &original), &fork, is_compacted, progress).await?;
            store.write(keys.promotion(), json!(fork)).await?;
        }
        // The topic may have been a copy before. The leader epochs and offsets from that time no longer apply.
        let (target_store, moved) = (Store::open(target, name, &new_source.cluster_id).await?, fork.groups.clone());
        target_store.clear(original.topic_id).await?;
        let rebuild = Rebuild { target, links, promoted: &promoted, fork, is_compacted, progress };
        let (original, unmirrored) = rebuild.run_if_needed(original, &ends).await?;
        reversal.unmirrored = unmirrored;
        store_inherited((target, &target_store), &original, moved.as_ref()).await?;
        target.admin().end_reversal(name, original.epoch).await?;
    }
    store.write(keys.promotion(), Value::Null).await?;
    Ok(reversal)
}

/// Moves the fork point back to the first difference, because the original may have lost records that were copied.
async fn verified(
    (source, promoted): (&Client, &MirroredTopic),
    (target, original): (&Client, &MirroredTopic),
    fork: &ForkPoint,
    is_compacted: bool,
    progress: Progress<'_>,
) -> Result<ForkPoint, FailoverError> {
    let mut ends = Vec::new();
    // After a break, the two logs have their common records at different offsets.
    let has_same_offsets = continuation_of(source, &promoted.topic).await?.breaks.is_empty();
    let is_same_topic = has_same_offsets && promoted.source.topic_id == Some(original.topic_id);
    let partitions = if is_same_topic { promoted.partitions.min(original.partitions) } else { 0 };
    let (new, old) = (describe_topic(source, &promoted.topic).await?, describe_topic(target, &original.topic).await?);
    for partition in 0..partitions {
        let in_new = readable_offsets(source, &new.name, partition, Isolation::ReadUncommitted).await?;
        let in_old = readable_offsets(target, &old.name, partition, Isolation::ReadUncommitted).await?;
        let common = in_new.start.max(in_old.start)..fork.end_of(partition).min(in_old.end);
        let pair = PartitionPair {
            source: LogView::new(source, &new, partition),
            copy: LogView::new(target, &old, partition),
            is_compacted,
            progress,
        };
        ends.push(match pair.compare(common.clone()).await? {
            None => common.end,
            Some((offset, _)) if offset > common.start && !is_compacted => offset,
            // The logs may have diverged anywhere before this difference.
            Some(_) => 0,
        });
    }
    Ok(ForkPoint { ends, is_verified: true, groups: fork.groups.clone(), aborted: fork.aborted.clone() })
}
