//! Promotes learners, demotes voters and removes learners. `status` handles reassignments.

use std::collections::BTreeSet;

use openraft::ChangeMembers;

use super::{
    groups::{RaftGroupError, RaftGroups},
    status::{CHANGE_WITHIN, change_membership, leading},
};
use crate::raft::{node_id::NodeId, replica::Replica};

impl RaftGroups {
    /// Promotes a learner to a voter.
    ///
    /// # Errors
    /// Fails if this member is not the leader, `node` is not a learner, another change is in progress, or the change
    /// times out.
    pub async fn promote_to_voter(&self, replica: &Replica, node: NodeId) -> Result<(), RaftGroupError> {
        self.change_group(replica, ChangeMembers::AddVoterIds(BTreeSet::from([node]))).await
    }

    /// Demotes a voter to a learner.
    ///
    /// # Errors
    /// Fails if this member is not the leader, `node` is the only voter, another change is in progress, or the change
    /// times out.
    pub async fn demote_to_learner(&self, replica: &Replica, node: NodeId) -> Result<(), RaftGroupError> {
        self.change_group(replica, ChangeMembers::RemoveVoters(BTreeSet::from([node]))).await
    }

    /// Removes learners from the Raft group.
    ///
    /// # Errors
    /// Fails if this member is not the leader, one of `nodes` is a voter, another change is in progress, or the change
    /// times out.
    pub async fn forget(&self, replica: &Replica, nodes: &[NodeId]) -> Result<(), RaftGroupError> {
        self.change_group(replica, ChangeMembers::RemoveNodes(nodes.iter().copied().collect())).await
    }

    async fn change_group(
        &self,
        replica: &Replica,
        change: ChangeMembers<NodeId, openraft::EmptyNode>,
    ) -> Result<(), RaftGroupError> {
        let group = leading(replica).await?;
        let changed = tokio::time::timeout(CHANGE_WITHIN, change_membership(&group, change, true)).await;
        changed.map_err(|_| RaftGroupError::Timeout("the membership change"))?
    }
}

impl Replica {
    /// Whether the latest membership has a member on this broker.
    pub(super) fn has_member_on(&self, broker: i32) -> bool {
        let held = self.read();
        let members = held.member.as_deref().and_then(super::RaftMember::newest_members);
        members.is_some_and(|members| members.nodes().any(|(node, _)| node.broker() == broker))
    }

    /// The voters and learners according to the latest membership in the local log. Both are empty for a solo replica.
    pub fn members(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        let held = self.read();
        let Some(members) = held.member.as_deref().and_then(super::RaftMember::newest_members) else {
            return (Vec::new(), Vec::new());
        };
        let voters: BTreeSet<NodeId> = members.voter_ids().collect();
        let learners = members.non_write_voter_ids().collect();
        (voters.into_iter().collect(), learners)
    }
}
