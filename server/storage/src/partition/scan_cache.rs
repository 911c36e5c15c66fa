//! Keeps the result of a look at all partitions until something happens that could change it.
//!
//! Probes ask every few seconds, and nearly always find nothing. Replicas count their changes of role, their failures, and
//! each poll at which a follower lags. A result also ends with its metadata image.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use tidemark_system::Mutex;
use tokio::time::Instant;

use super::Partitions;
use crate::{metadata::Image, raft::Activity};

/// Nothing counts the bytes that compaction frees, and a forecast depends on the time.
const AGE_MAX: Duration = Duration::from_secs(30);
/// A follower that was caught up this recently is not behind, because some records are always in transit.
const BEHIND_MS_MIN: u64 = 3000;

/// The last result of one kind of scan.
#[derive(Debug)]
#[doc(hidden)]
pub struct ScanCache<T>(Mutex<Option<Scan<T>>>);

#[derive(Debug)]
struct Scan<T> {
    result: T,
    at: Instant,
    image: Weak<Image>,
    changes: u64,
    /// The result ends when more than this has been appended since the broker's start.
    appended_max: u64,
}

impl<T> Default for ScanCache<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl Partitions {
    /// Returns the last result, or scans again. `scan` also returns how many bytes may be appended before its result is
    /// out of date. An error is not kept.
    ///
    /// # Errors
    /// That of `scan`.
    #[doc(hidden)]
    pub fn scan_if_changed<T: Clone, E>(
        &self,
        cache: &ScanCache<T>,
        image: &Arc<Image>,
        scan: impl FnOnce() -> Result<(T, u64), E>,
    ) -> Result<T, E> {
        // A change during the scan must count as a later one.
        let (Activity { changes, appended_bytes }, at) = (self.storage.activity(), Instant::now());
        let holds = |last: &&Scan<T>| {
            let is_same = last.changes == changes && last.image.as_ptr() == Arc::as_ptr(image);
            is_same && appended_bytes <= last.appended_max && at < last.at + AGE_MAX
        };
        if let Some(last) = cache.0.lock().as_ref().filter(holds) {
            return Ok(last.result.clone());
        }
        let (result, slack_bytes) = scan()?;
        let (image, appended_max) = (Arc::downgrade(image), appended_bytes.saturating_add(slack_bytes));
        *cache.0.lock() = Some(Scan { result: result.clone(), at, image, changes, appended_max });
        Ok(result)
    }

    /// Returns the number and the size of the replicas, unless one of them cannot be used or has a follower that is behind.
    #[doc(hidden)]
    pub fn healthy_replicas(&self) -> Option<(usize, u64)> {
        let all = self.all();
        let sizes = all.iter().map(|partition| {
            let is_current = |ms: Option<u64>| ms.is_some_and(|ms| ms < BEHIND_MS_MIN);
            let keep_up = partition.followers().iter().all(|one| one.in_sync && is_current(one.caught_up_ms));
            (keep_up && !partition.replica.is_down() && !partition.replica.is_damaged()).then(|| partition.size_bytes())
        });
        Some((all.len(), sizes.sum::<Option<u64>>()?))
    }
}
