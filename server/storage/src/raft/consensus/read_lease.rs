//! Tells whether a member's end of the log may be given to a client as the current one.
//!
//! A leader that was frozen or cut off may have a successor. A registered follower grants no vote for a lease after each
//! heartbeat of its session, so an idle leader can rule that out without a message and without its instance.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{groups::RaftGroup, member::RaftMember, step_down::could_elect};
use crate::raft::{node_id::NodeId, replica::Replica, role::Role};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Replica {
    /// Returns whether this replica may answer a client's read. A leader in doubt waits for its followers, for up to two
    /// leases after `asked`.
    pub(crate) async fn may_serve_reads(&self, asked: Instant) -> bool {
        let Some(group) = self.group.load_full() else { return true };
        loop {
            match self.role() {
                Role::Leader { .. } if group.has_read_lease(self) => return true,
                _ if !group.view().is_active() => return true,
                Role::Solo { .. } => return true,
                Role::Follower { leader, .. } => return leader.is_some() && group.view().own.impairment.is_none(),
                Role::Leader { .. } if asked.elapsed() > group.timing.lease() * 2 + group.view().slack => return false,
                Role::Leader { .. } => Box::pin(sleep(POLL_INTERVAL)).await,
            }
        }
    }
}

impl RaftGroup {
    fn has_read_lease(&self, replica: &Replica) -> bool {
        let now = Instant::now();
        match &self.standing.lock().lead {
            Some(lead) if lead.is_transferring => return false,
            Some(lead) if lead.reads_until > Some(now) => return true,
            _ => {}
        }
        self.renew_read_lease(replica, now) > Some(now) || self.loaded().is_some_and(|raft| self.has_lease(&raft))
    }

    /// Finds the time until which the other voters cannot elect a leader.
    fn renew_read_lease(&self, replica: &Replica, now: Instant) -> Option<Instant> {
        let held = replica.read();
        let members = held.member.as_deref().and_then(RaftMember::newest_members)?;
        let mut standing = self.standing.lock();
        let lead = standing.lead.as_mut()?;
        let confirmed = |node: NodeId| match lead.links.iter().find(|link| link.node == node) {
            Some(link) => self.sessions.responded(node.broker(), link.registered_in?),
            None => (node == self.node).then_some(now),
        };
        let times = members.voter_ids().filter_map(confirmed);
        let latest = times.filter(|at| !could_elect(members, |node| confirmed(node) < Some(*at))).max();
        lead.reads_until = latest.map(|at| at + self.timing.lease());
        lead.reads_until
    }
}
