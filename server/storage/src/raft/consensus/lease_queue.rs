//! Queues proposals while the leader has no lease, either because it is new or because the lease has expired.
//!
//! openraft would reject them, and a retried batch would end up after its producer's later batches. `pending` limits
//! the size of the queue.

use std::{sync::Arc, time::Duration};

use openraft::{Instant as _, ServerState, async_runtime::watch::WatchReceiver, raft::ClientWriteResult};
use tidemark_system::Mutex;
use tokio::time::{Instant, timeout};

use super::{
    config::{Raft, RaftTypes},
    entry::RaftCommand,
    groups::RaftGroup,
    proposal::{ProposalResponder, send},
};
use crate::{
    raft::{error::ReplicaError, replica::Replica, role::Role},
    tasks::{self, TaskKind},
};

/// Proposals are rejected after this long without a quorum.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The polling interval. A Raft group that stops sends no notification.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A command, its responder, and the epoch in which it was proposed.
type QueuedProposal = (RaftCommand, ProposalResponder<ClientWriteResult<RaftTypes>>, i32);

/// The waiting proposals in FIFO order.
#[derive(Default)]
pub(super) struct LeaseQueue(Mutex<Vec<QueuedProposal>>);

impl LeaseQueue {
    /// Dropping a responder reports that this member does not lead.
    pub fn fail_all(&self) {
        self.0.lock().clear();
    }
}

impl RaftGroup {
    /// Passes a command to openraft as soon as this leader may write, preserving the order of the calls.
    pub(super) fn propose(
        self: &Arc<Self>,
        order: RaftCommand,
        response: ProposalResponder<ClientWriteResult<RaftTypes>>,
        epoch: i32,
    ) -> Result<(), ReplicaError> {
        self.note_written();
        let mut line = self.line.0.lock();
        if line.is_empty() {
            if let Some(raft) = self.loaded().filter(|raft| self.has_lease(raft)) {
                return send(&raft, order, response, Some(epoch));
            }
            tasks::spawn(TaskKind::Lease, hand_on(Arc::clone(self)));
        }
        line.push((order, response, epoch));
        Ok(())
    }

    /// Whether openraft will accept a proposal, which requires a response from a quorum within the lease. A quarter of it is
    /// left for the proposal's way to the core.
    pub(super) fn has_lease(&self, raft: &Raft) -> bool {
        let acked = raft.data_metrics().borrow_watched().last_quorum_acked;
        // This runs for every proposal, so the rare case of a single voter, which needs no lease, is checked last.
        acked.is_some_and(|acked| acked.elapsed() < self.timing.lease() * 3 / 4) || {
            let known = raft.server_metrics();
            let known = known.borrow_watched();
            known.state == ServerState::Leader && known.membership_config.voter_ids().nth(1).is_none()
        }
    }

    /// Waits until the leader has a lease, it no longer leads, or the time is up. An idle leader renews its lease here.
    pub(super) async fn await_lease(&self, raft: &Raft) {
        let (mut acked, deadline, mut renew_at) = (raft.data_metrics(), Instant::now() + WAIT_MAX, Instant::now());
        // A new leader has its role before openraft's metrics stop naming its predecessor.
        let is_deposed = || {
            let leader = raft.server_metrics().borrow_watched().current_leader;
            let Some(role) = self.replica.upgrade().map(|replica| replica.role()) else { return true };
            !role.leads() && (leader.is_some_and(|leader| leader != self.node) || self.has_left(role.epoch()))
        };
        while !self.has_lease(raft) && !is_deposed() && Instant::now() < deadline {
            if renew_at <= Instant::now() && self.standing.lock().lead.as_ref().is_some_and(|lead| lead.has_majority) {
                renew_at = Instant::now() + POLL_INTERVAL;
                // If the Raft group has stopped, the next line notices.
                let _ = raft.trigger().heartbeat().await;
            }
            if matches!(timeout(POLL_INTERVAL, acked.changed()).await, Ok(Err(_))) {
                break;
            }
        }
    }
}

async fn hand_on(group: Arc<RaftGroup>) {
    let permit = if group.loaded().is_none() { group.sessions.wakings.acquire().await.ok() } else { None };
    let Ok(raft) = group.raft().await else { return group.line.fail_all() };
    if permit.is_some() {
        // A group without a quorum must not hold up the others for long.
        let _ = timeout(group.timing.session_interval(), group.await_lease(&raft)).await;
        drop(permit);
    }
    group.await_lease(&raft).await;
    // New proposals wait for this lock and so stay behind the queued ones.
    let mut line = group.line.0.lock();
    for (order, response, epoch) in line.drain(..) {
        // A re-elected leader appends the clients' queued batches in its new term.
        let required = order.is_of_its_epoch().then_some(epoch);
        // If openraft rejects the command, the responder reports that.
        let _ = send(&raft, order, response, required);
    }
}

impl Replica {
    /// Returns whether this replica leads and no other can. A leader that is cut off may not know of its successor.
    pub(crate) async fn confirm_leadership(&self) -> bool {
        let role = self.role();
        let (Role::Leader { .. }, Some(group)) = (role, self.group.load_full()) else { return role.leads() };
        let Ok(raft) = group.raft().await else { return false };
        group.note_written();
        let _ = timeout(group.timing.lease() * 2, group.await_lease(&raft)).await;
        group.has_lease(&raft) && self.role() == role
    }
}
