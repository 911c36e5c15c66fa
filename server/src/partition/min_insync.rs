//! What acks asks of a partition's replicas: `min.insync.replicas` for acks=all, and acks=1 where there is one replica. A batch is
//! refused up front where too few replicas are in sync. Up to a majority the commit itself sees to the rest; above it the answer waits
//! for the others. Not here: who is in sync (`raft`).

use std::sync::{Arc, atomic::Ordering};

use super::{
    append::{AckLevel, AppendError},
    partition::Partition,
};
use crate::raft::{RaftGroups, Replica, Role, SpreadError};

/// A group of two or more commits with two at least.
const ALWAYS_MET: usize = 2;

/// What an answer waits for behind the commit.
#[derive(Debug)]
pub struct Spread {
    replica: Arc<Replica>,
    groups: RaftGroups,
    /// `replica.lag.time.max.ms`.
    lag_ms_max: u64,
    needed: usize,
}

impl Spread {
    /// Waits until enough replicas have the entry at this index.
    pub(super) async fn reach(self, index: u64) -> Result<(), AppendError> {
        let spread = self.groups.spread(&self.replica, index, (self.lag_ms_max, self.needed)).await;
        spread.map_err(|error| match error {
            SpreadError::NotLeader => AppendError::NotLeader,
            SpreadError::TooFew { in_sync, needed } => AppendError::NotEnoughReplicasAfterAppend { in_sync, needed },
        })
    }
}

impl Partition {
    /// With one replica there is nobody who could have a record later than its leader: acks=1 is acks=all then, and what was
    /// acknowledged is visible and synced.
    pub(super) fn promised(&self, acks: AckLevel) -> AckLevel {
        let is_alone =
            || self.replication_factor.load(Ordering::Relaxed) == 1 || matches!(self.role(), Role::Solo { .. });
        if acks == AckLevel::Leader && is_alone() { AckLevel::All } else { acks }
    }

    /// How many replicas must be in sync for acks=all: `min.insync.replicas`, or all that there are where that is fewer (Kafka
    /// `Partition.effectiveMinIsr`).
    pub(super) fn needed_in_sync(&self, min_insync_replicas: i32) -> usize {
        let needed = usize::try_from(min_insync_replicas).unwrap_or(1);
        needed.min(self.replication_factor.load(Ordering::Relaxed))
    }

    /// Whether so many replicas are in sync.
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

    /// What a batch of this group has to wait for, if the commit is not enough.
    pub(super) fn spread(&self, needed: usize) -> Option<Spread> {
        let groups = self.groups.get().filter(|_| needed > ALWAYS_MET)?.clone();
        Some(Spread { replica: self.replica.clone(), groups, lag_ms_max: self.lag_ms_max, needed })
    }
}
