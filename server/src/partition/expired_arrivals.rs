//! Tells the operator about records that are older than their topic's retention when they arrive, as those of a device
//! with a wrong clock are. They are acknowledged, as in Kafka, and the next round of retention may delete them.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tidemark_record::BatchHeader;
use tidemark_system::Mutex;
use tokio::time::Instant;

use super::{partition::Partition, partitions::Partitions, settings::PartitionSettings};
use crate::os::clock::Reading;

/// The time between two warnings.
const WARN_INTERVAL: Duration = Duration::from_secs(60);
/// How long `cluster status` shows the last warning.
const SHOWN: Duration = Duration::from_secs(24 * 3600);

/// The records of all partitions that had expired when they arrived.
#[derive(Debug, Default)]
pub(super) struct ExpiredArrivals {
    records: AtomicU64,
    /// The last warning and its time.
    last: Mutex<Option<(String, Instant)>>,
}

impl Partition {
    /// Returns the age at which records are deleted, or `None` if none are deleted by their age.
    pub fn retention_ms(&self) -> Option<i64> {
        let log = self.settings.load().log;
        (log.deletes && log.retention_ms >= 0).then_some(log.retention_ms)
    }

    /// Counts and reports a batch whose newest record is older than the retention.
    pub(super) fn note_age(&self, header: &BatchHeader, settings: &PartitionSettings, now: Reading) {
        let (age_ms, retention_ms) = (now.wall_ms.saturating_sub(header.max_timestamp), settings.log.retention_ms);
        let has_expired =
            settings.log.deletes && retention_ms >= 0 && header.max_timestamp >= 0 && age_ms > retention_ms;
        // Under a wrong clock, `clock_history` protects what is appended.
        if !has_expired || header.is_control() || now.is_behind() {
            return;
        }
        self.expired.records.fetch_add(header.records_count.unsigned_abs().into(), Ordering::Relaxed);
        let name = self.replica.with_log(|log| log.dir().file_name().map(|name| name.to_string_lossy().into_owned()));
        let mut last = self.expired.last.lock();
        if last.as_ref().is_none_or(|(_, at)| at.elapsed() >= WARN_INTERVAL) {
            let message = format!(
                "records arrive in {} with timestamps that are {} hours old, so retention.ms={retention_ms} deletes them \
                 soon; set the sender's clock, raise retention.ms, or set message.timestamp.type=LogAppendTime",
                name.ok().flatten().unwrap_or_default(),
                age_ms / 3_600_000
            );
            tracing::warn!("{message}");
            *last = Some((message, Instant::now()));
        }
    }
}

impl Partitions {
    /// Returns the number of records since the start that had expired when they arrived.
    pub fn expired_arrivals(&self) -> u64 {
        self.expired_arrivals.records.load(Ordering::Relaxed)
    }

    /// Returns the last warning, unless it is a day old.
    pub(super) fn describe_expired_arrivals(&self) -> Option<String> {
        let last = self.expired_arrivals.last.lock();
        last.as_ref().filter(|(_, at)| at.elapsed() < SHOWN).map(|(message, _)| message.clone())
    }
}
