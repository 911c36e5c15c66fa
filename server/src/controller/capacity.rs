//! How much a cluster takes. A partition with several replicas is a Raft group of its own, which costs each of its brokers memory and
//! heartbeats also when nobody uses it. Not here: who takes which replica (`placement`).

use std::collections::BTreeMap;

use super::error::ControllerError::{self, InvalidPartitions};
use crate::metadata::Image;

/// Whether so many more partitions fit.
pub(super) fn check_partitions(image: &Image, more: usize, partitions_max: usize) -> Result<(), ControllerError> {
    if image.partition_count().saturating_add(more) > partitions_max {
        let what = format!("{more} more partitions would exceed the {partitions_max} that this cluster takes");
        return Err(InvalidPartitions(what));
    }
    Ok(())
}

/// The brokers that get a replica of a group, one for each, if partitions are made with these.
pub(super) fn of_groups(assignments: &[Vec<i32>]) -> impl Iterator<Item = i32> {
    assignments.iter().filter(|replicas| replicas.len() > 1).flatten().copied()
}

/// Whether each of these brokers may get one more replica of a group; one that is named twice gets two.
pub(super) fn check_replicas(
    image: &Image,
    new: impl Iterator<Item = i32>,
    replicas_max: usize,
) -> Result<(), ControllerError> {
    let mut more: BTreeMap<i32, usize> = BTreeMap::new();
    new.for_each(|broker| *more.entry(broker).or_default() += 1);
    if more.is_empty() {
        return Ok(());
    }
    let partitions = image.topics().flat_map(|topic| topic.partitions.iter());
    for replica in partitions.map(|info| info.wanted()).filter(|wanted| wanted.len() > 1).flatten() {
        more.entry(replica.broker_id).and_modify(|count| *count += 1);
    }
    match more.into_iter().find(|(_, count)| *count > replicas_max) {
        None => Ok(()),
        Some((broker, count)) => Err(InvalidPartitions(format!(
            "broker {broker} would hold {count} replicas of replicated partitions, and takes {replicas_max} \
            (tidemark.replicas.per.broker.max): add brokers, or use fewer partitions or replicas"
        ))),
    }
}
