//! Requests that wait for the high watermark: a produce until it passes the batch, and a fetch until enough bytes are
//! visible. `raft` advances the high watermark and calls this module from the journal's sync thread, so nothing here
//! needs a runtime.

use std::{
    future::Future,
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicI64, Ordering},
    },
    task::{Context, Poll, Waker},
};

use tidemark_system::Mutex;
use tokio::{sync::Notify, time::Instant};

use super::leadership::RoleChanges;
use crate::raft::{CommitListener, ReplicaKey, Role, VisibleData};

/// The reason why a batch was not committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    /// The disk failed; whether the batch survives is unknown: KAFKA_STORAGE_ERROR (56).
    #[error("the disk failed before the batch was committed")]
    Storage,
    /// The partition was deleted or moved away meanwhile: NOT_LEADER_OR_FOLLOWER (6).
    #[error("the partition was removed before the batch was committed")]
    NotLeader,
}

/// The requests that wait on one partition. The replica notifies them through a callback.
#[derive(Debug)]
pub(super) struct Waiters {
    high_watermark: AtomicI64,
    /// The replica, and the list that all partitions share.
    roles: (ReplicaKey, Arc<RoleChanges>),
    lists: Mutex<WaiterLists>,
}

#[derive(Debug, Default)]
struct WaiterLists {
    commits: Vec<CommitSlot>,
    next_slot: u64,
    watchers: Vec<Watcher>,
    /// Dropped watchers are removed when the list reaches this length, which amortizes the cost over registrations.
    sweep_at: usize,
    ended: Option<CommitError>,
}

/// What a long poll waits for on a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitCondition {
    /// Bytes that are committed.
    Bytes,
    /// The end of a transaction. A `read_committed` fetch cannot return records after the start of an open one.
    Marker,
}

#[derive(Debug)]
struct Watcher {
    waiter: Weak<FetchWaiter>,
    awaited: WaitCondition,
}

impl Watcher {
    /// Counts a commit. Returns the waiter to fire, if any, and whether to keep watching.
    fn note(&self, visible: VisibleData) -> (Option<Arc<FetchWaiter>>, bool) {
        let Some(waiter) = self.waiter.upgrade() else { return (None, false) };
        let enough = match self.awaited {
            WaitCondition::Bytes => waiter.count(visible.bytes),
            WaitCondition::Marker => visible.ends_transaction,
        };
        let on = !enough && !waiter.fired();
        (enough.then_some(waiter), on)
    }
}

#[derive(Debug)]
struct CommitSlot {
    slot: u64,
    target: i64,
    waker: Waker,
}

const SWEEP_MIN: usize = 8;

impl Waiters {
    pub(super) fn new(high_watermark: i64, roles: (ReplicaKey, Arc<RoleChanges>)) -> Self {
        Self { high_watermark: AtomicI64::new(high_watermark), roles, lists: Mutex::default() }
    }

    /// Wakes the task that reports leaders and members to the controller.
    pub(super) fn wake_reporter(&self) {
        let (key, changes) = &self.roles;
        changes.note(*key);
    }

    pub(super) fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// Fires `waiter` at once if the high watermark is not `seen` any more, else when it moves.
    pub(super) fn watch(&self, waiter: &Arc<FetchWaiter>, seen: i64, awaited: WaitCondition) {
        let mut lists = self.lists.lock();
        if lists.ended.is_some() || self.high_watermark() != seen {
            drop(lists);
            waiter.fire();
            return;
        }
        if lists.watchers.len() >= lists.sweep_at.max(SWEEP_MIN) {
            lists.watchers.retain(|watcher| watcher.waiter.upgrade().is_some_and(|waiter| !waiter.fired()));
            lists.sweep_at = lists.watchers.len() * 2;
        }
        lists.watchers.push(Watcher { waiter: Arc::downgrade(waiter), awaited });
    }

    /// Wakes all waiting fetches, because a setting or the log start offset has changed.
    pub(super) fn wake_fetches(&self) {
        let watchers = std::mem::take(&mut self.lists.lock().watchers);
        watchers.iter().filter_map(|watcher| watcher.waiter.upgrade()).for_each(|waiter| waiter.fire());
    }

    /// A future that is ready once the high watermark is at least `target`.
    pub(super) fn committed(self: &Arc<Self>, target: i64) -> CommitFuture {
        CommitFuture { waiters: Arc::clone(self), target, slot: None }
    }

    /// Fails all current and future waits.
    pub(super) fn end(&self, error: CommitError) {
        let mut lists = self.lists.lock();
        lists.ended.get_or_insert(error);
        let commits = std::mem::take(&mut lists.commits);
        drop(lists);
        commits.into_iter().for_each(|slot| slot.waker.wake());
        self.wake_fetches();
    }

    /// Returns the error that was passed to [`Self::end`], if any.
    pub(super) fn ended(&self) -> Option<CommitError> {
        self.lists.lock().ended
    }

    #[cfg(test)]
    fn watching(&self) -> usize {
        self.lists.lock().watchers.len()
    }
}

impl CommitListener for Waiters {
    fn on_commit(&self, high_watermark: i64, visible: VisibleData) {
        self.high_watermark.fetch_max(high_watermark, Ordering::AcqRel);
        let mut lists = self.lists.lock();
        let mut wakers = Vec::new();
        lists.commits.retain_mut(|slot| {
            let waits = slot.target > high_watermark;
            if !waits {
                wakers.push(slot.waker.clone());
            }
            waits
        });
        let mut fired = Vec::new();
        if visible != VisibleData::default() {
            lists.watchers.retain(|watcher| {
                let (enough, on) = watcher.note(visible);
                fired.extend(enough);
                on
            });
        }
        drop(lists);
        wakers.into_iter().for_each(Waker::wake);
        fired.iter().for_each(|waiter| waiter.fire());
    }

    fn on_failure(&self) {
        self.end(CommitError::Storage);
    }

    /// Wakes waiting fetches, because the leader may have changed. Appends to a Raft group learn of the change from the
    /// group, and a single replica never loses its leadership.
    fn on_role_change(&self, _: Role) {
        self.wake_fetches();
        self.wake_reporter();
    }
}

/// Ready when a batch is committed. Cheap to drop.
#[derive(Debug)]
#[must_use = "an append with acks=all is answered after this"]
pub struct CommitFuture {
    waiters: Arc<Waiters>,
    target: i64,
    slot: Option<u64>,
}

impl Future for CommitFuture {
    type Output = Result<(), CommitError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        if this.waiters.high_watermark() >= this.target {
            return Poll::Ready(Ok(()));
        }
        let mut lists = this.waiters.lists.lock();
        // Check again under the lock: a commit since the first check has already drained the list.
        if this.waiters.high_watermark() >= this.target {
            return Poll::Ready(Ok(()));
        }
        if let Some(error) = lists.ended {
            return Poll::Ready(Err(error));
        }
        let found = this.slot.and_then(|own| lists.commits.iter_mut().find(|slot| slot.slot == own));
        if let Some(slot) = found {
            slot.waker.clone_from(context.waker());
        } else {
            let slot = lists.next_slot;
            lists.next_slot += 1;
            lists.commits.push(CommitSlot { slot, target: this.target, waker: context.waker().clone() });
            this.slot = Some(slot);
        }
        Poll::Pending
    }
}

impl Drop for CommitFuture {
    fn drop(&mut self) {
        if let Some(own) = self.slot
            && self.waiters.high_watermark() < self.target
        {
            self.waiters.lists.lock().commits.retain(|slot| slot.slot != own);
        }
    }
}

/// One long poll over any number of partitions. It is used for a single wait and needs no cleanup when dropped.
#[derive(Debug)]
pub struct FetchWaiter {
    missing: AtomicI64,
    fired: AtomicBool,
    notify: Notify,
}

impl FetchWaiter {
    /// Fires when `min_bytes` more bytes became visible on the watched partitions: what the request asks for minus
    /// what its first read found.
    pub fn new(min_bytes: usize) -> Arc<Self> {
        let missing = AtomicI64::new(i64::try_from(min_bytes).unwrap_or(i64::MAX).max(1));
        Arc::new(Self { missing, fired: AtomicBool::new(false), notify: Notify::new() })
    }

    /// Waits, and returns false at the deadline. An error, a removal or a changed setting of a watched partition also
    /// ends the wait, so the caller must read again.
    pub async fn wait(&self, deadline: Instant) -> bool {
        if self.fired() {
            // A fetch that is fired on every attempt must still yield to other tasks and reach its deadline.
            tokio::task::yield_now().await;
        } else if tokio::time::timeout_at(deadline, self.notify.notified()).await.is_err() {
            return self.fired();
        }
        Instant::now() < deadline
    }

    /// Ends the wait now.
    pub fn fire(&self) {
        self.fired.store(true, Ordering::Release);
        self.notify.notify_one();
    }

    fn fired(&self) -> bool {
        self.fired.load(Ordering::Acquire)
    }

    /// Counts bytes; true once there are enough.
    fn count(&self, bytes: usize) -> bool {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.missing.fetch_sub(bytes, Ordering::AcqRel).saturating_sub(bytes) <= 0
    }
}

#[cfg(test)]
mod tests {
    use std::{task::Wake, time::Duration};

    use super::*;

    fn bytes(bytes: usize) -> VisibleData {
        VisibleData { bytes, ends_transaction: false }
    }

    #[derive(Default)]
    struct Flag(AtomicBool);

    impl Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::SeqCst);
        }
    }

    fn poll(future: &mut CommitFuture, flag: &Arc<Flag>) -> Poll<Result<(), CommitError>> {
        let waker = Waker::from(Arc::clone(flag));
        Pin::new(future).poll(&mut Context::from_waker(&waker))
    }

    #[test]
    fn a_commit_wakes_only_the_waiters_that_it_covers() {
        let waiters = Arc::new(Waiters::new(0, Default::default()));
        let (mut first, mut second) = (waiters.committed(5), waiters.committed(9));
        let (one, two) = (Arc::new(Flag::default()), Arc::new(Flag::default()));
        assert!(poll(&mut first, &one).is_pending());
        assert!(poll(&mut second, &two).is_pending());
        waiters.on_commit(5, bytes(100));
        assert!(one.0.load(Ordering::SeqCst) && !two.0.load(Ordering::SeqCst));
        assert_eq!(poll(&mut first, &one), Poll::Ready(Ok(())));
        assert!(poll(&mut second, &two).is_pending());
        waiters.end(CommitError::Storage);
        assert!(two.0.load(Ordering::SeqCst));
        assert_eq!(poll(&mut second, &two), Poll::Ready(Err(CommitError::Storage)));
    }

    #[test]
    fn dropped_waits_leave_nothing_behind() {
        let waiters = Arc::new(Waiters::new(0, Default::default()));
        let flag = Arc::new(Flag::default());
        for _ in 0..100 {
            let mut wait = waiters.committed(1);
            assert!(poll(&mut wait, &flag).is_pending());
            assert!(poll(&mut wait, &flag).is_pending());
            waiters.watch(&FetchWaiter::new(1), 0, WaitCondition::Bytes);
        }
        assert_eq!(waiters.lists.lock().commits.len(), 0);
        assert!(waiters.watching() <= SWEEP_MIN);
    }

    #[tokio::test]
    async fn a_long_poll_counts_bytes_over_its_partitions() {
        let (a, b) = (Waiters::new(3, Default::default()), Waiters::new(0, Default::default()));
        let waiter = FetchWaiter::new(100);
        a.watch(&waiter, 3, WaitCondition::Bytes);
        b.watch(&waiter, 0, WaitCondition::Bytes);
        a.on_commit(4, bytes(60));
        assert!(!waiter.wait(Instant::now() + Duration::from_millis(5)).await);
        b.on_commit(1, bytes(40));
        assert!(waiter.wait(Instant::now() + Duration::from_millis(5)).await);
        assert_eq!(b.watching(), 0);
    }

    #[tokio::test]
    async fn data_between_read_and_watch_errors_and_changes_fire_at_once() {
        let deadline = Instant::now() + Duration::from_secs(5);
        let waiters = Waiters::new(3, Default::default());
        let late = FetchWaiter::new(1000);
        waiters.watch(&late, 2, WaitCondition::Bytes);
        assert!(late.wait(deadline).await);
        let disturbed = FetchWaiter::new(1000);
        waiters.watch(&disturbed, 3, WaitCondition::Bytes);
        waiters.wake_fetches();
        assert!(disturbed.wait(deadline).await);
        let ended = FetchWaiter::new(1000);
        waiters.end(CommitError::NotLeader);
        waiters.watch(&ended, 3, WaitCondition::Bytes);
        assert!(ended.wait(deadline).await);
    }
}
