//! The partitions that this broker leads and their in-sync replicas, as reported to the controller, and changes of a
//! Raft group's members. The Raft group itself elects the leader.

use std::{collections::BTreeSet, time::Duration};

use tidemark_system::Mutex;
use tokio::{sync::Notify, time::Instant};
use uuid::Uuid;

use super::{partition::Partition, partitions::Partitions};
use crate::{
    metadata::{PartitionInfo, Replica},
    raft::{MemberProgress, NodeId, RaftGroupError, RaftGroupStatus, ReplicaKey, Role},
};

/// The in-sync replicas change without an event, so cached values expire after this time.
const CACHE_LIFETIME: Duration = Duration::from_millis(900);

/// The epoch of a group's first leader.
const FIRST_EPOCH: i32 = 1;

/// A partition that this broker leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leadership {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition: i32,
    /// The epoch in which this broker became the leader.
    pub leader_epoch: i32,
    /// Brokers in sync.
    pub in_sync: Vec<i32>,
    /// The target replicas of a reassignment once the Raft group consists of them; otherwise empty.
    pub members: Vec<Replica>,
}

/// The replicas whose role or metadata has changed, and the signal that there are some.
#[derive(Debug, Default)]
pub(super) struct RoleChanges {
    pub keys: Mutex<BTreeSet<ReplicaKey>>,
    signal: Notify,
}

impl RoleChanges {
    pub fn note(&self, key: ReplicaKey) {
        self.keys.lock().insert(key);
        self.signal.notify_one();
    }
}

impl Partitions {
    /// Like [`Self::leaderships`], for the partitions in `also` and those whose role or metadata has changed since the
    /// last call.
    #[doc(hidden)]
    pub fn changed_leaderships(&self, also: impl Iterator<Item = ReplicaKey>) -> Vec<Leadership> {
        let mut keys = std::mem::take(&mut *self.roles.keys.lock());
        keys.extend(also);
        keys.into_iter().filter_map(|(topic_id, index)| self.get(topic_id, index)?.cached_leadership()).collect()
    }

    /// Returns all partitions that this broker leads. It uses cached values for partitions whose role is unchanged.
    pub fn leaderships(&self) -> Vec<Leadership> {
        self.all().iter().filter_map(|partition| partition.cached_leadership()).collect()
    }

    /// Resolves when the role or the metadata of any replica here has changed since the last call.
    pub async fn role_changed(&self) {
        self.roles.signal.notified().await;
    }

    /// Resolves when the role in the metadata's log has changed since the last call.
    pub async fn metadata_role_changed(&self) {
        self.metadata_roles.signal.notified().await;
    }
}

/// Another replica, as the leader knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Follower {
    /// The follower's broker.
    pub broker_id: i32,
    /// Whether it counts as in sync.
    pub in_sync: bool,
    /// The follower's log end offset, if it is known.
    pub log_end_offset: Option<i64>,
    /// Milliseconds since the follower last had all committed records, or `None` if it never had.
    pub caught_up_ms: Option<u64>,
}

/// Caches a partition's [`Leadership`].
#[derive(Debug, Default)]
pub(super) struct LeadershipCache(Mutex<CachedLeadership>);

#[derive(Debug, Default)]
struct CachedLeadership {
    /// The leader epoch of the cached value, and when that epoch was first seen.
    of: Option<(i32, Instant)>,
    found: Option<(Instant, Leadership)>,
}

impl LeadershipCache {
    fn forget(&self) {
        self.0.lock().found = None;
    }
}

impl Partition {
    fn cached_leadership(&self) -> Option<Leadership> {
        let role = self.role();
        if !role.leads() {
            return None;
        }
        let mut leadership_cache = self.leadership_cache.0.lock();
        let fresh =
            |(at, found): &&(Instant, Leadership)| found.leader_epoch == role.epoch() && at.elapsed() < CACHE_LIFETIME;
        if let Some((_, found)) = leadership_cache.found.as_ref().filter(fresh) {
            return Some(Leadership { members: self.reassignment.reached(role.epoch()), ..found.clone() });
        }
        let known = leadership_cache.of.filter(|(epoch, _)| *epoch == role.epoch());
        let of = known.unwrap_or_else(|| (role.epoch(), Instant::now()));
        leadership_cache.of = Some(of);
        let found = self.leadership(of.1.elapsed() < CACHE_LIFETIME);
        leadership_cache.found = found.clone().map(|found| (Instant::now(), found));
        found
    }

    /// A new Raft group has no records that a member could lack, so its members count as in sync until they respond.
    fn leadership(&self, is_new: bool) -> Option<Leadership> {
        let (topic_id, partition) = (self.topic_id(), self.partition_index());
        let (leader_epoch, in_sync) = match self.role() {
            Role::Solo { epoch } => (epoch, vec![self.broker_id]),
            Role::Leader { epoch } => {
                let (status, in_sync) = self.groups.get()?.status_and_in_sync(&self.replica, self.lag_ms_max).ok()?;
                let is_first = is_new
                    && epoch == self.settings.load().restored_epoch + FIRST_EPOCH
                    && self.presence().leads_first().is_some();
                (epoch, brokers(&status.voters, if is_first { &status.voters } else { &in_sync }))
            }
            Role::Follower { .. } => return None,
        };
        let members = self.reassignment.reached(leader_epoch);
        Some(Leadership { topic_id, partition, leader_epoch, in_sync, members })
    }

    /// Returns whether this replica has given up the leadership of this epoch or of a later one.
    #[doc(hidden)]
    pub fn has_stepped_down(&self, epoch: i32) -> bool {
        self.replica.has_stepped_down(epoch)
    }

    /// Returns the leader's broker and epoch as this replica knows them. The metadata learns of them later.
    pub fn known_leader(&self) -> Option<(i32, i32)> {
        match self.role() {
            Role::Leader { epoch } => Some((self.broker_id, epoch)),
            Role::Follower { leader: Some(leader), epoch } => Some((leader.broker(), epoch)),
            Role::Solo { .. } | Role::Follower { leader: None, .. } => None,
        }
    }
}

/// Operations on a Raft group that this broker leads.
impl Partition {
    /// Transfers the leadership, and resolves when the other member leads.
    ///
    /// # Errors
    /// Returns the reason why the transfer failed.
    pub async fn transfer(&self, to: NodeId) -> Result<(), String> {
        let groups = self.groups.get().ok_or("the partition has one replica")?;
        groups.transfer(&self.replica, to).await.map_err(|error| error.to_string())
    }

    /// Makes these nodes the members of the Raft group, all of them voters.
    ///
    /// # Errors
    /// The change is not complete, but may still take effect.
    pub async fn change_members(&self, members: &[NodeId]) -> Result<(), RaftGroupError> {
        let groups = self.groups.get().ok_or(RaftGroupError::NotRunning)?;
        let RaftGroupStatus { role, learners: mut strays, .. } = groups.status(&self.replica)?;
        strays.retain(|learner| !members.contains(learner));
        if !strays.is_empty() {
            // These learners are left over from an abandoned change.
            groups.forget(&self.replica, &strays).await?;
        }
        groups.change(&self.replica, members).await?;
        if !groups.status(&self.replica)?.consists_of(members) {
            return Err(RaftGroupError::Refused("an abandoned membership change added another learner".to_owned()));
        }
        self.reassignment.reach(role.epoch(), members);
        // Report the change at once, with the current in-sync replicas.
        self.leadership_cache.forget();
        self.waiters.wake_reporter();
        Ok(())
    }

    /// Returns whether the Raft group consists of the target replicas of its reassignment.
    pub fn has_reached_target(&self) -> bool {
        !self.reassignment.reached(self.role().epoch()).is_empty()
    }

    /// Returns whether all other members are permanently gone and this one has all committed records.
    pub fn remains(&self, info: &PartitionInfo) -> bool {
        self.replica.remains(|node| info.is_gone(node.into()))
    }

    /// Makes this replica the only member if [`Self::remains`] is true.
    ///
    /// # Errors
    /// The change is not complete, but may still take effect.
    pub async fn become_sole_voter(&self, info: &PartitionInfo) -> Result<bool, RaftGroupError> {
        let groups = self.groups.get().ok_or(RaftGroupError::NotRunning)?;
        groups.become_sole_voter(&self.replica, |node| info.is_gone(node.into())).await
    }

    /// Returns the replication state of all members. It is empty unless this broker is the leader.
    pub fn member_progress(&self) -> Vec<MemberProgress> {
        let member_progress = self.groups.get().map(|groups| groups.member_progress(&self.replica, self.lag_ms_max));
        member_progress.and_then(Result::ok).unwrap_or_default()
    }

    /// Records which members have all committed records. The time at which a member last caught up comes from these
    /// calls.
    pub fn update_caught_up_times(&self) {
        if let Some(groups) = self.groups.get() {
            // This fails on a follower, which has nothing to record.
            let _ = groups.in_sync(&self.replica, self.lag_ms_max);
        }
    }

    /// Returns the state of the other replicas. It is empty unless this broker is the leader.
    pub fn followers(&self) -> Vec<Follower> {
        let others = self.member_progress().into_iter().filter(|progress| progress.node.broker() != self.broker_id);
        let follower = |MemberProgress { node, in_sync, log_end_offset, caught_up_ms, .. }| Follower {
            broker_id: node.broker(),
            in_sync,
            log_end_offset,
            caught_up_ms,
        };
        others.map(follower).collect()
    }

    /// Returns the voters and the learners according to the log. Both are empty for a partition with one replica.
    pub fn members(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        self.replica.members()
    }

    /// Returns the status of the Raft group, or `None` for a partition with one replica.
    pub fn group_status(&self) -> Option<RaftGroupStatus> {
        self.groups.get()?.status(&self.replica).ok()
    }

    /// Returns whether the Raft group has another member on the same broker instead of `node`.
    pub fn is_replaced(&self, node: NodeId) -> bool {
        let (voters, learners) = self.members();
        let mut all = voters.iter().chain(&learners);
        !all.clone().any(|known| *known == node) && all.any(|known| known.broker() == node.broker())
    }

    /// Adds a member, either to replace its broker's previous member or as a learner.
    ///
    /// # Errors
    /// This broker is not the leader, or the change timed out.
    pub async fn admit(&self, node: NodeId) -> Result<(), RaftGroupError> {
        let groups = self.groups.get().ok_or(RaftGroupError::NotRunning)?;
        let RaftGroupStatus { voters, learners, .. } = groups.status(&self.replica)?;
        let is_former = |known: &NodeId| known.broker() == node.broker() && *known != node;
        if voters.iter().any(is_former) && !voters.contains(&node) {
            let kept = voters.into_iter().filter(|known| !is_former(known));
            return groups.change(&self.replica, &kept.chain([node]).collect::<Vec<_>>()).await;
        }
        if !voters.contains(&node) && !learners.contains(&node) {
            groups.learn(&self.replica, node).await?;
        }
        let former: Vec<NodeId> = learners.into_iter().filter(is_former).collect();
        if former.is_empty() { Ok(()) } else { groups.forget(&self.replica, &former).await }
    }

    /// Promotes a learner to a voter.
    ///
    /// # Errors
    /// This broker is not the leader, or the change timed out.
    pub async fn promote_to_voter(&self, node: NodeId) -> Result<(), RaftGroupError> {
        self.groups.get().ok_or(RaftGroupError::NotRunning)?.promote_to_voter(&self.replica, node).await
    }

    /// Demotes a voter to a learner.
    ///
    /// # Errors
    /// This broker is not the leader, or the change timed out.
    pub async fn demote_to_learner(&self, node: NodeId) -> Result<(), RaftGroupError> {
        self.groups.get().ok_or(RaftGroupError::NotRunning)?.demote_to_learner(&self.replica, node).await
    }

    /// Removes learners.
    ///
    /// # Errors
    /// This broker is not the leader, or the change timed out.
    pub async fn forget(&self, nodes: &[NodeId]) -> Result<(), RaftGroupError> {
        self.groups.get().ok_or(RaftGroupError::NotRunning)?.forget(&self.replica, nodes).await
    }
}

/// Returns the brokers whose voters are all in sync. A broker that lost its log has two voters while the new one
/// replaces the old one. The old one's vote is missing until then, so no other broker can be spared.
fn brokers(voters: &[NodeId], in_sync: &[NodeId]) -> Vec<i32> {
    let mut brokers: Vec<i32> = in_sync.iter().map(|node| node.broker()).collect();
    let lags = |id: i32| voters.iter().any(|voter| voter.broker() == id && !in_sync.contains(voter));
    brokers.retain(|id| !lags(*id));
    brokers.sort_unstable();
    brokers.dedup();
    brokers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_in_sync_once_its_new_log_has_the_vote_of_the_old_one() {
        let node = NodeId::new;
        let (one, two, old, new) = (node(1, 0), node(2, 0), node(3, 0), node(3, 1));
        assert_eq!(brokers(&[one, two, old, new], &[new, two, one]), [1, 2]);
        assert_eq!(brokers(&[one, two, new], &[new, two, one]), [1, 2, 3]);
        assert_eq!(brokers(&[one, two, node(4, 1)], &[one, node(4, 1)]), [1, 4]);
    }
}
