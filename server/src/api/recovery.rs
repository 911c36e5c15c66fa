//! Reports the partitions that wait for an absent broker after a torn journal, and those that were released.

use std::collections::BTreeSet;

use tidemark_wire::{
    broker::{BrokerProblem, kind},
    health::{HealthSource, Loss},
};

use super::BrokerServices;
use crate::partition::{AbsentVoters, RaftGroups};

/// A message names no more partitions.
const NAMES_MAX: usize = 5;

pub(super) struct RecoveryHealth<'a>(pub &'a BrokerServices);

impl RecoveryHealth<'_> {
    /// Returns the number of partitions, their names, and the absent brokers.
    fn describe(&self, list: fn(&RaftGroups) -> AbsentVoters) -> Option<(usize, String, String)> {
        let (all, image) =
            (self.0.partitions.raft_groups().map(list).filter(|all| !all.is_empty())?, self.0.controller.image());
        let name = |(id, index): &(_, i32)| match image.topic_by_id(*id) {
            Some(topic) => format!("{}-{index}", topic.name),
            None if *id == crate::partition::METADATA_LOG.0 => "the metadata".to_owned(),
            None => "a deleted topic".to_owned(),
        };
        let mut names = all.keys().take(NAMES_MAX).map(name).collect::<Vec<_>>().join(", ");
        if all.len() > NAMES_MAX {
            names += &format!(" and {} more partitions", all.len() - NAMES_MAX);
        }
        let brokers = BTreeSet::from_iter(all.values().flatten()).into_iter().map(|id| format!("broker {id}"));
        Some((all.len(), names, brokers.collect::<Vec<_>>().join(" or ")))
    }
}

#[deny(clippy::missing_trait_methods)]
impl HealthSource for RecoveryHealth<'_> {
    fn problems(&self) -> Vec<BrokerProblem> {
        Vec::from_iter(self.describe(RaftGroups::waiting).map(|(_, names, brokers)| {
            let message = format!(
                "{names} must wait for {brokers}, which may have the only copy of acknowledged records, because the end of \
                 the journal here is unreadable; start that broker, or if its data are lost, run `tidemark partition release`"
            );
            BrokerProblem::new(kind::RECOVERY, message)
        }))
    }

    fn losses(&self) -> Vec<Loss> {
        Vec::from_iter(self.describe(RaftGroups::released).map(|(count, names, brokers)| {
            let id = format!("recovery/{}/{}", self.0.node_id, self.0.partitions.boot_epoch());
            let message = format!(
                "the last acknowledged records of {names} may be lost, because broker {} has continued without {brokers} \
                 after a torn journal",
                self.0.node_id
            );
            Loss { version: count as i64, ..Loss::new(id, message) }
        }))
    }
}
