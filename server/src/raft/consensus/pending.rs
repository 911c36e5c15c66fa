//! What is on its way through one group, how much it may be, and waiting for room. Not here: what becomes of it (`proposal`).

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use tokio::sync::Notify;

use crate::raft::{error::ReplicaError, replica::Replica};

/// Bytes that wait for one group's commit, at most.
const PENDING_BYTES_MAX: u64 = 64 << 20;
/// Proposals that wait for one group's commit, at most; openraft's own queue has room for them.
const PENDING_MAX: usize = 4096;

/// What waits in one group.
#[derive(Debug, Default)]
pub(super) struct Pending {
    /// Sent to openraft, not appended.
    unappended: AtomicUsize,
    count: AtomicUsize,
    bytes: AtomicU64,
    less: Notify,
}

impl Pending {
    /// Whether the log has all that openraft was given.
    pub(super) fn all_appended(&self) -> bool {
        self.unappended.load(Ordering::Acquire) == 0
    }

    /// Half of what may wait does: the rest is for those who have not looked.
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

/// One proposal's share of what may wait.
#[derive(Debug)]
pub struct Admitted(Arc<Pending>, u64);

impl Admitted {
    pub(super) fn new(pending: &Arc<Pending>, bytes: u64) -> Result<Self, ReplicaError> {
        let count = pending.count.fetch_add(1, Ordering::AcqRel);
        let before = pending.bytes.fetch_add(bytes, Ordering::AcqRel);
        let admitted = Self(Arc::clone(pending), bytes);
        // one batch goes through however large it is
        if count >= PENDING_MAX || (before > 0 && before + bytes > PENDING_BYTES_MAX) {
            return Err(ReplicaError::Busy);
        }
        Ok(admitted)
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        self.0.count.fetch_sub(1, Ordering::AcqRel);
        self.0.bytes.fetch_sub(self.1, Ordering::AcqRel);
        self.0.less.notify_waiters();
    }
}

/// Counts a proposal that openraft has and the log has not.
#[derive(Debug)]
pub struct Unappended(Arc<Pending>);

impl Unappended {
    pub(super) fn new(pending: &Arc<Pending>) -> Self {
        pending.unappended.fetch_add(1, Ordering::AcqRel);
        Self(Arc::clone(pending))
    }
}

impl Drop for Unappended {
    fn drop(&mut self) {
        self.0.unappended.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Replica {
    /// Whether little enough is on its way through the group for more; else it should wait for [`Self::wait_for_capacity`].
    pub fn has_capacity(&self) -> bool {
        self.group.load().as_ref().is_none_or(|group| !group.pending.is_full())
    }

    /// Waits until that is so.
    pub async fn wait_for_capacity(&self) {
        if let Some(group) = self.group.load_full() {
            group.pending.wait_for_capacity().await;
        }
    }
}
