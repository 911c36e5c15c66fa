//! Checks the free disk space periodically, so that writes are rejected before the disk is full.
//!
//! Below the reserve, produce requests fail, while reads, deletions, retention and metadata changes continue. Writing
//! resumes automatically when space is available.

use std::{
    path::PathBuf,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use crate::os::disk::SharedDisk;

/// The bytes that may be written between two checks.
const CHECK_INTERVAL_BYTES: u64 = 4 << 20;

/// Watches the free bytes of one file system.
#[derive(Debug)]
pub(in crate::raft) struct FreeSpace {
    disk: SharedDisk,
    dir: PathBuf,
    pub reserve_bytes: u64,
    /// The bytes that may still be written before the next check.
    credit: AtomicU64,
    low: AtomicBool,
    /// While space is low, the bytes that have not fitted. Smaller writes wait for them, so that the state is steady.
    wanted: AtomicU64,
}

impl FreeSpace {
    pub fn new(disk: SharedDisk, dir: PathBuf, reserve_bytes: u64) -> Self {
        Self { disk, dir, reserve_bytes, credit: 0.into(), low: false.into(), wanted: 0.into() }
    }

    /// Whether `bytes` more may be written. While space is low, it always queries the file system.
    pub fn take(&self, bytes: u64) -> bool {
        let enough = |credit: u64| credit.checked_sub(bytes);
        (!self.low.load(Relaxed) && self.credit.fetch_update(Relaxed, Relaxed, enough).is_ok()) || self.query(bytes)
    }

    /// Asks the file system whether `bytes` more may be written.
    pub fn query(&self, bytes: u64) -> bool {
        // If the free space is unknown, allow the write. It will fail by itself on a full disk.
        let free = self.disk.free_space(&self.dir).unwrap_or(u64::MAX);
        let fits = |bytes| free >= self.reserve_bytes.saturating_add(bytes);
        // Space is not low just because a large compaction does not fit.
        let wanted = bytes.max(self.wanted.load(Relaxed)).min(CHECK_INTERVAL_BYTES);
        let low = !fits(wanted);
        self.wanted.store(if low { wanted } else { 0 }, Relaxed);
        if low != self.low.swap(low, Relaxed) {
            if low {
                tracing::error!(
                    free,
                    reserve = self.reserve_bytes,
                    "disk is nearly full: rejecting produce requests until space is available"
                );
            } else {
                tracing::info!(free, "disk space is available again: accepting produce requests");
            }
        }
        self.credit.store(CHECK_INTERVAL_BYTES.min(free.saturating_sub(self.reserve_bytes)), Relaxed);
        !low && fits(bytes)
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
