//! A member whose companions are gone for good, and without which nothing could be committed: it becomes the only voter, and the
//! group grows again from there. Not here: who is gone (the metadata), filling others (`status`), what an operator decides (`sole`).
//!
//! Nothing acknowledged is lost, and no other log goes on:
//!
//! * *Nothing was committed without it.* Each list of voters that may be in force has it and at most one other, so each majority
//!   had it, and what a member acknowledges is synced. It may have been far behind: then nothing was committed meanwhile. There is
//!   no list in force that is not in this log: it would have been committed without it. Who only learns, or came so lately that the
//!   group may still be another's alone, finds a list without itself.
//! * *The others cannot go on without it*, should they turn up: an election takes its vote, and no log but this one has the entry
//!   that makes it the only voter, in a term above all that it has voted in.
//! * *No other does the same.* Who is gone says the metadata's log, which has one order, and who is gone stays gone. Of two
//!   members that each took the other for gone one would have to be gone itself.
//!
//! Where more than two vote, also for the moment in which two become three or three two, a majority goes on or an operator decides.
//! So does one where this log is damaged. One that may have lost its torn end (`confirm`) goes on: whoever could have confirmed it is
//! gone, and without rot in the very same place nothing is missing.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
};

use super::{
    config::RaftMembership,
    convert::written,
    groups::{RaftGroup, RaftGroupError, RaftGroups},
    sole,
};
use crate::raft::{
    node_id::NodeId,
    replica::{Replica, State},
    storage::directory::ReplicaKey,
};

impl RaftGroups {
    /// Makes a member the only voter of its group and lets it lead, if that loses nothing. `is_gone` says who never comes back. False:
    /// the group stays as it is.
    ///
    /// # Errors
    /// The group does not run here, or its log or journal failed. It runs again soon, as what it was or shall be.
    pub async fn go_on_alone(
        &self,
        replica: &Arc<Replica>,
        is_gone: impl Fn(NodeId) -> bool,
    ) -> Result<bool, RaftGroupError> {
        let group = replica.group.load_full().ok_or(RaftGroupError::NotRunning)?;
        if !replica.remains(&is_gone) {
            return Ok(false);
        }
        if group.ended.swap(true, Ordering::AcqRel) {
            // it is being brought up again
            return Err(RaftGroupError::NotRunning);
        }
        // what it writes until it has ended may change who votes
        let _ = group.raft.shutdown().await;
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
            // else it elects itself a little later
            let _ = self.elect(replica).await;
        }
        Ok(remains)
    }

    /// Whether another member runs, and its log lacks nothing that it ever acknowledged. False, too, if it does not answer.
    pub async fn is_whole(&self, key: ReplicaKey, node: NodeId) -> bool {
        self.accounts(key, [node].into()).await.get(&node).is_some_and(|account| account.whole)
    }
}

impl Replica {
    /// Whether it holds all that was ever committed, and nobody is left without whom it could not go on.
    pub fn remains(&self, is_gone: impl Fn(NodeId) -> bool) -> bool {
        let held = self.read();
        let (State::Open(log), Some(member)) = (&held.state, held.member.as_deref()) else { return false };
        log.quarantined().is_empty() && remains(member.node, member.memberships_in_force(), is_gone)
    }

    /// Durable as soon as the journal is synced; interrupted, it is what it was.
    async fn become_sole(self: &Arc<Self>) -> Result<(), RaftGroupError> {
        let storage = |error: std::io::Error| RaftGroupError::Storage(error.to_string());
        let epoch = self.leader_epoch().saturating_add(1);
        tracing::warn!(replica = self.id.0, epoch, "all others of the group are gone: this member goes on alone");
        self.flush_unjournaled().await.map_err(storage)?;
        // the vote first: a frame of an epoch that nobody voted in would be none
        written(sole::vote_for_itself(self, epoch).map_err(storage)?).await?;
        sole::append_sole(self, epoch, None).map_err(storage)
    }
}

/// `in_force`: the newest membership first.
fn remains<'a>(
    own: NodeId,
    in_force: impl Iterator<Item = &'a RaftMembership>,
    is_gone: impl Fn(NodeId) -> bool,
) -> bool {
    let mut in_force = in_force.peekable();
    let has_company = in_force.peek().is_some_and(|newest| newest.voter_ids().any(|voter| voter != own));
    let mut lists = in_force.flat_map(RaftMembership::get_joint_config);
    let needs_only_it = |voters: &BTreeSet<NodeId>| {
        voters.len() <= 2 && voters.contains(&own) && voters.iter().all(|voter| *voter == own || is_gone(*voter))
    };
    has_company && !is_gone(own) && lists.all(needs_only_it)
}

#[cfg(test)]
mod tests {
    use super::{super::membership::of_voters, *};

    #[test]
    fn only_who_was_needed_for_every_commit_and_has_lost_all_others_remains() {
        let node = |broker| NodeId::new(broker, 0);
        let list = |brokers: &[i32]| brokers.iter().copied().map(node).collect::<BTreeSet<_>>();
        let joint = |lists: &[&[i32]]| {
            RaftMembership::new_with_defaults(lists.iter().map(|brokers| list(brokers)).collect(), [])
        };
        let judge = |in_force: &[RaftMembership], gone: &[i32]| {
            remains(node(1), in_force.iter(), |node| gone.contains(&node.broker()))
        };
        let pair = of_voters(&[node(1), node(2)]);
        let learner = RaftMembership::new_with_defaults(vec![list(&[1, 2])], list(&[3]));
        assert!(judge(std::slice::from_ref(&pair), &[2]) && judge(&[learner], &[2]), "who learns has no say");
        assert!(
            !judge(std::slice::from_ref(&pair), &[]) && !judge(std::slice::from_ref(&pair), &[1, 2]),
            "the other is there, or nobody is"
        );
        assert!(!judge(&[joint(&[&[1]])], &[2]), "it is alone already");
        assert!(!judge(&[joint(&[&[1, 2, 3]])], &[2, 3]), "two others may have committed without it");
        assert!(!judge(&[joint(&[&[2, 3]])], &[2, 3]), "it is none of them");
        let replaced = joint(&[&[1, 2], &[1, 3]]);
        assert!(judge(&[replaced.clone(), pair.clone()], &[2, 3]) && !judge(&[replaced, pair.clone()], &[2]));
        assert!(judge(&[joint(&[&[1], &[1, 2]]), joint(&[&[1]])], &[2]), "the second was never one of a majority");
        assert!(!judge(&[pair, joint(&[&[2], &[1, 2]])], &[2]), "the other may have been alone still");
        assert!(!judge(&[joint(&[&[1, 2], &[1, 2, 3]])], &[2]), "two become three");
        assert!(!judge(&[], &[2]));
    }
}
