//! Reports the status of a Raft group, and changes its members or its leader. The controller decides on the changes.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use openraft::{ChangeMembers, EmptyNode, Instant, Precondition, RaftMetrics, ServerState, errors::ClientWriteError};

use super::{
    config::{Raft, RaftTypes},
    groups::{RaftGroup, RaftGroupError, RaftGroups},
    instance::Handle,
};
use crate::raft::{node_id::NodeId, replica::Replica, role::Role};

/// The timeout for a membership change or a leadership transfer. The change may still complete afterwards.
pub(super) const CHANGE_WITHIN: Duration = Duration::from_secs(30);
/// How long a leadership transfer waits for the target to catch up.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(2);

/// The leaders are polled every second, so a lag from this on is noted before a check would call the follower behind.
const LAG_NOTED_MS: u64 = 1500;

/// The leader's view of another member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerStatus {
    /// The member's id.
    pub node: NodeId,
    /// The last Raft index known to match the leader's log, if any.
    pub matched_index: Option<u64>,
    /// Milliseconds since the member last responded, or `None` if it never did.
    pub last_contact_ms: Option<u64>,
}

/// The local member's view of its Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftGroupStatus {
    /// The role of the local member.
    pub role: Role,
    /// The id of the local member.
    pub node: NodeId,
    /// The Raft term.
    pub term: u64,
    /// The voting members.
    pub voters: Vec<NodeId>,
    /// The members that replicate without voting.
    pub learners: Vec<NodeId>,
    /// Whether a membership change is in progress or uncommitted. Members that lack its entry still use the previous
    /// membership.
    pub is_changing: bool,
    /// The other members, if this one leads.
    pub followers: Vec<FollowerStatus>,
    /// Raft index of the last committed entry.
    pub commit_index: Option<u64>,
    /// Raft index of the last entry here.
    pub last_index: Option<u64>,
    /// The local log end offset.
    pub log_end_offset: i64,
    /// The error that stopped the Raft group, if any.
    pub failure: Option<String>,
}

impl RaftGroupStatus {
    /// Whether exactly these members are the voters, with no learners and no change in progress.
    pub fn consists_of(&self, members: &[NodeId]) -> bool {
        !self.is_changing
            && self.learners.is_empty()
            && self.voters.len() == members.len()
            && members.iter().all(|member| self.voters.contains(member))
    }
}

impl RaftGroups {
    /// The status of a replica's Raft group.
    ///
    /// # Errors
    /// Fails if the group is not running here.
    pub fn status(&self, replica: &Replica) -> Result<RaftGroupStatus, RaftGroupError> {
        let group = running(replica)?;
        let mut status = match group.loaded() {
            Some(raft) => Self::status_of_instance(&group, replica, &metrics(&raft)),
            None => Self::status_at_rest(&group, replica)?,
        };
        group.complete_followers(status.role, &mut status.followers);
        Ok(status)
    }

    fn status_at_rest(group: &RaftGroup, replica: &Replica) -> Result<RaftGroupStatus, RaftGroupError> {
        let held = replica.read();
        let (member, log) = (held.member.as_deref().ok_or(RaftGroupError::NoMember)?, held.state.log().ok());
        let members = member.newest_members();
        Ok(RaftGroupStatus {
            role: replica.role(),
            node: group.node,
            term: member.epoch().unsigned_abs().into(),
            voters: members.iter().flat_map(|members| members.voter_ids()).collect(),
            learners: members.iter().flat_map(|members| members.non_write_voter_ids()).collect(),
            is_changing: member.is_changing(),
            followers: Vec::new(),
            commit_index: member.applied.map(|id| id.index),
            last_index: log.and_then(|log| log.next_index().checked_sub(1)),
            log_end_offset: log.map_or(-1, crate::log::Log::log_end_offset),
            failure: group.has_ended().then(|| "the Raft member has stopped".to_owned()),
        })
    }

    fn status_of_instance(group: &RaftGroup, replica: &Replica, metrics: &RaftMetrics<RaftTypes>) -> RaftGroupStatus {
        // An instance that was just loaded has reported nothing yet.
        if metrics.membership_config.log_id().is_none()
            && let Ok(status) = Self::status_at_rest(group, replica)
        {
            return status;
        }
        let membership = metrics.membership_config.membership();
        let contact = metrics.heartbeat.as_ref();
        let followers = metrics.replication.iter().flatten().filter(|(node, _)| **node != group.node);
        let followers = followers.map(|(node, matched)| FollowerStatus {
            node: *node,
            matched_index: matched.as_ref().map(|matched| matched.index),
            last_contact_ms: contact
                .and_then(|contact| contact.get(node)?.as_ref())
                .map(|at| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)),
        });
        RaftGroupStatus {
            role: replica.role(),
            node: group.node,
            term: metrics.current_term,
            voters: membership.voter_ids().collect(),
            learners: membership.non_write_voter_ids().collect(),
            is_changing: membership.get_joint_config().len() > 1
                || metrics.membership_config != metrics.committed_membership_config,
            followers: followers.collect(),
            commit_index: metrics.local_committed.map(|id| id.index),
            last_index: metrics.last_log_index,
            log_end_offset: replica.with_log(crate::log::Log::log_end_offset).unwrap_or(-1),
            failure: metrics.running_state.as_ref().err().map(ToString::to_string),
        }
    }

    /// Triggers an election without waiting for its result.
    ///
    /// # Errors
    /// Fails if the Raft group is not running here.
    pub async fn elect(&self, replica: &Replica) -> Result<(), RaftGroupError> {
        let group = running(replica)?;
        if !group.trust.is_whole() {
            return Err(RaftGroupError::Refused("this member's log is not confirmed yet".to_owned()));
        }
        group.raft().await?.trigger().elect(false).await.map_err(|error| RaftGroupError::Refused(error.to_string()))
    }

    /// Transfers the leadership to another voter once that has caught up, and waits until it leads.
    ///
    /// # Errors
    /// Fails if this member is not the leader, the target is not a voter, lags or loses the election, or the transfer
    /// times out.
    pub async fn transfer(&self, replica: &Replica, to: NodeId) -> Result<(), RaftGroupError> {
        let group = leading(replica).await?;
        let known = metrics(&group.raft);
        if !known.membership_config.voter_ids().any(|voter| voter == to) {
            return Err(RaftGroupError::Refused(format!("{to} is not a voter of the Raft group")));
        }
        let committed = known.local_committed.map(|committed| committed.index);
        let has_it = |metrics: &RaftMetrics<RaftTypes>| to == group.node || has_matched(metrics, to, committed);
        let wait = group.raft.wait(Some(CATCH_UP_WITHIN));
        let lags = |_| RaftGroupError::Refused(format!("{to} lacks committed entries"));
        wait.metrics(has_it, "the next leader's log").await.map_err(lags)?;
        let refused = |error: openraft::errors::Fatal<RaftTypes>| RaftGroupError::Refused(error.to_string());
        if to != group.node {
            // The target takes over only if its instance knows that the log is durable. A new one learns that from an append.
            group.raft.trigger().heartbeat().await.map_err(refused)?;
            group.member.begin_transfer();
        }
        group.raft.trigger().transfer_leader(to).await.map_err(refused)?;
        let wait = group.raft.wait(Some(CHANGE_WITHIN));
        let is_decided = |metrics: &RaftMetrics<RaftTypes>| {
            metrics.current_leader.is_some_and(|leader| leader == to || metrics.current_term > known.current_term)
        };
        let decided = wait.metrics(is_decided, "leader transfer").await;
        match decided.map_err(|_| RaftGroupError::Timeout("leader transfer"))?.current_leader {
            Some(other) if other != to => Err(RaftGroupError::Refused(format!("{other} was elected instead of {to}"))),
            _ => Ok(()),
        }
    }

    /// Replaces the set of voters. New members first catch up as learners. Then the voters change in one step, and all
    /// other members are removed.
    ///
    /// # Errors
    /// Fails if this member is not the leader, another change is in progress, or the change times out.
    pub async fn change(&self, replica: &Replica, voters: &[NodeId]) -> Result<(), RaftGroupError> {
        let changed = tokio::time::timeout(CHANGE_WITHIN, self.change_in_time(replica, voters));
        changed.await.map_err(|_| RaftGroupError::Timeout("the membership change"))?
    }

    /// Adds a learner.
    ///
    /// # Errors
    /// Fails if this member is not the leader or another change is in progress.
    pub async fn learn(&self, replica: &Replica, node: NodeId) -> Result<(), RaftGroupError> {
        let group = leading(replica).await?;
        let added = tokio::time::timeout(CHANGE_WITHIN, add_learner(&group, node)).await;
        added.map_err(|_| RaftGroupError::Timeout("new member"))?
    }

    async fn change_in_time(&self, replica: &Replica, voters: &[NodeId]) -> Result<(), RaftGroupError> {
        let group = leading(replica).await?;
        let membership = metrics(&group.raft).membership_config;
        let nodes: BTreeSet<NodeId> = membership.membership().nodes().map(|(node, _)| *node).collect();
        let known: BTreeSet<NodeId> = membership.voter_ids().collect();
        for node in voters.iter().filter(|node| !nodes.contains(node)) {
            add_learner(&group, *node).await?;
        }
        // A new voter is needed for the quorum at once, so it must have caught up. The second round covers the entries
        // that were appended during the first.
        for _ in 0..2 {
            let end = metrics(&group.raft).last_log_index;
            let filled = |metrics: &RaftMetrics<RaftTypes>| {
                let mut added = voters.iter().filter(|node| !known.contains(node));
                metrics.state != ServerState::Leader || added.all(|node| has_matched(metrics, *node, end))
            };
            let wait = group.raft.wait(Some(CHANGE_WITHIN));
            wait.metrics(filled, "the new members to catch up")
                .await
                .map_err(|_| RaftGroupError::Timeout("the new members to catch up"))?;
        }
        change_membership(&group, ChangeMembers::ReplaceAllVoters(voters.iter().copied().collect()), false).await
    }

    /// The voters, including the leader, that are known to have been caught up within `within_ms`.
    ///
    /// # Errors
    /// Fails if this member is not the leader.
    pub fn in_sync(&self, replica: &Replica, within_ms: u64) -> Result<Vec<NodeId>, RaftGroupError> {
        self.status_and_in_sync(replica, within_ms).map(|(_, in_sync)| in_sync)
    }

    /// Returns both the status and the result of [`Self::in_sync`].
    ///
    /// # Errors
    /// Fails if this member is not the leader.
    pub fn status_and_in_sync(
        &self,
        replica: &Replica,
        within_ms: u64,
    ) -> Result<(RaftGroupStatus, Vec<NodeId>), RaftGroupError> {
        let status = self.status(replica)?;
        if !matches!(status.role, Role::Leader { .. }) {
            return Err(RaftGroupError::NotLeader { leader: None });
        }
        let group = running(replica)?;
        let now_ms = group.now_ms();
        let mut caught_up = group.caught_up.lock();
        caught_up.note((status.role.epoch(), now_ms), status.commit_index, &status.followers);
        let responds = |node: &NodeId| {
            let known = status.followers.iter().find(|follower| follower.node == *node);
            known.and_then(|follower| follower.last_contact_ms).is_some_and(|ms| ms <= within_ms)
        };
        let in_sync =
            |node: &NodeId| *node == status.node || (responds(node) && caught_up.is_in_sync(*node, now_ms, within_ms));
        let in_sync: Vec<NodeId> = status.voters.iter().copied().filter(in_sync).collect();
        group.in_sync.note((status.role.epoch(), now_ms), in_sync.len());
        let lags = |one: &FollowerStatus| !caught_up.is_in_sync(one.node, now_ms, LAG_NOTED_MS);
        if in_sync.len() < status.voters.len() || status.followers.iter().any(lags) {
            replica.note_change();
        }
        Ok((status, in_sync))
    }
}

async fn add_learner(group: &Leading, node: NodeId) -> Result<(), RaftGroupError> {
    change_membership(group, ChangeMembers::AddNodes([(node, EmptyNode {})].into()), true).await
}

/// Commits a membership change, and waits until openraft's metrics show it, so that the next status query sees it.
/// With `retain`, removed voters become learners.
///
/// A leader that has removed itself keeps leading for a moment. openraft accepts further changes from it, although they
/// break its invariants. The precondition covers a removal that the metrics do not show yet.
pub(super) async fn change_membership(
    group: &Leading,
    change: ChangeMembers<NodeId, EmptyNode>,
    retain: bool,
) -> Result<(), RaftGroupError> {
    group.member.await_lease(&group.raft).await;
    // openraft refuses a change until the instance has committed its first entry.
    let end = metrics(&group.raft).last_log_index;
    let is_settled = |known: &RaftMetrics<RaftTypes>| {
        known.state != ServerState::Leader || known.cluster_committed.map(|id| id.index) >= end
    };
    let _ = group.raft.wait(Some(group.member.timing.stretch(CATCH_UP_WITHIN))).metrics(is_settled, "a commit").await;
    let current = metrics(&group.raft).membership_config;
    if current.membership().get_node(&group.node).is_none() {
        return Err(RaftGroupError::NotLeader { leader: None });
    }
    let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *current.log_id() };
    let changed = group.raft.change_membership_if(change, retain, [unchanged]).await;
    let changed = changed.map_err(|error| refused(error.into_api_error()))?.log_id;
    let is_committed =
        |metrics: &RaftMetrics<RaftTypes>| *metrics.committed_membership_config.log_id() >= Some(changed);
    let wait = group.raft.wait(Some(CHANGE_WITHIN));
    wait.metrics(is_committed, "the membership change")
        .await
        .map_err(|_| RaftGroupError::Timeout("the membership change"))?;
    Ok(())
}

/// Whether a follower is known to have the leader's log up to an index.
fn has_matched(metrics: &RaftMetrics<RaftTypes>, node: NodeId, index: Option<u64>) -> bool {
    let mut followers = metrics.replication.iter().flatten();
    followers.any(|(known, matched)| *known == node && matched.as_ref().map(|matched| matched.index) >= index)
}

fn running(replica: &Replica) -> Result<Arc<RaftGroup>, RaftGroupError> {
    replica.group.load_full().ok_or(RaftGroupError::NotRunning)
}

/// A leader with its instance, which stays loaded meanwhile.
pub(super) struct Leading {
    member: Arc<RaftGroup>,
    node: NodeId,
    raft: Handle,
}

pub(super) async fn leading(replica: &Replica) -> Result<Leading, RaftGroupError> {
    let member = running(replica)?;
    if let (Role::Follower { leader, .. }, None) = (replica.role(), member.loaded()) {
        return Err(RaftGroupError::NotLeader { leader });
    }
    let raft = member.raft().await?;
    // The metrics lag behind a load and behind an election. If the instance has stopped, it does not lead.
    let is_current = |known: &RaftMetrics<RaftTypes>| {
        known.membership_config.log_id().is_some() && (known.state == ServerState::Leader || !replica.role().leads())
    };
    let _ = raft.wait(Some(CATCH_UP_WITHIN)).metrics(is_current, "the role").await;
    match metrics(&raft) {
        metrics if metrics.state == ServerState::Leader => Ok(Leading { node: member.node, member, raft }),
        metrics => Err(RaftGroupError::NotLeader { leader: metrics.current_leader }),
    }
}

pub(super) fn metrics(raft: &Raft) -> RaftMetrics<RaftTypes> {
    use openraft::async_runtime::watch::WatchReceiver;
    raft.metrics().borrow_watched().clone()
}

fn refused(error: Option<ClientWriteError<RaftTypes>>) -> RaftGroupError {
    match error {
        Some(ClientWriteError::ForwardToLeader(other)) => RaftGroupError::NotLeader { leader: other.leader_id },
        Some(error) => RaftGroupError::Refused(error.to_string()),
        None => RaftGroupError::Refused("the Raft group has stopped".to_owned()),
    }
}
