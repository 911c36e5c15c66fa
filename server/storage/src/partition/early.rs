//! Frees space before retention would. The program decides what goes, because it knows who still needs which records.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use super::{Partition, Partitions, settings::PartitionSettings};
use crate::{
    log::{CompactionConfig, CompactionError, Log, Thinned, Thinning},
    metadata::TopicSettings,
    os::cached::when_cached,
    raft::CompactionOrder,
};

/// What may happen to a topic's records when the disk is nearly full.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WhenDiskFull {
    /// They stay, because of the topic's kind or because somebody has chosen their life.
    Keep,
    /// They stay only because of `tidemark.disk.full=refuse`.
    Refuse,
    /// They may go if they are MQTT's, or if the core has them.
    Auto,
    /// The oldest may go in any case.
    DropOldest,
}

impl WhenDiskFull {
    /// `is_life_chosen` says that the topic or the cluster has a retention that somebody has set.
    pub(super) fn of(settings: &TopicSettings, is_life_chosen: bool) -> Self {
        match settings.when_disk_full.as_str() {
            // A new log start would delete the records in the store, which take no space here.
            _ if !settings.deletes || settings.volatile || settings.is_tiered => Self::Keep,
            "drop-oldest" => Self::DropOldest,
            _ if is_life_chosen || settings.compacts => Self::Keep,
            "refuse" => Self::Refuse,
            _ if settings.holds_until_mirrored && settings.hold_drops_oldest => Self::DropOldest,
            _ => Self::Auto,
        }
    }
}

impl PartitionSettings {
    pub(super) fn may_give_way(&self) -> bool {
        !self.is_state && matches!(self.when_disk_full, WhenDiskFull::Auto | WhenDiskFull::DropOldest)
    }
}

#[doc(hidden)]
impl Partition {
    pub fn when_disk_full(&self) -> WhenDiskFull {
        let settings = self.settings.load();
        let is_kept = settings.is_state || settings.is_retention_paused;
        if is_kept { WhenDiskFull::Keep } else { settings.when_disk_full }
    }

    pub fn has_hold(&self) -> bool {
        self.settings.load().hold.is_some()
    }

    /// Returns the size of the segments, unless they are in memory.
    pub fn disk_bytes(&self) -> u64 {
        if self.settings.load().volatile { 0 } else { self.size_bytes() }
    }

    /// States whether old records of this partition make room for its new ones. It may then write longer than others.
    pub fn set_gives_way(&self, gives_way: bool) {
        self.replica.gives_way.store(gives_way, Relaxed);
        self.replica.may_give_way.store(gives_way, Relaxed);
    }

    pub fn gives_way(&self) -> bool {
        self.replica.gives_way.load(Relaxed)
    }

    /// Returns the end of the segments that thinning or compaction has rewritten.
    pub fn thinned_end(&self) -> Option<i64> {
        self.replica.with_log(Log::thinned_end).ok()?
    }

    /// Returns the first offset that must stay even on a full disk.
    async fn first_offset_kept_from_full_disk(&self) -> i64 {
        match self.when_disk_full() {
            WhenDiskFull::Keep | WhenDiskFull::Refuse => 0,
            WhenDiskFull::Auto => when_cached(|| self.first_kept_offset()).await,
            WhenDiskFull::DropOldest => i64::MAX,
        }
    }

    /// Deletes the oldest segments below `end` until they have `bytes`, if this broker leads. Returns the deleted offsets.
    pub async fn delete_early(&self, bytes: u64, end: i64) -> Option<std::ops::Range<i64>> {
        let end = end.min(self.last_stable_offset()).min(self.first_offset_kept_from_full_disk().await);
        let start = self.replica.with_log(|log| log.start_that_frees(bytes, end)).ok()??;
        let first = self.role().leads().then(|| self.log_start_offset())?;
        self.delete_before(start).await.then_some(first..start)
    }
}

#[doc(hidden)]
impl Partitions {
    /// Returns all partitions on this broker.
    pub fn local(&self) -> Vec<Arc<Partition>> {
        self.all()
    }

    /// Frees what nobody misses, and then what was set aside, for as long as space is short.
    pub async fn free_spare_space(self: &Arc<Self>) {
        self.apply_retention().await;
        self.storage.shorten_journal().await;
        if self.free_space().is_short() {
            self.compact_due().await;
            self.storage.await_removals().await;
        }
        if !self.set_aside.is_empty() {
            // Its own job reports a failure.
            let _ = self.trim_set_aside().await;
        }
    }

    /// Resolves when the files that were deleted have given their space back.
    pub async fn await_removals(&self) {
        self.storage.await_removals().await;
    }

    /// Thins this broker's replica of a partition below `end` by one pass. Returns what it has removed, also if it then failed.
    pub async fn thin(
        &self,
        partition: &Partition,
        thinning: Thinning,
        end: i64,
    ) -> (Thinned, Result<(), CompactionError>) {
        let _turn = self.compaction_failures.lock().await;
        let end = end.min(partition.first_offset_kept_from_full_disk().await);
        let order = CompactionOrder {
            config: CompactionConfig::WITHOUT_DELAYS,
            needed_from: partition.needed_from(),
            now_ms: self.clock.wall_ms(),
            map_bytes: 0,
            bytes_per_second: f64::MAX,
        };
        // Without a thread, or while the broker stops, nothing happens.
        let Ok(done) = self.storage.begin_thinning(&partition.replica, order, (thinning, end)) else {
            return (Thinned::default(), Ok(()));
        };
        match done.await {
            Ok((thinned, Err(CompactionError::Abandoned))) => (thinned, Ok(())),
            done => done.unwrap_or((Thinned::default(), Ok(()))),
        }
    }

    /// Counts records that were deleted early.
    pub fn note_deleted_early(&self, records: u64) {
        self.deleted_early.fetch_add(records, Relaxed);
    }

    /// Returns the number of records that were deleted early since the start.
    pub fn deleted_early(&self) -> u64 {
        self.deleted_early.load(Relaxed)
    }
}
