//! Checks the free disk space periodically, so that writes are rejected before the disk is full.
//!
//! Below the reserve, produce requests fail, while reads, deletions, retention and metadata changes continue. Some
//! writers may use a part of the reserve. Writing resumes automatically when space is available.

use std::{
    path::PathBuf,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use tidemark_system::Mutex;
use tokio::{sync::Notify, time::Instant};

use super::sizes::DiskSizes;
use crate::os::disk::SharedDisk;

/// The most bytes that may be written between two checks.
const CHECK_INTERVAL_BYTES: u64 = 4 << 20;
const CHECK_INTERVAL_BYTES_MIN: u64 = 512 << 10;

/// A writer that may use the reserve. The number is the eighths of the reserve that it must leave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReserveUser {
    /// A partition whose old records make room for its new ones. It may use what is kept for such partitions.
    GivingWay = 8,
    /// A partition that writes little.
    Quiet = 6,
    /// A topic with `tidemark.link.priority=high`.
    Priority = 4,
    /// One of Tidemark's own topics.
    State = 2,
    /// A compaction, which then frees more than it has used.
    Compaction = 1,
}

/// Watches the free bytes of the data directory's file system.
#[doc(hidden)]
#[derive(Debug)]
pub struct FreeSpace {
    disk: SharedDisk,
    dir: PathBuf,
    pub reserve_bytes: u64,
    /// The size of the partitions when it was last noted.
    own_bytes: AtomicU64,
    /// What ordinary writes must leave free besides the reserve.
    kept_bytes: AtomicU64,
    /// The bytes that may still be written before the next check.
    credit: AtomicU64,
    low: AtomicBool,
    /// How often space has become low.
    shortages: AtomicU64,
    low_since: Mutex<Option<Instant>>,
    /// While space is low, the bytes that have not fitted. Smaller writes wait for them, so that the state is steady.
    wanted: AtomicU64,
    written: AtomicU64,
    /// Notified when the logs have grown by a step, and when a write is refused.
    pub changed: Notify,
}

impl FreeSpace {
    pub(super) fn new(disk: SharedDisk, dir: PathBuf, reserve_bytes: u64) -> Self {
        let (own_bytes, kept_bytes, credit, low, shortages, low_since, wanted, written, changed) = Default::default();
        Self {
            disk,
            dir,
            reserve_bytes,
            own_bytes,
            kept_bytes,
            credit,
            low,
            shortages,
            low_since,
            wanted,
            written,
            changed,
        }
    }

    /// Asks the file system. If the free space is unknown, writes are allowed, and fail by themselves on a full disk.
    pub fn free_bytes(&self) -> u64 {
        self.disk.free_space(&self.dir).unwrap_or(u64::MAX)
    }

    pub(crate) fn lacks_inodes(&self) -> bool {
        self.disk.lacks_inodes(&self.dir)
    }

    /// Returns the sizes for the room that the directory has now.
    pub fn sizes(&self) -> DiskSizes {
        DiskSizes::of(self.free_bytes().saturating_add(self.own_bytes.load(Relaxed)))
    }

    /// Returns whether the size has changed.
    pub(crate) fn note_own_bytes(&self, bytes: u64) -> bool {
        self.own_bytes.swap(bytes, Relaxed) != bytes
    }

    /// Returns how much must be freed until the reserve, the margin and `more` bytes are free.
    pub fn lacking_bytes(&self, more: u64) -> u64 {
        let wanted = self.reserve_bytes.saturating_add(self.sizes().margin_bytes()).saturating_add(more);
        wanted.saturating_sub(self.free_bytes())
    }

    /// Whether half of the margin is used up, so that the broker must free space before it has to refuse writes.
    pub fn is_short(&self) -> bool {
        self.lacking_bytes(0) > self.sizes().margin_bytes() / 2
    }

    /// Keeps the margin for the partitions that give way, or ends that. Other partitions would take all that these free.
    pub fn keep_margin(&self, keeps: bool) {
        self.kept_bytes.store(if keeps { self.sizes().margin_bytes() } else { 0 }, Relaxed);
    }

    /// Whether the last check has found too little space for ordinary writes.
    pub fn was_low(&self) -> bool {
        self.low.load(Relaxed)
    }

    pub fn has_been_low_for(&self, time: Duration) -> bool {
        self.was_low() && self.low_since.lock().is_some_and(|since| since.elapsed() >= time)
    }

    /// Returns a number that is different in each period of low space.
    pub(crate) fn shortage(&self) -> u64 {
        self.shortages.load(Relaxed)
    }

    /// Returns the free bytes that such a writer may still use.
    pub(crate) fn left_for(&self, user: ReserveUser) -> u64 {
        self.free_bytes().saturating_sub(self.reserve_bytes / 8 * user as u64)
    }

    /// Like [`Self::left_for`]. A follower uses what an operator has reserved beyond the largest default.
    pub(crate) fn left_for_follower(&self, user: ReserveUser) -> u64 {
        let reserve_bytes = self.reserve_bytes.min(DiskSizes::of(u64::MAX).reserve_bytes());
        self.free_bytes().saturating_sub(reserve_bytes / 8 * user as u64)
    }

    fn step_bytes(&self) -> u64 {
        (self.reserve_bytes / 16).clamp(CHECK_INTERVAL_BYTES_MIN, CHECK_INTERVAL_BYTES)
    }

    /// Counts the bytes that any replica has appended.
    pub(super) fn note_written(&self, bytes: u64) {
        let (before, step) = (self.written.fetch_add(bytes, Relaxed), self.step_bytes());
        if before % step + bytes >= step {
            self.changed.notify_one();
        }
    }

    /// Whether `bytes` more may be written. While space is low, it always queries the file system.
    pub(super) fn take(&self, bytes: u64) -> bool {
        let enough = |credit: u64| credit.checked_sub(bytes);
        (!self.low.load(Relaxed) && self.credit.try_update(Relaxed, Relaxed, enough).is_ok()) || self.query(bytes)
    }

    /// Asks the file system whether `bytes` more may be written.
    pub fn query(&self, bytes: u64) -> bool {
        let (free, reserve) = (self.free_bytes(), self.reserve_bytes.saturating_add(self.kept_bytes.load(Relaxed)));
        let fits = |bytes| free >= reserve.saturating_add(bytes);
        // Space is not low just because a large request does not fit.
        let wanted = bytes.max(self.wanted.load(Relaxed)).min(CHECK_INTERVAL_BYTES);
        let low = !fits(wanted);
        self.wanted.store(if low { wanted } else { 0 }, Relaxed);
        if low != self.low.swap(low, Relaxed) {
            if low {
                self.shortages.fetch_add(1, Relaxed);
                *self.low_since.lock() = Some(Instant::now());
                tracing::error!(
                    free,
                    reserve,
                    "disk is nearly full: rejecting produce requests until space is available"
                );
            } else {
                tracing::info!(free, "disk space is available again: accepting produce requests");
            }
        }
        self.credit.store(self.step_bytes().min(free.saturating_sub(reserve)), Relaxed);
        let is_allowed = !low && fits(bytes);
        if !is_allowed {
            self.changed.notify_one();
        }
        is_allowed
    }
}

#[test]
fn space_is_low_from_the_first_refusal_until_that_write_fits() {
    let disk = crate::os::disk::sim::SimDisk::new();
    let space = FreeSpace::new(std::sync::Arc::new(disk.clone()), "/".into(), 1000);
    let take = |free, bytes| {
        disk.limit_free_space(Some(free));
        space.take(bytes)
    };
    assert!(!take(1500, 600) && !take(1500, 0) && !take(1599, 1) && take(1600, 0));
    assert!(!take(1 << 30, 1 << 31) && take(1 << 30, 1));
    assert!(take(999, 0) && !space.query(0), "only a query notices that another program has taken the space");
}
