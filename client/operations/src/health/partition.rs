//! Judges one partition.

use tidemark_client::admin::FollowerLag;

/// A follower that was caught up this recently does not count as lagging, because some records are always in transit.
const BEHIND_MS_MIN: i64 = 3000;

/// One partition. All lists have the ids of brokers.
#[derive(Debug)]
pub struct PartitionState {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The leader, if it has a usable one.
    pub leader: Option<i32>,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// All replicas.
    pub replicas: Vec<i32>,
    /// The replicas that are in sync.
    pub isr: Vec<i32>,
    /// The lag of the followers, as the leader reports it.
    pub lags: Vec<FollowerLag>,
    /// The replicas that cannot be used.
    pub damaged: Vec<i32>,
    /// The replicas whose brokers are down, or that are being copied again.
    pub offline: Vec<i32>,
    /// The replicas that a move adds.
    pub adding: Vec<i32>,
    /// The replicas that a move removes.
    pub removing: Vec<i32>,
    /// The size of the largest replica.
    pub bytes: i64,
}

impl PartitionState {
    /// Returns whether the partition is being moved.
    pub fn moves(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Returns whether it has a leader, and all replicas are in sync.
    pub fn is_healthy(&self) -> bool {
        let in_sync = self.isr.len() == self.replicas.len() && self.behind().next().is_none();
        self.leader.is_some() && in_sync && self.damaged.is_empty() && self.offline.is_empty()
    }

    /// Returns whether too few usable replicas remain to restore the others automatically. One of two is enough.
    pub fn is_lost(&self) -> bool {
        match (self.replicas.len(), self.damaged.len()) {
            (_, 0) | (2, 1) => false,
            (all, damaged) => all - damaged <= all / 2,
        }
    }

    /// Returns the followers that lag by more than the records in transit.
    pub fn behind(&self) -> impl Iterator<Item = &FollowerLag> {
        let late = |lag: &FollowerLag| lag.caught_up_ms.is_none_or(|ms| ms >= BEHIND_MS_MIN);
        self.lags.iter().filter(move |lag| late(lag) && !self.damaged.contains(&lag.broker))
    }

    /// Returns whether the partition has no leader, or will lose it because no majority is in sync.
    pub fn is_stuck(&self) -> bool {
        // A new replica has no vote until it has caught up.
        let joining = self.adding.iter().filter(|broker| !self.isr.contains(broker)).count();
        self.leader.is_none() || self.isr.len() * 2 + joining <= self.replicas.len()
    }

    /// Returns whether a replica is missing or behind, other than one that a move is still filling.
    pub fn is_under_replicated(&self) -> bool {
        let is_late = |id: &i32| !self.isr.contains(id) || self.behind().any(|lag| lag.broker == *id);
        !self.damaged.is_empty()
            || !self.offline.is_empty()
            || self.replicas.iter().any(|id| !self.adding.contains(id) && is_late(id))
    }
}
