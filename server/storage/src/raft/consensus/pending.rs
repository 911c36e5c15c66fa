//! Counts and limits the uncommitted proposals of a Raft group, which provides backpressure.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use tokio::sync::Notify;

use crate::raft::{error::ReplicaError, replica::Replica};

/// The maximum size of one Raft group's uncommitted proposals.
const PENDING_BYTES_MAX: u64 = 64 << 20;
/// The maximum number of one Raft group's uncommitted proposals. They all fit into openraft's queue.
const PENDING_MAX: usize = 4096;

/// The uncommitted proposals of one Raft group.
#[derive(Debug, Default)]
pub(super) struct PendingProposals {
    /// Proposals that were sent to openraft but are not appended yet.
    unappended: AtomicUsize,
    count: AtomicUsize,
    bytes: AtomicU64,
    less: Notify,
}

impl PendingProposals {
    /// Whether every proposal sent to openraft has been appended.
    pub(super) fn all_appended(&self) -> bool {
        self.unappended.load(Ordering::Acquire) == 0
    }

    /// Whether no proposal is uncommitted.
    pub(super) fn is_empty(&self) -> bool {
        self.count.load(Ordering::Acquire) == 0
    }

    /// Whether half of a limit is used. The other half is left for callers that do not check before they propose.
    fn is_full(&self) -> bool {
        self.count.load(Ordering::Acquire) >= PENDING_MAX / 2
            || self.bytes.load(Ordering::Acquire) >= PENDING_BYTES_MAX / 2
    }

    async fn wait_for_capacity(&self) {
        loop {
            let mut less = pin!(self.less.notified());
            less.as_mut().enable();
            if !self.is_full() {
                return;
            }
            less.await;
        }
    }
}

/// One proposal's share of the limits, released on drop.
#[derive(Debug)]
pub struct ProposalPermit(Arc<PendingProposals>, u64);

impl ProposalPermit {
    pub(super) fn new(pending: &Arc<PendingProposals>, bytes: u64) -> Result<Self, ReplicaError> {
        let count = pending.count.fetch_add(1, Ordering::AcqRel);
        let before = pending.bytes.fetch_add(bytes, Ordering::AcqRel);
        let admitted = Self(Arc::clone(pending), bytes);
        // A single batch is always admitted, regardless of its size.
        if count >= PENDING_MAX || (before > 0 && before + bytes > PENDING_BYTES_MAX) {
            return Err(ReplicaError::Busy);
        }
        Ok(admitted)
    }
}

impl Drop for ProposalPermit {
    fn drop(&mut self) {
        self.0.count.fetch_sub(1, Ordering::AcqRel);
        self.0.bytes.fetch_sub(self.1, Ordering::AcqRel);
        self.0.less.notify_waiters();
    }
}

/// Counts a proposal from when it is sent to openraft until it is appended.
#[derive(Debug)]
pub struct UnappendedGuard(Arc<PendingProposals>);

impl UnappendedGuard {
    pub(super) fn new(pending: &Arc<PendingProposals>) -> Self {
        pending.unappended.fetch_add(1, Ordering::AcqRel);
        Self(Arc::clone(pending))
    }
}

impl Drop for UnappendedGuard {
    fn drop(&mut self) {
        self.0.unappended.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Replica {
    /// Whether the Raft group can accept more proposals. If not, call [`Self::wait_for_capacity`] first.
    pub fn has_capacity(&self) -> bool {
        self.group.load().as_ref().is_none_or(|group| !group.pending.is_full())
    }

    /// Waits until the Raft group can accept more proposals.
    pub async fn wait_for_capacity(&self) {
        if let Some(group) = self.group.load_full() {
            group.pending.wait_for_capacity().await;
        }
    }
}
