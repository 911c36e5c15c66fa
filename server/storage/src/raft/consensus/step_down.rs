//! Lets Raft's members follow the broker's view: who must give up a leadership, and who need not campaign.
//!
//! An openraft leader keeps its role until it hears of a later term, which a leader that is cut off never does. A member
//! steps down by dropping its instance. The next one starts as a follower, as it does after a restart.

use std::{sync::Arc, time::Duration};

use super::{
    config::RaftMembership,
    groups::{RaftGroup, RaftGroups},
    member::RaftMember,
    status::metrics,
};
use crate::{
    liveness::{Impairment, View},
    raft::{node_id::NodeId, replica::Replica, role::Role},
    tasks::{self, TaskKind},
};

/// A leader on a broker that answers its pings may be late by this many leases.
const FIT_LEADER_LEASES: u32 = 3;

/// Whether the voters that meet a condition might elect a leader. They may know only one half of a joint membership.
pub(super) fn could_elect(members: &RaftMembership, is_meant: impl Fn(NodeId) -> bool) -> bool {
    let mut halves = members.get_joint_config().iter();
    halves.any(|voters| voters.iter().filter(|node| is_meant(**node)).count() > voters.len() / 2)
}

/// Whether the voters that meet a condition can commit.
pub(super) fn can_commit(members: &RaftMembership, is_meant: impl Fn(NodeId) -> bool) -> bool {
    let mut halves = members.get_joint_config().iter();
    halves.all(|voters| voters.iter().filter(|node| is_meant(**node)).count() > voters.len() / 2)
}

impl RaftGroups {
    /// Makes the members act on a change of the view.
    #[doc(hidden)]
    pub fn follow_view(&self, old: &View, new: &View) {
        let is_any_impaired =
            |view: &View| view.own.impairment.is_some() || view.peers.values().any(|one| one.is_impaired());
        let is_same = old.own == new.own && old.peers == new.peers;
        // Sessions stir the groups when a broker only comes or goes.
        if !is_same && (is_any_impaired(old) || is_any_impaired(new)) {
            for (_, (group, replica)) in self.all_running() {
                group.stir();
                if new.own.impairment == Some(Impairment::Disk) && group.is_watched() && replica.role().leads() {
                    // The task that watches this member may be waiting for the disk.
                    tasks::spawn(TaskKind::RaftMember, group.step_down_if_due(replica));
                }
            }
        }
        let ticking = self.sessions().config.ticking.and_then(|key| self.group(&key));
        if let Some((group, replica)) = ticking.filter(|(_, replica)| replica.role().leads()) {
            tasks::spawn(TaskKind::RaftMember, group.step_down_if_due(replica));
        }
    }

    /// Whether another broker is known to be unable to lead.
    pub(crate) fn is_failing(&self, broker: i32) -> bool {
        self.sessions().config.liveness.peer(broker).is_failing()
    }

    /// Returns how long the leaders on a broker may be silent.
    pub(super) fn silence_max(&self, broker: i32) -> Duration {
        let view = self.sessions().config.liveness.view();
        let lease = self.timing().lease();
        if view.peer(broker).is_fit() { lease * FIT_LEADER_LEASES + view.slack } else { lease }
    }
}

impl RaftGroup {
    pub(super) fn view(&self) -> Arc<View> {
        self.sessions.config.liveness.view()
    }

    /// Whether this broker is impaired, and the group can do without it.
    pub(super) fn leaves_lead_to_others(&self, members: &RaftMembership) -> bool {
        let view = self.view();
        view.own.impairment.is_some() && can_commit(members, |node| view.peer(node.broker()).is_fit())
    }

    /// Whether another member's broker is impaired, and the group can do without it.
    pub(super) fn can_spare(&self, other: NodeId, members: &RaftMembership) -> bool {
        let view = self.view();
        view.peer(other.broker()).is_impaired()
            && can_commit(members, |node| node == self.node || view.peer(node.broker()).is_fit())
    }

    async fn step_down_if_due(self: Arc<Self>, replica: Arc<Replica>) {
        if self.must_step_down(&replica) {
            self.step_down(&replica).await;
            if !self.is_watched() {
                // Nothing else loads this instance. A failure ends the group.
                let _ = self.raft().await;
            }
        }
    }

    fn must_step_down(&self, replica: &Replica) -> bool {
        let held = replica.read();
        let view = self.view();
        held.member.as_deref().and_then(RaftMember::newest_members).is_some_and(|members| {
            self.leaves_lead_to_others(members) || could_elect(members, |node| !view.peer(node.broker()).is_connected())
        })
    }

    /// Whether the view gives a reason not to campaign, although a timer has expired.
    pub(super) fn defers_election(&self) -> bool {
        let (Some(replica), Some(groups)) = (self.replica.upgrade(), self.groups()) else { return false };
        let held = replica.read();
        let members = held.member.as_deref().and_then(RaftMember::newest_members);
        let standing = self.standing.lock();
        let is_only_late = match replica.role() {
            Role::Follower { leader: Some(leader), .. } => {
                self.view().peer(leader.broker()).is_fit()
                    && standing.heard.is_some_and(|at| at.elapsed() < groups.silence_max(leader.broker()))
            }
            // Slow disks may still be storing the votes of the last election.
            _ => standing.voted.is_some_and(|at| at.elapsed() < self.view().slack),
        };
        is_only_late || members.is_some_and(|members| self.leaves_lead_to_others(members))
    }

    /// Ends this member's leadership for the rest of the term. Its waiting proposals fail.
    pub(super) async fn step_down(self: &Arc<Self>, replica: &Arc<Replica>) {
        let Some(term) = self.give_up_role(replica) else { return };
        replica.log_step("the Raft member has stepped down");
        self.line.fail_all();
        // An instance that is being loaded may still continue as the leader.
        if !self.is_unloaded() && self.raft().await.is_ok() {
            self.unload(replica, |raft| metrics(raft).current_term <= term).await;
        }
    }

    fn give_up_role(&self, replica: &Replica) -> Option<u64> {
        // The lock keeps a later vote from changing the role meanwhile.
        let held = replica.write();
        let Role::Leader { epoch } = replica.role() else { return None };
        let term = held.member.as_ref()?.vote?.leader_id.term;
        if term != u64::from(epoch.unsigned_abs()) {
            return None;
        }
        let mut standing = self.standing.lock();
        standing.left_epoch = Some(epoch);
        standing.lead.take().into_iter().flat_map(|lead| lead.links).for_each(|mut link| self.withdraw(&mut link));
        drop(standing);
        replica.set_role(Role::Follower { leader: None, epoch });
        Some(term)
    }

    /// Whether this member has stepped down in this epoch or in a later one.
    pub(super) fn has_left(&self, epoch: i32) -> bool {
        self.standing.lock().left_epoch >= Some(epoch)
    }
}

impl Replica {
    /// See [`RaftGroup::has_left`].
    pub(crate) fn has_stepped_down(&self, epoch: i32) -> bool {
        self.group.load().as_ref().is_some_and(|group| group.has_left(epoch))
    }
}
