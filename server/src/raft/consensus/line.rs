//! Proposals that wait until their leader may write: it is new, or its lease ran out. openraft would refuse them, and what is proposed
//! again comes behind what its producer sent later. Not here: how much may wait (`pending`), what becomes of it (`proposal`).

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use openraft::{Instant as _, async_runtime::watch::WatchReceiver, raft::ClientWriteResult};
use tokio::time::{Instant, timeout};

use super::{config::RaftTypes, entry::Order, groups::RaftGroup, proposal::Answer};
use crate::{
    raft::error::ReplicaError,
    tasks::{self, TaskKind},
};

/// Without a majority for so long, proposals are refused.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Between two looks; a group that stops wakes nobody.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// An order, who hears of it, and the epoch in which it was proposed.
type Waiting = (Order, Answer<ClientWriteResult<RaftTypes>>, i32);

/// Those that wait, in turn.
#[derive(Default)]
pub(super) struct Line(Mutex<Vec<Waiting>>);

impl Line {
    fn lock(&self) -> MutexGuard<'_, Vec<Waiting>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RaftGroup {
    /// Hands an order to openraft, now or as soon as this leader may write; in the order of the calls.
    pub(super) fn propose(
        self: &Arc<Self>,
        order: Order,
        answer: Answer<ClientWriteResult<RaftTypes>>,
        epoch: i32,
    ) -> Result<(), ReplicaError> {
        let mut line = self.line.lock();
        if line.is_empty() {
            if self.has_lease() {
                return self.send(order, answer, Some(epoch));
            }
            tasks::spawn(TaskKind::Lease, hand_on(Arc::clone(self)));
        }
        line.push((order, answer, epoch));
        Ok(())
    }

    /// Whether openraft takes proposals: a quorum has answered this leader within its lease.
    pub(super) fn has_lease(&self) -> bool {
        let acked = self.raft.data_metrics().borrow_watched().last_quorum_acked;
        // asked of every proposal: the only voter, who needs nobody's answer, is looked for last
        acked.is_some_and(|acked| acked.elapsed() < self.lease)
            || self.raft.server_metrics().borrow_watched().membership_config.voter_ids().nth(1).is_none()
    }

    fn another_leads(&self) -> bool {
        self.raft.server_metrics().borrow_watched().current_leader.is_some_and(|leader| leader != self.node)
    }
}

async fn hand_on(group: Arc<RaftGroup>) {
    let (mut acked, deadline) = (group.raft.data_metrics(), Instant::now() + WAIT_MAX);
    while !group.has_lease() && !group.another_leads() && Instant::now() < deadline {
        if matches!(timeout(LOOK_EVERY, acked.changed()).await, Ok(Err(_))) {
            // the group has stopped
            break;
        }
    }
    // who proposes now waits for the lock, and comes behind them
    let mut line = group.line.lock();
    for (order, answer, epoch) in line.drain(..) {
        // A leader that was elected again appends what clients sent before in its new term.
        let required = order.is_of_its_epoch().then_some(epoch);
        // If openraft refuses the order, the receiver of the answer learns it.
        let _ = group.send(order, answer, required);
    }
}
