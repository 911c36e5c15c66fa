//! Selects a consumer's preferred read replica (KIP-392) like Kafka's `RackAwareReplicaSelector`: an in-sync replica in
//! the consumer's rack that has the offset.

use crate::{
    api::context::BrokerServices,
    metadata::{Image, PartitionInfo},
    partition::{Follower, Partition},
};

/// Returns the broker to read from, or `None` if the consumer should stay with this one.
pub(super) fn preferred(
    (broker, image): (&BrokerServices, &Image),
    info: &PartitionInfo,
    partition: &Partition,
    rack: &str,
    fetch_offset: i64,
) -> Option<i32> {
    let is_in_rack = |id: i32| image.broker(id).is_some_and(|known| known.rack.as_deref() == Some(rack));
    if is_in_rack(broker.node_id) {
        return None;
    }
    let is_failing = |id| broker.controller.liveness().peer(id).is_failing();
    let ids = info.replicas.iter().map(|replica| replica.broker_id);
    let near: Vec<i32> = ids.filter(|id| is_in_rack(*id) && image.is_available(*id) && !is_failing(*id)).collect();
    if near.is_empty() || fetch_offset < partition.log_start_offset() {
        return None;
    }
    let has_it = |one: &Follower| one.in_sync && one.log_end_offset >= Some(fetch_offset);
    let existing = partition.followers().into_iter().filter(|one| near.contains(&one.broker_id) && has_it(one));
    // Prefer the longest log, and then the replica that caught up most recently.
    let best = existing.max_by_key(|one| (one.log_end_offset, one.caught_up_ms.map(std::cmp::Reverse), one.broker_id));
    best.map(|one| one.broker_id)
}
