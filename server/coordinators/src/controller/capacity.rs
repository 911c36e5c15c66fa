//! Limits the number of partitions and replicas. `placement` chooses their brokers.
//!
//! Each replicated partition is a Raft group, which costs its brokers memory and heartbeats even when it is idle.

use std::collections::BTreeMap;

use super::{
    controller::Controller,
    error::ControllerError::{self, InvalidPartitions},
};
use crate::{metadata::Image, os::descriptors};

/// Checks that the cluster may have `more` additional partitions.
pub(super) fn check_partitions(image: &Image, more: usize, partitions_max: usize) -> Result<(), ControllerError> {
    if image.partition_count().saturating_add(more) > partitions_max {
        let what =
            format!("{more} more partitions would exceed the limit of {partitions_max} (tidemark.partitions.max)");
        return Err(InvalidPartitions(what));
    }
    Ok(())
}

/// Returns the broker of every replica in those assignments that form a Raft group.
pub(super) fn of_groups(assignments: &[Vec<i32>]) -> impl Iterator<Item = i32> {
    assignments.iter().filter(|replicas| replicas.len() > 1).flatten().copied()
}

/// Checks that each broker in `new` may host one more Raft group member for each time that it is listed.
pub(super) fn check_replicas(
    image: &Image,
    new: impl Iterator<Item = i32>,
    replicas_max: usize,
) -> Result<(), ControllerError> {
    let mut more: BTreeMap<i32, usize> = BTreeMap::new();
    new.for_each(|broker| *more.entry(broker).or_insert_with(|| image.members_on(broker)) += 1);
    match more.into_iter().find(|(_, count)| *count > replicas_max) {
        None => Ok(()),
        Some((broker, count)) => Err(InvalidPartitions(format!(
            "broker {broker} would hold {count} replicas of replicated partitions, but the limit is {replicas_max} \
            (tidemark.replicas.per.broker.max): add brokers, or use fewer partitions or replicas"
        ))),
    }
}

impl Controller {
    /// Checks that each broker in `new` has file descriptors for one more replica for each time that it is listed.
    /// Below level 1 of `tidemark.version`, no broker states its limit, and that of the controller stands for all.
    pub(super) fn check_files(&self, image: &Image, new: impl Iterator<Item = i32>) -> Result<(), ControllerError> {
        let own = descriptors::replicas_max();
        let limit =
            |broker| image.capacity_of(broker).filter(|_| broker != self.config.node_id).unwrap_or(own) as usize;
        let mut counts: BTreeMap<i32, usize> = BTreeMap::new();
        new.for_each(|broker| *counts.entry(broker).or_insert_with(|| image.replicas_on(broker)) += 1);
        match counts.into_iter().find(|(broker, count)| *count > limit(*broker)) {
            None => Ok(()),
            Some((broker, count)) => Err(InvalidPartitions(format!(
                "broker {broker} would hold {count} partitions, but its limit of open files allows {}: raise that \
                 limit (`ulimit -n`, or LimitNOFILE for systemd) and restart the broker, or use fewer partitions",
                limit(broker)
            ))),
        }
    }
}
