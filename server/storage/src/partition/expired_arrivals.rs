//! Tells the operator about records that are older than their topic's retention when they arrive, as those of a device
//! with a wrong clock are. They are acknowledged, as in Kafka, and the next round of retention may delete them.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tidemark_record::BatchHeader;
use tidemark_system::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use super::{partition::Partition, partitions::Partitions, settings::PartitionSettings};
use crate::os::clock::Reading;

/// The time between two warnings about a topic.
const WARN_INTERVAL: Duration = Duration::from_secs(60);
/// How long `cluster status` shows the last warning.
const SHOWN: Duration = Duration::from_secs(24 * 3600);

/// The records of all partitions that had expired when they arrived.
#[derive(Debug, Default)]
pub(super) struct ExpiredArrivals {
    records: AtomicU64,
    /// The batch of each topic that was last warned of.
    last: Mutex<BTreeMap<Uuid, Arrival>>,
}

/// A batch that had expired when it arrived.
#[derive(Debug, Clone)]
struct Arrival {
    /// The partition's index and name.
    index: i32,
    name: String,
    age_ms: i64,
    /// Whether the topic already had `LogAppendTime`, which does not change the timestamps of a copy.
    had_append_time: bool,
    at: Instant,
}

impl Arrival {
    /// Returns the partition's retention, unless its settings now keep such a batch.
    fn exceeded_retention_ms(&self, partition: &Partition) -> Option<i64> {
        let is_stamped = partition.settings.load().log_append_time && !self.had_append_time;
        partition.retention_ms().filter(|retention_ms| self.age_ms > *retention_ms && !is_stamped)
    }

    fn warning(&self, partition: &Partition) -> Option<String> {
        let retention_ms = self.exceeded_retention_ms(partition)?;
        Some(format!(
            "records arrive in {} with timestamps that are {} hours old, so retention.ms={retention_ms} deletes them \
             soon; set the sender's clock, raise retention.ms, or set message.timestamp.type=LogAppendTime",
            self.name,
            self.age_ms / 3_600_000
        ))
    }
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
        if !has_expired || header.is_control() || settings.is_retention_paused || now.is_behind() {
            return;
        }
        self.expired.records.fetch_add(header.records_count.unsigned_abs().into(), Ordering::Relaxed);
        let name = self.replica.with_log(|log| log.dir().file_name().map(|name| name.to_string_lossy().into_owned()));
        let mut last = self.expired.last.lock();
        let is_due = |arrival: &Arrival| arrival.at.elapsed() >= WARN_INTERVAL;
        if last.get(&self.topic_id()).is_none_or(|known| is_due(known) || known.exceeded_retention_ms(self).is_none()) {
            let arrival = Arrival {
                index: self.partition_index(),
                name: name.ok().flatten().unwrap_or_default(),
                age_ms,
                had_append_time: settings.log_append_time,
                at: Instant::now(),
            };
            if let Some(warning) = arrival.warning(self) {
                tracing::warn!("{warning}");
            }
            last.retain(|_, known| known.at.elapsed() < SHOWN);
            last.insert(self.topic_id(), arrival);
        }
    }
}

impl Partitions {
    /// Returns the number of records since the start that had expired when they arrived.
    pub fn expired_arrivals(&self) -> u64 {
        self.expired_arrivals.records.load(Ordering::Relaxed)
    }

    /// Returns the last warning that still applies, unless it is a day old.
    pub(super) fn describe_expired_arrivals(&self) -> Option<String> {
        let last = self.expired_arrivals.last.lock().clone();
        let recent = last.iter().filter(|(_, arrival)| arrival.at.elapsed() < SHOWN);
        let warnings = recent.filter_map(|(topic_id, arrival)| {
            let partition = self.get(*topic_id, arrival.index)?;
            Some((arrival.at, arrival.warning(&partition)?))
        });
        let warnings = Vec::from_iter(warnings);
        let (_, warning) = warnings.iter().max()?;
        Some(match warnings.len() {
            1 => warning.clone(),
            topics => format!("{warning}; {topics} topics have this problem, and the broker's log names them"),
        })
    }
}
