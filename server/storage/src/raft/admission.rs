//! Tells writers when an append would wait for the disk, so that they can wait without occupying a worker.
//!
//! An append only writes to the page cache. It would wait if the journal had no file to write to, if the kernel
//! throttled it for too many unwritten pages, or if another thread synced the log under its lock.

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering},
};

use super::{
    ReserveUser,
    replica::{Durability, Replica},
};
use crate::os::blocking::{expects_stalls, off_runtime};

/// Larger appends do not use a follower's reserve if old records can make room for them, because many more may follow at once.
const CATCH_UP_BYTES: usize = 64 << 10;

impl Replica {
    /// Whether frames of this size can be appended without waiting. If not, this starts whatever ends the wait.
    pub(crate) fn is_ready_for(&self, bytes: usize) -> bool {
        if self.durability() == Durability::Journaled && !self.shared.journal.has_room(bytes as u64) {
            let shared = Arc::clone(&self.shared);
            self.shared.journal.make_room(bytes as u64, Box::new(move || shared.ready.notify_waiters()));
            return false;
        }
        !self.paused.load(Ordering::Acquire)
    }

    /// Whether clients must wait until a checkpoint has synced more of what they wrote.
    pub(crate) fn is_backlogged(&self) -> bool {
        self.durability() != Durability::Volatile && self.shared.scheduler.is_backlogged()
    }

    /// Whether a follower must first give up old records, or compact them. That needs some space too, which new ones would use up.
    pub(super) fn must_make_room(&self, bytes: usize) -> bool {
        let user = if bytes > CATCH_UP_BYTES { ReserveUser::GivingWay } else { ReserveUser::Priority };
        // Some earlier requests have been admitted, and are not written yet.
        let bytes = bytes + (3 * bytes).min(1 << 20);
        let lacks_space = |user| self.shared.free_space.left_for_follower(user) < 2 * bytes as u64;
        let is_compacted = || self.with_log(|log| !log.config().deletes).unwrap_or(false);
        if self.has_metadata.load(Ordering::Relaxed) {
            false
        } else if self.may_give_way.load(Ordering::Relaxed) {
            self.check_free_space(bytes).is_err() && lacks_space(user)
        } else {
            is_compacted() && self.check_free_space(bytes).is_err() && lacks_space(ReserveUser::State)
        }
    }

    /// Waits for a condition that consists of [`Self::is_ready_for`] and [`Self::is_backlogged`].
    pub(crate) async fn wait_until(&self, is_met: impl Fn() -> bool) {
        while !is_met() {
            let mut ready = pin!(self.shared.ready.notified());
            ready.as_mut().enable();
            if !is_met() {
                ready.await;
            }
        }
    }

    /// Runs an append. If the process expects stalls, one that hangs holds up no other task, and shows that the disk is bad.
    pub(super) fn watching_for_stalls<T>(&self, append: impl FnOnce() -> T) -> T {
        if expects_stalls() && self.durability() != Durability::Volatile {
            off_runtime(|| self.shared.journal.disk_watch().watch_append(append))
        } else {
            append()
        }
    }

    /// Keeps writers waiting while `work` runs.
    pub(super) fn with_appends_paused<T>(&self, work: impl FnOnce() -> T) -> T {
        self.paused.store(true, Ordering::Release);
        let result = work();
        self.paused.store(false, Ordering::Release);
        self.shared.ready.notify_waiters();
        result
    }
}
