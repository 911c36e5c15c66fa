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
    reserve_bytes: u64,
    /// The bytes that may still be written before the next check.
    credit: AtomicU64,
    low: AtomicBool,
}

impl FreeSpace {
    pub fn new(disk: SharedDisk, dir: PathBuf, reserve_bytes: u64) -> Self {
        Self { disk, dir, reserve_bytes, credit: AtomicU64::new(0), low: AtomicBool::new(false) }
    }

    /// Whether `bytes` more may be written. While space is low, every call queries the file system.
    pub fn take(&self, bytes: u64) -> bool {
        let enough = |credit: u64| credit.checked_sub(bytes);
        if !self.low.load(Relaxed) && self.credit.fetch_update(Relaxed, Relaxed, enough).is_ok() {
            return true;
        }
        // If the free space is unknown, allow the write. It will fail by itself on a full disk.
        let free = self.disk.free_space(&self.dir).unwrap_or(u64::MAX);
        let low = free < self.reserve_bytes.saturating_add(bytes);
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
        !low
    }
}
