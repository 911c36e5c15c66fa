//! Enforces `min.insync.replicas` for acks=all, and treats acks=1 as acks=all on a partition with one replica.
//!
//! A batch is refused up front if too few replicas are in sync. The commit guarantees a majority; if more replicas are
//! required, the response waits for them. `raft` tracks which replicas are in sync.

use std::sync::{Arc, atomic::Ordering};

use super::{
    append::{AckLevel, AppendError},
    partition::Partition,
};
use crate::raft::{RaftGroups, Replica, ReplicationWaitError, Role};

/// A Raft group of two or more members commits on at least two.
const ALWAYS_MET: usize = 2;

/// The wait for additional replicas after the commit.
#[derive(Debug)]
pub struct ReplicationWait {
    replica: Arc<Replica>,
    groups: RaftGroups,
    /// `replica.lag.time.max.ms`.
    lag_ms_max: u64,
    needed: usize,
}

impl ReplicationWait {
    /// Waits until enough replicas have the entry at this index.
    pub(super) async fn reach(self, index: u64) -> Result<(), AppendError> {
        let spread = self.groups.spread(&self.replica, index, (self.lag_ms_max, self.needed)).await;
        spread.map_err(|error| match error {
            ReplicationWaitError::NotLeader => AppendError::NotLeader,
            ReplicationWaitError::TooFew { in_sync, needed } => {
                AppendError::NotEnoughReplicasAfterAppend { in_sync, needed }
            }
        })
    }
}

impl Partition {
    /// Returns the effective level. With one replica, acks=1 means acks=all: an acknowledged record is visible and
    /// synced.
    pub(super) fn promised(&self, acks: AckLevel) -> AckLevel {
        let is_alone =
            || self.replication_factor.load(Ordering::Relaxed) == 1 || matches!(self.role(), Role::Solo { .. });
        if acks == AckLevel::Leader && is_alone() { AckLevel::All } else { acks }
    }

    /// Returns how many replicas must be in sync for acks=all: `min.insync.replicas`, limited to the replication factor
    /// (Kafka's `Partition.effectiveMinIsr`).
    pub(super) fn needed_in_sync(&self, min_insync_replicas: i32) -> usize {
        let needed = usize::try_from(min_insync_replicas).unwrap_or(1);
        needed.min(self.replication_factor.load(Ordering::Relaxed))
    }

    /// Checks that `needed` replicas are in sync.
    ///
    /// # Errors
    /// [`AppendError::NotEnoughReplicas`].
    pub(super) fn check_in_sync(&self, needed: usize) -> Result<(), AppendError> {
        let in_sync = match (self.role(), self.groups.get()) {
            (Role::Solo { .. }, _) => 1,
            (Role::Leader { .. }, Some(groups)) => groups.in_sync_count(&self.replica, self.lag_ms_max, needed),
            _ => 0,
        };
        if in_sync < needed { Err(AppendError::NotEnoughReplicas { in_sync, needed }) } else { Ok(()) }
    }

    /// Returns the wait for additional replicas if the commit does not guarantee `needed` of them.
    pub(super) fn spread(&self, needed: usize) -> Option<ReplicationWait> {
        let groups = self.groups.get().filter(|_| needed > ALWAYS_MET)?.clone();
        Some(ReplicationWait { replica: self.replica.clone(), groups, lag_ms_max: self.lag_ms_max, needed })
    }
}
