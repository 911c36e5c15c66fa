//! Lets the survivor of a two-voter Raft group become the only voter after the metadata has removed the other one
//! permanently. The group then grows again from the survivor. `sole_voter` writes the change.
//!
//! This loses no acknowledged record and cannot split the group:
//!
//! * *Every commit included the survivor.* Each voter set that may be in effect contains it and at most one other
//!   voter, so it was part of every majority, and a member syncs what it acknowledges. While it lagged, nothing was
//!   committed. Its log contains every voter set in effect, because none could be committed without it. A learner, or a
//!   member so new that the other one may still be the only voter, finds a set without itself and does not qualify.
//! * *The other member cannot continue if it returns.* An election needs the survivor's vote. Only the survivor's log
//!   has the entry that makes it the only voter, in a term above all its earlier votes.
//! * *Only one member can do this.* Removals are permanent and ordered by the metadata log. If two members each saw the
//!   other as removed, one of them would have seen its own removal first.
//!
//! With more than two voters, including during a change between two and three, a majority must remain or an operator
//! must decide. An operator also decides if the survivor's log is damaged. A survivor with an unconfirmed tail (see
//! `confirm`) does continue: no member is left to confirm it, and data is missing only if exactly that tail was
//! corrupted.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
};

use super::{
    config::RaftMembership,
    convert::written,
    groups::{RaftGroup, RaftGroupError, RaftGroups},
    sole_voter,
};
use crate::raft::{
    node_id::NodeId,
    replica::{Replica, State},
    storage::directory::ReplicaKey,
};

impl RaftGroups {
    /// Makes a member the only voter and the leader if that is safe. `is_gone` identifies permanently removed members.
    /// Returns false if the Raft group was left unchanged.
    ///
    /// # Errors
    /// Fails if the group is not running here, or if its log or the journal has failed. The group then restarts soon,
    /// with either the old or the new membership.
    pub async fn become_sole_voter(
        &self,
        replica: &Arc<Replica>,
        is_gone: impl Fn(NodeId) -> bool,
    ) -> Result<bool, RaftGroupError> {
        let group = replica.group.load_full().ok_or(RaftGroupError::NotRunning)?;
        if !replica.remains(&is_gone) {
            return Ok(false);
        }
        if group.ended.swap(true, Ordering::AcqRel) {
            // The Raft group is already being restarted.
            return Err(RaftGroupError::NotRunning);
        }
        replica.note_change();
        // Until the core has stopped, its writes may still change the voters.
        group.shut_down().await;
        let alone = self.end_and_begin(&group, replica, &is_gone).await;
        if let Err(error) = &alone {
            replica.revive(group, error.to_string());
        }
        alone
    }

    async fn end_and_begin(
        &self,
        group: &Arc<RaftGroup>,
        replica: &Arc<Replica>,
        is_gone: &impl Fn(NodeId) -> bool,
    ) -> Result<bool, RaftGroupError> {
        let remains = replica.remains(is_gone);
        if remains {
            replica.become_sole().await?;
        }
        if !self.restart(group, replica).await? {
            return Err(RaftGroupError::NotRunning);
        }
        if remains {
            // If this fails, the member elects itself after the election timeout.
            let _ = self.elect(replica).await;
        }
        Ok(remains)
    }

    /// Whether another member is running and holds every entry that it has acknowledged. Returns false if it does not
    /// respond.
    pub async fn is_whole(&self, key: ReplicaKey, node: NodeId) -> bool {
        self.accounts(key, [node].into()).await.get(&node).is_some_and(|account| account.whole)
    }
}

impl Replica {
    /// Whether this member holds all committed entries and all other voters are permanently gone.
    pub fn remains(&self, is_gone: impl Fn(NodeId) -> bool) -> bool {
        let held = self.read();
        let (State::Open(log), Some(member)) = (&held.state, held.member.as_deref()) else { return false };
        log.quarantined().is_empty() && remains(member.node, member.memberships_in_force(), is_gone)
    }

    /// Makes this member the only voter. The change is durable after the next journal sync, and has no effect if it is
    /// interrupted.
    async fn become_sole(self: &Arc<Self>) -> Result<(), RaftGroupError> {
        let storage = |error: std::io::Error| RaftGroupError::Storage(error.to_string());
        let epoch = self.leader_epoch().saturating_add(1);
        tracing::warn!(
            replica = self.id.0,
            epoch,
            "all other voters of the Raft group were removed; this replica continues as the only voter"
        );
        self.flush_unjournaled().await.map_err(storage)?;
        // Write the vote first, because a frame is invalid without a vote in its epoch.
        written(sole_voter::vote_for_itself(self, epoch).map_err(storage)?).await?;
        sole_voter::append_sole(self, epoch, None).map_err(storage)
    }
}

/// `in_force` yields the latest membership first.
fn remains<'a>(
    own: NodeId,
    in_force: impl Iterator<Item = &'a RaftMembership>,
    is_gone: impl Fn(NodeId) -> bool,
) -> bool {
    let mut in_force = in_force.peekable();
    let has_other_voters = in_force.peek().is_some_and(|newest| newest.voter_ids().any(|voter| voter != own));
    let mut lists = in_force.flat_map(RaftMembership::get_joint_config);
    let needs_only_it = |voters: &BTreeSet<NodeId>| {
        voters.len() <= 2 && voters.contains(&own) && voters.iter().all(|voter| *voter == own || is_gone(*voter))
    };
    has_other_voters && !is_gone(own) && lists.all(needs_only_it)
}

#[cfg(test)]
mod tests {
    use super::{super::membership::of_voters, *};

    #[test]
    fn only_a_member_of_every_majority_may_continue_alone() {
        let node = |broker| NodeId::new(broker, 0);
        let list = |brokers: &[i32]| brokers.iter().copied().map(node).collect::<BTreeSet<_>>();
        let joint = |lists: &[&[i32]]| {
            RaftMembership::new_with_defaults(lists.iter().map(|brokers| list(brokers)).collect(), [])
        };
        let evaluate = |in_force: &[RaftMembership], gone: &[i32]| {
            remains(node(1), in_force.iter(), |node| gone.contains(&node.broker()))
        };
        let pair = of_voters(&[node(1), node(2)]);
        let learner = RaftMembership::new_with_defaults(vec![list(&[1, 2])], list(&[3]));
        assert!(evaluate(std::slice::from_ref(&pair), &[2]) && evaluate(&[learner], &[2]), "a learner does not count");
        assert!(
            !evaluate(std::slice::from_ref(&pair), &[]) && !evaluate(std::slice::from_ref(&pair), &[1, 2]),
            "the other is there, or nobody is"
        );
        assert!(!evaluate(&[joint(&[&[1]])], &[2]), "it is alone already");
        assert!(!evaluate(&[joint(&[&[1, 2, 3]])], &[2, 3]), "two others may have committed without it");
        assert!(!evaluate(&[joint(&[&[2, 3]])], &[2, 3]), "the member is not a voter");
        let replaced = joint(&[&[1, 2], &[1, 3]]);
        assert!(evaluate(&[replaced.clone(), pair.clone()], &[2, 3]) && !evaluate(&[replaced, pair.clone()], &[2]));
        assert!(evaluate(&[joint(&[&[1], &[1, 2]]), joint(&[&[1]])], &[2]), "the second was never part of a majority");
        assert!(!evaluate(&[pair, joint(&[&[2], &[1, 2]])], &[2]), "the other may have been alone still");
        assert!(!evaluate(&[joint(&[&[1, 2], &[1, 2, 3]])], &[2]), "two become three");
        assert!(!evaluate(&[], &[2]));
    }
}
