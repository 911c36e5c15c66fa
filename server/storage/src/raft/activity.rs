//! Counts what happens to the replicas of a broker, so that a caller can tell whether it must look at them again.

use std::sync::atomic::{AtomicU64, Ordering};

use super::storage::directory::Storage;

/// The totals since the broker's start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Activity {
    /// The events after which a replica may be in another condition.
    pub changes: u64,
    pub appended_bytes: u64,
}

#[derive(Debug, Default)]
pub(in crate::raft) struct ActivityCounters {
    changes: AtomicU64,
    appended_bytes: AtomicU64,
}

impl ActivityCounters {
    /// Call this after the change, or under the lock that hides it.
    pub fn note_change(&self) {
        self.changes.fetch_add(1, Ordering::AcqRel);
    }

    pub fn note_appended(&self, bytes: u64) {
        self.appended_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Storage {
    pub(crate) fn activity(&self) -> Activity {
        let ActivityCounters { changes, appended_bytes } = &self.shared.activity;
        Activity { changes: changes.load(Ordering::Acquire), appended_bytes: appended_bytes.load(Ordering::Relaxed) }
    }

    /// Counts a change that no replica notices itself.
    pub(crate) fn note_change(&self) {
        self.shared.activity.note_change();
    }
}
