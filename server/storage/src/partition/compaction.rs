//! Schedules compaction. The logs that are due are compacted one at a time, the dirtiest first. Every replica compacts
//! on its own, whether it leads or not. `raft` and `log` do the compaction itself.

use std::{collections::HashMap, sync::Arc, time::Duration};

use tokio::time::Instant;

use super::{partition::Partition, partitions::Partitions};
use crate::{
    log::CompactionError,
    metadata::Image,
    os::cached::when_cached,
    raft::{CompactionOrder, ReplicaError, ReplicaKey},
};

/// The delay before a failed compaction is retried. It is long, because the cause rarely goes away by itself.
const RETRY: Duration = Duration::from_secs(600);
/// The same if the disk was full, which a compaction may be the only way to change.
const RETRY_AFTER_SHORTAGE: Duration = Duration::from_secs(10);

/// `log.cleaner.*` of the broker.
#[derive(Debug, Clone, Copy)]
pub struct CleanerConfig {
    /// `log.cleaner.enable`.
    pub enabled: bool,
    /// Milliseconds between two checks (`log.cleaner.backoff.ms`).
    pub backoff_ms: u64,
    /// Memory for the keys of one log (`log.cleaner.dedupe.buffer.size`).
    pub map_bytes: usize,
    /// Bytes read and written in a second, at most (`log.cleaner.io.max.bytes.per.second`).
    pub bytes_per_second: f64,
}

impl Default for CleanerConfig {
    fn default() -> Self {
        Self { enabled: true, backoff_ms: 15_000, map_bytes: 128 << 20, bytes_per_second: f64::MAX }
    }
}

impl CleanerConfig {
    /// Applies the dynamic broker settings.
    pub(super) fn changed_by(self, image: &Image, broker_id: i32) -> Self {
        let set = |key| image.broker_config(broker_id, key).map(str::trim);
        let backoff_ms = set("log.cleaner.backoff.ms").and_then(|text| text.parse().ok());
        let map_bytes = set("log.cleaner.dedupe.buffer.size").and_then(|text| text.parse().ok());
        let bytes_per_second = set("log.cleaner.io.max.bytes.per.second").and_then(|text| text.parse().ok());
        Self {
            enabled: self.enabled,
            backoff_ms: backoff_ms.unwrap_or(self.backoff_ms),
            map_bytes: map_bytes.unwrap_or(self.map_bytes),
            bytes_per_second: bytes_per_second.unwrap_or(self.bytes_per_second),
        }
    }
}

/// The logs whose compaction failed, with the time of the next attempt.
pub(super) type FailureTimes = HashMap<ReplicaKey, Instant>;

impl Partitions {
    /// Compacts the logs that are due, every `log.cleaner.backoff.ms`. Never returns while the cleaner is enabled.
    pub async fn run_compaction(self: Arc<Self>) {
        if !self.config.cleaner.enabled {
            return;
        }
        let mut cleaner = self.cleaner.subscribe();
        loop {
            let every = Duration::from_millis(cleaner.borrow_and_update().backoff_ms.max(1));
            if tokio::time::timeout(every, cleaner.changed()).await.is_ok() {
                // The settings have changed, so the wait starts again with the new interval.
                continue;
            }
            self.compact_due().await;
        }
    }

    /// Compacts every partition that is due.
    pub(super) async fn compact_due(&self) {
        let (mut failed, now) = (self.compaction_failures.lock().await, Instant::now());
        failed.retain(|_, until| *until > now);
        let compacted = |partition: &Arc<Partition>| partition.settings.load().compaction.is_some();
        let partitions: Vec<Arc<Partition>> = self.all().into_iter().filter(compacted).collect();
        if partitions.is_empty() || !self.config.cleaner.enabled {
            return;
        }
        // Tombstones need a trusted clock: one that is years ahead would expire all of them.
        let Some(now_ms) = self.expiry_ms() else { return };
        let mut due = Vec::new();
        for partition in partitions.into_iter().filter(|partition| !failed.contains_key(&partition.key())) {
            let Some(order) = self.compaction_order(&partition, now_ms).await else { continue };
            let ratio = when_cached(|| partition.dirty_ratio_if_due(&order)).await;
            due.extend(ratio.ok().flatten().map(|ratio| (ratio, partition, order)));
        }
        due.sort_by(|(one, ..), (other, ..)| other.total_cmp(one));
        let expected = due.iter().skip(1).map(|(_, partition, order)| (Arc::downgrade(&partition.replica), *order));
        self.storage.expect_compactions(expected.collect());
        for (_, partition, _) in due {
            let key = partition.key();
            match self.compact(&partition, now_ms).await {
                Ok(()) | Err(CompactionError::Abandoned) => {}
                Err(error) => {
                    let is_shortage = matches!(&error, CompactionError::Log(error) if error.is_shortage());
                    let ((topic_id, partition), pause) = (key, if is_shortage { RETRY_AFTER_SHORTAGE } else { RETRY });
                    tracing::warn!(%topic_id, partition, %error, "compaction failed and will be retried in {pause:?}");
                    failed.insert(key, Instant::now() + pause);
                }
            }
        }
    }

    async fn compaction_order(&self, partition: &Partition, now_ms: i64) -> Option<CompactionOrder> {
        let config = partition.settings.load().compaction?;
        let first_kept = when_cached(|| partition.first_kept_index()).await?;
        let CleanerConfig { map_bytes, bytes_per_second, .. } = *self.cleaner.borrow();
        Some(CompactionOrder { config, needed_from: Some(first_kept), now_ms, map_bytes, bytes_per_second })
    }

    async fn compact(&self, partition: &Partition, now_ms: i64) -> Result<(), CompactionError> {
        let Some(order) = self.compaction_order(partition, now_ms).await else { return Ok(()) };
        partition.forget_latest_by_time().await;
        // If no thread is available or the broker is stopping, the log is compacted later.
        let Ok(done) = self.storage.begin_compaction(&partition.replica, order) else { return Ok(()) };
        done.await.map_or(Ok(()), |done| done.map(drop))
    }
}

impl Partition {
    /// Returns the log's dirty ratio if a compaction is due.
    fn dirty_ratio_if_due(&self, order: &CompactionOrder) -> Result<Option<f64>, ReplicaError> {
        let state = self.replica.compaction_state(&order.config, order.needed_from, order.now_ms)?;
        Ok(state.due.then(|| if state.overdue { 1.0 } else { state.dirty_ratio() }))
    }

    /// Returns the first Raft index that followers or a mirror still need, or `None` if nothing may be compacted.
    fn first_kept_index(&self) -> Option<u64> {
        Some(self.first_held_index()?.min(self.needed_from().unwrap_or(u64::MAX)))
    }

    /// On a leader, returns the first Raft index that an in-sync replica still lacks. Other replicas get a snapshot.
    pub(super) fn needed_from(&self) -> Option<u64> {
        let groups = self.groups.get()?;
        let (status, in_sync) = groups.status_and_in_sync(&self.replica, self.lag_ms_max).ok()?;
        let followers = status.followers.iter().filter(|follower| in_sync.contains(&follower.node));
        followers.map(|follower| follower.matched_index.map_or(0, |matched| matched + 1)).min()
    }
}
