//! Periodically deletes old records by time and by size. `log` finds the expired segments, `expiry_clock` checks the
//! clock, and `hold` and `queue_hold` protect records. A round may free disk space, so it also retries partitions that could
//! not be created.

use std::{ops::Range, sync::Arc, time::Duration};

use super::{clock_history::SegmentTimes, partition::Partition, partitions::Partitions};
use crate::{log::LogConfig, os::cached::when_cached, raft::Role};

/// How often partitions are checked against `tidemark.hold.bytes` for `drop-oldest`.
const HOLD_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Partitions {
    /// Applies retention to every partition, every `log.retention.check.interval.ms`. Never returns.
    pub async fn run_retention(self: Arc<Self>) {
        let every = Duration::from_millis(self.config.retention_check_interval_ms.max(1));
        let retention = async {
            loop {
                self.remember_time(false);
                self.keep_samples();
                tokio::time::sleep(every).await;
                self.apply_retention().await;
            }
        };
        tokio::join!(retention, self.drop_hold_overflow());
    }

    /// Enforces `tidemark.hold.full=drop-oldest`. A disk could fill up between two rounds of retention.
    async fn drop_hold_overflow(&self) {
        self.hold_configured.notified().await;
        loop {
            tokio::time::sleep(HOLD_CHECK_INTERVAL).await;
            for partition in self.all() {
                let overflow = when_cached(|| partition.hold_overflow()).await;
                let Some(start) = overflow.filter(|_| partition.role().leads()) else { continue };
                let (topic_id, index) = partition.key();
                tracing::warn!(%topic_id, partition = index, start, "tidemark.hold.bytes is exceeded: deleting unmirrored records");
                self.set_expired_aside(&partition, start, self.expiry_ms(), |_, timestamp_ms| timestamp_ms).await;
                partition.delete_before(start).await;
            }
        }
    }

    /// Applies `retention.bytes` where a partition has a segment too many, unless the operator has chosen when retention runs.
    #[doc(hidden)]
    pub async fn apply_size_limits(&self) {
        if self.config.broker_defaults.fixed.contains_key("log.retention.check.interval.ms") {
            return;
        }
        for partition in self.all() {
            let LogConfig { retention_bytes, segment_bytes, .. } = partition.settings.load().log;
            let limit = u64::try_from(retention_bytes).map(|bytes| bytes + u64::from(segment_bytes));
            if limit.is_ok_and(|limit| partition.size_bytes() >= limit) {
                partition.retain(self, self.expiry_ms(), &partition.segment_times()).await;
            }
        }
    }

    /// Runs one round of retention.
    pub async fn apply_retention(&self) {
        let now_ms = self.expiry_ms();
        for partition in self.all() {
            partition.retain(self, now_ms, &partition.segment_times()).await;
            partition.trim_indexes().await;
            partition.index_times_ahead();
        }
        self.save_manifests().await;
        self.storage.note_change();
        self.retention_applied.notify_one();
        self.trim_dedup_tables();
        self.make_missing();
    }
}

impl Partition {
    /// Deletes the expired records. Without a trusted time, only the size limit applies.
    async fn retain(&self, partitions: &Partitions, now_ms: Option<i64>, times: &SegmentTimes) {
        // A promotion must find every producer of the source that a replay of the log could bring back.
        if let Some(now_ms) = now_ms.filter(|_| !self.settings.load().is_copy) {
            self.replica.expire_producers(now_ms);
        }
        // Followers take their log start offset from the leader.
        if !self.role().leads() || self.settings.load().is_retention_paused {
            return;
        }
        let now_ms = now_ms.filter(|now_ms| *now_ms >= self.settings.load().undo.kept_until_ms);
        let Some(spared) = self.first_offset_spared_for_tables(now_ms).await else { return };
        let aged_from = |offsets: Range<i64>, timestamp_ms| match now_ms {
            Some(now_ms) if offsets.end > spared => now_ms,
            _ => times.of(offsets, timestamp_ms, |ms| self.clock.precedes_build(ms)),
        };
        let expired =
            self.replica.read_log(|log| log.expired_log_start_by(now_ms.unwrap_or(i64::MIN), aged_from)).await;
        // Nothing is deleted if the replica has no log or a segment cannot be read.
        let Ok(Ok(expired)) = expired else { return };
        let Some(start) = expired.max(self.settings.load().drops_tiered.then(|| self.local_start_offset())) else {
            return;
        };
        let start = start.min(self.high_watermark()).min(when_cached(|| self.first_kept_offset()).await);
        if start > self.log_start_offset() {
            partitions.set_expired_aside(self, start, now_ms, aged_from).await;
            self.delete_before(start).await;
        }
    }

    /// A backlog can have expired when it arrives, and would be gone before a table's next commit.
    async fn first_offset_spared_for_tables(&self, now_ms: Option<i64>) -> Option<i64> {
        let Some((now_ms, grace_ms)) = now_ms.zip(self.settings.load().table_grace_ms) else { return Some(i64::MAX) };
        self.replica.read_log(|log| log.first_offset_written_since(now_ms - grace_ms)).await.ok()
    }

    /// Returns the first offset that is spared for tables, if retention would delete it within the grace. It must then
    /// stay on the disk, because a slice does not tell when its records have arrived.
    #[doc(hidden)]
    pub async fn first_offset_kept_for_tables(&self, now_ms: i64) -> Option<i64> {
        let grace_ms = self.settings.load().table_grace_ms?;
        let spared = self.first_offset_spared_for_tables(Some(now_ms)).await?;
        let expired = self.replica.read_log(|log| log.expired_log_start(now_ms + grace_ms)).await.ok()?.ok()??;
        (expired > spared).then_some(spared)
    }

    /// Returns false if the log start offset could not be moved.
    pub(super) async fn delete_before(&self, start: i64) -> bool {
        let Ok(moved) = self.move_log_start(start) else { return false };
        // Members of a Raft group delete their files after the commit. Waiting for a group without a majority would
        // block the other partitions.
        if matches!(self.role(), Role::Solo { .. }) {
            // This fails only if the journal has failed, which stops the broker.
            let _ = moved.low_watermark().await;
        }
        true
    }
}
