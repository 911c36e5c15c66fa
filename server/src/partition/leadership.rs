//! What this broker leads, as the controller is told it, and which replicas are in sync. Not here: who leads (the group).

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use tokio::time::Instant;
use uuid::Uuid;

use super::{partition::Partition, partitions::Partitions};
use crate::{
    metadata::{PartitionInfo, Replica},
    raft::{NodeId, RaftGroupError, RaftGroupStatus, Role, Standing},
};

/// Who is in sync changes without an event.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(900);

/// The epoch of a group's first leader.
const FIRST_EPOCH: i32 = 1;

/// A partition that this broker leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leadership {
    /// Its topic.
    pub topic_id: Uuid,
    /// Its number.
    pub partition: i32,
    /// Since which epoch.
    pub leader_epoch: i32,
    /// Brokers in sync.
    pub in_sync: Vec<i32>,
    /// The members that the metadata wants instead of others, once it has them; otherwise none.
    pub members: Vec<Replica>,
}

impl Partitions {
    /// Everything that this broker leads. Asked at each change of a role: only what that is about is looked at anew, and the rest
    /// once it was not for a while.
    pub fn leaderships(&self) -> Vec<Leadership> {
        self.all().iter().filter_map(|partition| partition.leadership_of_late()).collect()
    }

    /// Resolves when the role of any replica here has changed since the last call.
    pub async fn role_changed(&self) {
        self.roles.notified().await;
    }

    /// Resolves when the role in the metadata's log has changed since the last call.
    pub async fn metadata_role_changed(&self) {
        self.metadata_roles.notified().await;
    }
}

/// Another replica, as the leader knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Follower {
    /// Its broker.
    pub broker_id: i32,
    /// Whether it counts as in sync.
    pub in_sync: bool,
    /// Offset behind the last record that it is known to have; `None`: not known.
    pub log_end_offset: Option<i64>,
    /// Milliseconds since it last had all that was committed; `None`: never.
    pub caught_up_ms: Option<u64>,
}

/// What a partition's last look at its group found.
#[derive(Debug, Default)]
pub(super) struct Looked(Mutex<Look>);

#[derive(Debug, Default)]
struct Look {
    /// The leadership that it is about, and when it was first looked at.
    of: Option<(i32, Instant)>,
    found: Option<(Instant, Leadership)>,
}

impl Looked {
    fn forget(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).found = None;
    }
}

impl Partition {
    fn leadership_of_late(&self) -> Option<Leadership> {
        let role = self.role();
        if !role.leads() {
            return None;
        }
        let mut looked = self.looked.0.lock().unwrap_or_else(PoisonError::into_inner);
        let fresh = |(at, found): &&(Instant, Leadership)| {
            found.leader_epoch == role.epoch() && at.elapsed() < LOOK_AGAIN_AFTER
        };
        if let Some((_, found)) = looked.found.as_ref().filter(fresh) {
            return Some(Leadership { members: self.reassignment.reached(role.epoch()), ..found.clone() });
        }
        let known = looked.of.filter(|(epoch, _)| *epoch == role.epoch());
        let of = known.unwrap_or_else(|| (role.epoch(), Instant::now()));
        looked.of = Some(of);
        let found = self.leadership(of.1.elapsed() < LOOK_AGAIN_AFTER);
        looked.found = found.clone().map(|found| (Instant::now(), found));
        found
    }

    /// A group that was just made has no records that anybody could lack: until they were heard, its members count as in sync.
    fn leadership(&self, is_new: bool) -> Option<Leadership> {
        let (topic_id, partition) = (self.topic_id(), self.partition_index());
        let (leader_epoch, in_sync) = match self.role() {
            Role::Solo { epoch } => (epoch, vec![self.broker_id]),
            Role::Leader { epoch } => {
                let (status, in_sync) = self.groups.get()?.status_and_in_sync(&self.replica, self.lag_ms_max).ok()?;
                let is_first = is_new && epoch == FIRST_EPOCH && self.presence().leads_first().is_some();
                (epoch, brokers(&status.voters, if is_first { &status.voters } else { &in_sync }))
            }
            Role::Follower { .. } => return None,
        };
        let members = self.reassignment.reached(leader_epoch);
        Some(Leadership { topic_id, partition, leader_epoch, in_sync, members })
    }

    /// The broker that leads its group, as this member knows it, and since which epoch: the metadata hears of it later.
    pub fn known_leader(&self) -> Option<(i32, i32)> {
        match self.role() {
            Role::Leader { epoch } => Some((self.broker_id, epoch)),
            Role::Follower { leader: Some(leader), epoch } => Some((leader.broker(), epoch)),
            Role::Solo { .. } | Role::Follower { leader: None, .. } => None,
        }
    }
}

/// What the group is asked to do, where this broker leads it.
impl Partition {
    /// Lets another member lead; resolves when it does.
    ///
    /// # Errors
    /// Why it does not.
    pub async fn transfer(&self, to: NodeId) -> Result<(), String> {
        let groups = self.groups.get().ok_or("the partition has one replica")?;
        groups.transfer(&self.replica, to).await.map_err(|error| error.to_string())
    }

    /// Makes these its members, all of which vote.
    ///
    /// # Errors
    /// It is not so yet; it may still come about.
    pub async fn change_members(&self, members: &[NodeId]) -> Result<(), RaftGroupError> {
        let groups = self.groups.get().ok_or(RaftGroupError::NotRunning)?;
        let RaftGroupStatus { role, learners: mut strays, .. } = groups.status(&self.replica)?;
        strays.retain(|learner| !members.contains(learner));
        if !strays.is_empty() {
            // left by a change that was given up
            groups.forget(&self.replica, &strays).await?;
        }
        groups.change(&self.replica, members).await?;
        if !groups.status(&self.replica)?.consists_of(members) {
            return Err(RaftGroupError::Refused("a change that was given up let another member follow".to_owned()));
        }
        self.reassignment.reach(role.epoch(), members);
        // so that it is reported at once, and with who is in sync now
        self.looked.forget();
        self.waiters.wake_reporter();
        Ok(())
    }

    /// Whether it has the members that the metadata wants instead of others.
    pub fn has_reached_target(&self) -> bool {
        !self.reassignment.reached(self.role().epoch()).is_empty()
    }

    /// Whether the others of its group are gone for good, and this member has all that was committed.
    pub fn remains(&self, info: &PartitionInfo) -> bool {
        self.replica.remains(|node| info.is_gone(node.into()))
    }

    /// Lets it go on as the only member then.
    ///
    /// # Errors
    /// It is not so yet; it may still come about.
    pub async fn go_on_alone(&self, info: &PartitionInfo) -> Result<bool, RaftGroupError> {
        let groups = self.groups.get().ok_or(RaftGroupError::NotRunning)?;
        groups.go_on_alone(&self.replica, |node| info.is_gone(node.into())).await
    }

    /// How the members of its group stand, as this broker knows if it leads them; nobody else.
    pub fn standings(&self) -> Vec<Standing> {
        let standings = self.groups.get().map(|groups| groups.standings(&self.replica, self.lag_ms_max));
        standings.and_then(Result::ok).unwrap_or_default()
    }

    /// Notes which members have all that is committed: when one last had it, only who looked knows.
    pub fn look_at_members(&self) {
        if let Some(groups) = self.groups.get() {
            // who does not lead has nothing to note
            let _ = groups.in_sync(&self.replica, self.lag_ms_max);
        }
    }

    /// How the others stand, as this broker knows if it leads them; nobody else.
    pub fn followers(&self) -> Vec<Follower> {
        let others = self.standings().into_iter().filter(|standing| standing.node.broker() != self.broker_id);
        let follower = |Standing { node, in_sync, log_end_offset, caught_up_ms, .. }| Follower {
            broker_id: node.broker(),
            in_sync,
            log_end_offset,
            caught_up_ms,
        };
        others.map(follower).collect()
    }

    /// Members of its group that vote, and those that do not, by what its log holds; none of one with one replica.
    pub fn members(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        self.replica.members()
    }

    /// How its group is; none for a partition with one replica.
    pub fn group_status(&self) -> Option<RaftGroupStatus> {
        self.groups.get()?.status(&self.replica).ok()
    }

    /// Whether its group has another member of the same broker, and not this one.
    pub fn is_replaced(&self, node: NodeId) -> bool {
        let (voters, learners) = self.members();
        let mut all = voters.iter().chain(&learners);
        !all.clone().any(|known| *known == node) && all.any(|known| known.broker() == node.broker())
    }

    /// Lets a member in: in the place of the one that its broker had before, or to follow.
    ///
    /// # Errors
    /// This broker does not lead, or it did not come about in time.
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

    /// Gives a vote to a member that follows.
    ///
    /// # Errors
    /// This broker does not lead, or it did not come about in time.
    pub async fn give_vote(&self, node: NodeId) -> Result<(), RaftGroupError> {
        self.groups.get().ok_or(RaftGroupError::NotRunning)?.give_vote(&self.replica, node).await
    }

    /// Takes a member's vote; it goes on following.
    ///
    /// # Errors
    /// This broker does not lead, or it did not come about in time.
    pub async fn take_vote(&self, node: NodeId) -> Result<(), RaftGroupError> {
        self.groups.get().ok_or(RaftGroupError::NotRunning)?.take_vote(&self.replica, node).await
    }

    /// Lets members go that have no vote.
    ///
    /// # Errors
    /// This broker does not lead, or it did not come about in time.
    pub async fn forget(&self, nodes: &[NodeId]) -> Result<(), RaftGroupError> {
        self.groups.get().ok_or(RaftGroupError::NotRunning)?.forget(&self.replica, nodes).await
    }
}

/// Brokers all of whose voters are in sync. One that lost its log has two while the new one takes the old one's place: until that is
/// done the old one's vote is missing, and no other broker can be spared.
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
