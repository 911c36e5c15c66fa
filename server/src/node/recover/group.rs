//! Decides the outcome for one Raft group from its surviving logs. This module does no I/O.

use std::cmp::Reverse;

use crate::raft::{NodeId, ReplicaKey, ReplicaSummary};

/// One of a group's logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SurvivingLog {
    /// The broker whose directory holds the log.
    pub broker_id: i32,
    /// The state of the log.
    pub remains: ReplicaSummary,
}

/// The outcome of the recovery for a Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecoveryAction {
    /// The group can elect a leader or needs none, so it is unchanged.
    Well,
    /// The log of this broker becomes its only voter.
    Survives {
        /// The broker.
        broker_id: i32,
        /// The new leader epoch.
        epoch: i32,
    },
    /// No readable log is left.
    Gone,
}

/// The findings for one Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftGroupReport {
    /// The partition.
    pub key: ReplicaKey,
    /// The topic name.
    pub topic: String,
    /// The brokers that are known to hold a replica.
    pub brokers: Vec<i32>,
    /// The surviving logs, ordered by broker.
    pub found: Vec<SurvivingLog>,
    /// The outcome of the recovery for a Raft group.
    pub action: RecoveryAction,
}

impl RaftGroupReport {
    /// Returns the log that becomes the only voter.
    pub fn survivor(&self) -> Option<&SurvivingLog> {
        let RecoveryAction::Survives { broker_id, .. } = self.action else { return None };
        self.found.iter().find(|found| found.broker_id == broker_id)
    }

    /// Returns the start and the exclusive end of the committed offsets that no surviving log holds.
    pub fn lost(&self) -> Option<(i64, i64)> {
        let end = longest(&self.found).map_or(0, |longest| longest.remains.log_end_offset);
        let known = self.found.iter().map(|found| found.remains.high_watermark).max()?;
        (self.action != RecoveryAction::Well && known > end).then_some((end, known))
    }
}

/// Returns the log with the newest last frame. Ties go to a voter that keeps its id, and then to an undamaged log.
pub(super) fn longest(found: &[SurvivingLog]) -> Option<&SurvivingLog> {
    let usable = found.iter().filter(|found| found.remains.failure.is_none() && found.remains.last.is_some());
    usable.max_by_key(|found| {
        let ReplicaSummary { node, last, voters, damages, given_up, .. } = &found.remains;
        let votes = node.is_some_and(|node| voters.iter().flatten().any(|voter| *voter == node));
        (*last, votes && !given_up, Reverse(*damages), Reverse(found.broker_id))
    })
}

/// Decides the outcome for a group. `stays` tells whether a log's broker keeps using it, and `known_epoch` is the epoch
/// in the metadata.
pub(super) fn decide(
    found: &[SurvivingLog],
    stays: impl Fn(&SurvivingLog) -> bool,
    known_epoch: i32,
) -> RecoveryAction {
    let Some(longest) = longest(found) else { return RecoveryAction::Gone };
    if longest.remains.node.is_none() && stays(longest) {
        return RecoveryAction::Well;
    }
    let votes = |voter: &NodeId| {
        let is_it = |SurvivingLog { remains, .. }: &SurvivingLog| {
            remains.node == Some(*voter) && remains.failure.is_none() && !remains.given_up
        };
        found.iter().any(|found| is_it(found) && stays(found))
    };
    let voters = &longest.remains.voters;
    let has_majority = |list: &Vec<NodeId>| list.iter().filter(|voter| votes(voter)).count() * 2 > list.len();
    if !voters.is_empty() && voters.iter().all(has_majority) {
        return RecoveryAction::Well;
    }
    RecoveryAction::Survives { broker_id: longest.broker_id, epoch: epoch_above(found, known_epoch) }
}

/// Returns an epoch above all known ones, with a margin for elections that lost members may have started.
pub(super) fn epoch_above(found: &[SurvivingLog], known_epoch: i32) -> i32 {
    let seen = found.iter().map(|found| found.remains.epoch).fold(known_epoch.max(0), i32::max);
    seen.saturating_add(EPOCH_GAP)
}

/// More than the number of elections that an isolated member can have started.
const EPOCH_GAP: i32 = 100;
