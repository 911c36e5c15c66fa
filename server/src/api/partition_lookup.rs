//! Finds the local replica or the leader of a partition. `metadata::Image` finds topics by name or id.

use std::sync::Arc;

use kafka_protocol::{error::ResponseError, messages::BrokerId};

use super::{
    context::BrokerServices,
    topic::{Leader, describe},
};
use crate::{
    metadata::Topic,
    partition::{OffsetError, Partition},
};

/// The value for no epoch, both on the wire and in `partition`.
const NO_EPOCH: i32 = -1;
const NO_LEADER: BrokerId = BrokerId(-1);

/// The partition that this broker leads.
///
/// # Errors
/// UNKNOWN_TOPIC_OR_PARTITION (3) if the image has no such partition, NOT_LEADER_OR_FOLLOWER (6) if it is not here.
pub(super) fn partition_of(
    broker: &BrokerServices,
    topic: Option<&Arc<Topic>>,
    partition: i32,
) -> Result<Arc<Partition>, ResponseError> {
    let topic = topic.ok_or(ResponseError::UnknownTopicOrPartition)?;
    if topic.partition(partition).is_none() {
        return Err(ResponseError::UnknownTopicOrPartition);
    }
    // Nobody may take a part of a backup for the whole.
    if topic.undo.is_loading() || !topic.restored_ends.is_empty() && broker.controller.image().restore().is_loading() {
        return Err(ResponseError::NotLeaderOrFollower);
    }
    broker.partitions.get(topic.id, partition).ok_or(ResponseError::NotLeaderOrFollower)
}

/// The leader and its epoch for a client with stale metadata (KIP-951). Both are -1 if unknown.
pub(super) fn leader_of(broker: &BrokerServices, topic: Option<&Arc<Topic>>, partition: i32) -> Leader {
    let unknown = Leader { id: NO_LEADER, epoch: NO_EPOCH };
    let Some((topic, info)) = topic.and_then(|topic| Some((topic, topic.partition(partition)?))) else {
        return unknown;
    };
    let described = describe(broker, &broker.controller.image(), (topic.id, partition), info);
    described.leader.map_or(unknown, |id| Leader { id, epoch: described.leader_epoch })
}

/// The end offset of an epoch, like Kafka's `LeaderEpochFileCache.endOffsetFor`, or `None` if the epoch has not begun.
///
/// # Errors
/// See [`Partition::end_offset_for_epoch`].
pub(super) fn epoch_end(
    partition: &Partition,
    epoch: i32,
    current_leader_epoch: i32,
) -> Result<Option<(i32, i64)>, OffsetError> {
    let (found, end_offset) = partition.end_offset_for_epoch(epoch, current_leader_epoch)?;
    Ok(if epoch == NO_EPOCH || epoch > partition.leader_epoch() {
        None
    } else if partition.is_before_restore(epoch) {
        // The restored records have new epochs, but they are the same.
        Some((epoch, partition.restored_end().unwrap_or(0).max(partition.log_start_offset())))
    } else if found == NO_EPOCH {
        // The epoch is older than all retained records, so it ends at the log start offset.
        Some((epoch, partition.log_start_offset()))
    } else {
        Some((found, end_offset))
    })
}
