//! A topic's settings in the form that its partitions use. `metadata::topic_config` has the names, defaults and
//! parsing.

use tidemark_record::Compression;
use tidemark_system::memory::{self, Pool};
use tidemark_wire::own_topics::OwnTopic;

use super::{TierSettings, early::WhenDiskFull, hold::Hold, queue_hold::TopicQueues};
use crate::{
    log::{CompactionConfig, LogConfig},
    metadata::{DamagedSlices, Topic, TopicSettings, TopicUndo, topic_config::BATCH_BYTES_MAX},
};

/// A volatile partition is split into this many segments, so that the oldest one can be deleted.
const VOLATILE_SEGMENTS: i64 = 4;
/// Held records are spread over at least this many segments, because only whole segments are deleted.
const HOLD_SEGMENTS: u64 = 4;
/// `retention.bytes` is spread over this many segments, unless they would then be smaller than the second number.
const RETAINED_SEGMENTS: u64 = 8;
const RETAINED_SEGMENT_BYTES_MIN: u64 = 1 << 20;

/// `compression.type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompressionSetting {
    /// Keep the producer's bytes.
    Producer,
    /// Recompress batches that use another codec, at the given level.
    Codec(Compression, Option<i32>),
}

impl CompressionSetting {
    /// Whether a batch in `codec` has to be rewritten.
    pub fn differs_from(self, codec: Option<Compression>) -> bool {
        matches!(self, Self::Codec(target, _) if codec != Some(target))
    }

    fn of(settings: &TopicSettings) -> Self {
        match settings.compression_type.as_str() {
            "uncompressed" => Self::Codec(Compression::None, None),
            "gzip" => Self::Codec(Compression::Gzip, (settings.gzip_level >= 0).then_some(settings.gzip_level)),
            "snappy" => Self::Codec(Compression::Snappy, None),
            "lz4" => Self::Codec(Compression::Lz4, None),
            "zstd" => Self::Codec(Compression::Zstd, Some(settings.zstd_level)),
            _ => Self::Producer,
        }
    }
}

/// The topic settings for append, fetch and retention.
#[derive(Debug, Clone, PartialEq)]
pub struct PartitionSettings {
    /// `max.message.bytes`: a whole batch, as stored.
    pub max_message_bytes: usize,
    /// `compression.type`.
    pub compression: CompressionSetting,
    /// `tidemark.validate.compressed`: compressed batches are decompressed and validated.
    pub validates_compressed: bool,
    /// `max.decompressed.message.bytes`.
    pub decompressed_record_bytes_max: usize,
    /// `message.timestamp.type=LogAppendTime`.
    pub log_append_time: bool,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// `cleanup.policy` has `compact`.
    pub compacted: bool,
    /// The compaction settings. A volatile partition has none, because it deletes its oldest records instead.
    pub compaction: Option<CompactionConfig>,
    /// `cleanup.policy` has `delete`.
    pub deletes: bool,
    /// `min.insync.replicas`; bounds `acks=all` only.
    pub min_insync_replicas: i32,
    /// `write.caching`: acks from the page cache, no journal.
    pub write_caching: bool,
    /// `tidemark.storage=volatile`: the log is in memory only. This applies when the partition is created.
    pub volatile: bool,
    /// `flush.messages`: unsynced records at most, under `write.caching`.
    pub flush_messages: i64,
    /// `flush.ms`: milliseconds unsynced at most, under `write.caching`.
    pub flush_ms: i64,
    /// `tidemark.hold.*`, if the topic holds records for a mirror.
    pub hold: Option<Hold>,
    /// The queues that are stored for the topic.
    #[doc(hidden)]
    pub queues: Option<TopicQueues>,
    /// `tidemark.address.closing`.
    #[doc(hidden)]
    pub is_closing: bool,
    /// The settings of tiering, if it is on.
    pub tier: Option<TierSettings>,
    /// Tiering is off with `remote.log.delete.on.disable`, so the records that are only in the store are deleted.
    pub drops_tiered: bool,
    /// The topic is a mirror's read-only copy.
    pub is_copy: bool,
    /// Whether the topic's name begins with two underscores.
    pub is_internal: bool,
    /// Whether the topic has state instead of users' records.
    #[doc(hidden)]
    pub is_state: bool,
    /// Whether `tidemark.link.priority` is high.
    #[doc(hidden)]
    pub has_priority: bool,
    #[doc(hidden)]
    pub when_disk_full: WhenDiskFull,
    /// Whether retention waits until the operator has confirmed a restore.
    pub is_retention_paused: bool,
    /// How long a segment stays after it was written, if an Iceberg table reads the topic and the timestamps are old.
    #[doc(hidden)]
    pub table_grace_ms: Option<i64>,
    /// The offset up to which the records come from a backup, by partition.
    pub restored_ends: Vec<i64>,
    /// The leader epochs of a restored topic are above this one. It is 0 for other topics.
    pub restored_epoch: i32,
    /// For a copy: the offset up to which readers may wait beyond the end, by partition.
    pub announced_ends: Vec<(i32, i64)>,
    /// The topic was such a copy, so its log has producer ids of another cluster.
    pub was_copy: bool,
    /// Whether and when the topic was restored in the running cluster.
    #[doc(hidden)]
    pub undo: TopicUndo,
    /// The slices that the store cannot serve.
    #[doc(hidden)]
    pub damaged_slices: DamagedSlices,
    #[doc(hidden)]
    pub payload: Option<std::sync::Arc<super::payload::TopicPayload>>,
    /// The settings of the log.
    pub log: LogConfig,
}

impl PartitionSettings {
    /// Returns the value of [`ProducerConditions::foreign_before_ms`](crate::log::ProducerConditions).
    pub(super) fn foreign_before_ms(&self, now_ms: i64) -> Option<i64> {
        // A restored topic is new to its producers, which may begin their sequences again.
        let restored_ms = self.undo.origin.as_ref().map(|origin| origin.finished_ms);
        self.was_copy.then(|| now_ms.saturating_sub(self.log.producer_id_expiration_ms)).max(restored_ms)
    }

    /// Makes the segments small enough for the disk and for `retention.bytes`, because only whole ones are deleted.
    pub(super) fn fit_segments(&mut self, of_disk: u32) {
        let limit = u64::try_from(self.log.retention_bytes).ok().filter(|_| self.log.deletes && self.tier.is_none());
        let of_limit = limit.map_or(u64::MAX, |bytes| (bytes / RETAINED_SEGMENTS).max(RETAINED_SEGMENT_BYTES_MIN));
        self.log.segment_bytes = self.log.segment_bytes.min(of_disk).min(of_limit.try_into().unwrap_or(u32::MAX));
    }

    /// Applies `tidemark.sync.interval.ms`. A copy stays synced, because its source may delete what it has acknowledged.
    pub(super) fn sync_at(&mut self, interval_ms: i64, topic: &Topic) {
        let applies = match OwnTopic::of(&topic.name) {
            Some(own) => own.may_sync_late,
            None => !self.is_state && (self.write_caching || !topic.configs.contains_key("write.caching")),
        };
        if applies && !self.volatile && !self.is_copy {
            (self.write_caching, self.flush_ms) = (true, self.flush_ms.min(interval_ms));
        }
    }

    /// Builds the settings from those of the topic and the broker's `producer.id.expiration.ms`.
    pub fn of(settings: &TopicSettings, producer_id_expiration_ms: i64) -> Self {
        let mut log = LogConfig {
            segment_bytes: settings.segment_bytes,
            segment_ms: settings.segment_ms,
            index_interval_bytes: settings.index_interval_bytes,
            retention_ms: settings.retention_ms,
            retention_bytes: settings.retention_bytes,
            producer_id_expiration_ms,
            deletes: settings.deletes,
        };
        let compaction = CompactionConfig {
            min_lag_ms: settings.min_compaction_lag_ms,
            grace_ms: 0,
            max_lag_ms: settings.max_compaction_lag_ms,
            min_dirty_ratio: settings.min_cleanable_dirty_ratio,
            delete_retention_ms: settings.delete_retention_ms,
        };
        if settings.compacts {
            // A segment must be sealed before it can be compacted (Kafka's `LogConfig.maxSegmentMs`).
            log.segment_ms = log.segment_ms.min(settings.max_compaction_lag_ms);
        }
        if settings.volatile {
            log.deletes = true;
            if log.retention_bytes < 0 {
                log.retention_bytes = memory::share(Pool::Records) as i64;
            }
            let share = u32::try_from(log.retention_bytes / VOLATILE_SEGMENTS).unwrap_or(u32::MAX);
            log.segment_bytes = log.segment_bytes.min(share.max(1));
        }
        let tier = TierSettings::of(settings);
        if tier.is_some() {
            // Each upload begins a new segment. This limit is for the backlog of an outage.
            log.segment_bytes = log.segment_bytes.min(2 * crate::remote::SLICE_BYTES);
        }
        let mut hold = Hold::of(settings);
        if let Some(hold) = &mut hold {
            if settings.volatile {
                hold.bytes_max = hold.bytes_max.min(log.retention_bytes.unsigned_abs());
            }
            let share = u32::try_from(hold.bytes_max / HOLD_SEGMENTS).unwrap_or(u32::MAX);
            log.segment_bytes = log.segment_bytes.min(share.max(1));
        }
        Self {
            // A setting that was stored before this limit existed may be larger.
            max_message_bytes: settings.max_message_bytes.min(BATCH_BYTES_MAX),
            compression: CompressionSetting::of(settings),
            decompressed_record_bytes_max: settings.decompressed_record_bytes_max,
            validates_compressed: settings.validates_compressed,
            log_append_time: settings.log_append_time,
            timestamp_before_max_ms: settings.timestamp_before_max_ms,
            timestamp_after_max_ms: settings.timestamp_after_max_ms,
            compacted: settings.compacts,
            compaction: (settings.compacts && !settings.volatile && tier.is_none()).then_some(compaction),
            tier,
            drops_tiered: tier.is_none() && settings.deletes_tiered_on_disable,
            deletes: settings.deletes,
            is_copy: false,
            payload: None,
            is_internal: false,
            is_state: false,
            has_priority: false,
            when_disk_full: WhenDiskFull::Keep,
            is_retention_paused: false,
            table_grace_ms: None,
            restored_ends: Vec::new(),
            restored_epoch: 0,
            announced_ends: Vec::new(),
            was_copy: false,
            undo: TopicUndo::default(),
            damaged_slices: DamagedSlices::default(),
            min_insync_replicas: settings.min_insync_replicas,
            write_caching: settings.write_caching && !settings.volatile,
            volatile: settings.volatile,
            flush_messages: settings.flush_messages,
            flush_ms: settings.flush_ms,
            hold,
            queues: None,
            is_closing: false,
            log,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::metadata::topic_config::BrokerDefaults;

    fn settings(own: &[(&str, &str)]) -> PartitionSettings {
        let own: BTreeMap<String, String> =
            own.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        PartitionSettings::of(&TopicSettings::resolve(&own, None, &BrokerDefaults::default()), 1000)
    }

    #[test]
    fn a_volatile_partition_is_bounded_whatever_its_topic_says() {
        let volatile = settings(&[("tidemark.storage", "volatile"), ("cleanup.policy", "compact")]);
        assert!(volatile.log.deletes && volatile.log.retention_bytes == 64 << 20);
        assert_eq!(volatile.log.segment_bytes, 16 << 20);
        let small =
            settings(&[("tidemark.storage", "volatile"), ("retention.bytes", "4000"), ("write.caching", "true")]);
        assert_eq!((small.log.segment_bytes, small.write_caching), (1000, false));
        assert_eq!(volatile.compaction, None);
    }

    #[test]
    fn a_compacted_topic_seals_its_segments_in_time() {
        let plain = settings(&[("max.compaction.lag.ms", "60000")]);
        assert_eq!((plain.compaction, plain.log.segment_ms), (None, 604_800_000));
        let compacted = settings(&[("cleanup.policy", "compact,delete"), ("max.compaction.lag.ms", "60000")]);
        assert_eq!(compacted.log.segment_ms, 60_000);
    }

    #[test]
    fn compaction_uses_the_topic_settings() {
        let compacted = settings(&[
            ("cleanup.policy", "compact"),
            ("min.compaction.lag.ms", "1000"),
            ("max.compaction.lag.ms", "60000"),
            ("min.cleanable.dirty.ratio", "0.25"),
            ("delete.retention.ms", "7000"),
        ]);
        let expected = CompactionConfig {
            min_lag_ms: 1000,
            grace_ms: 0,
            max_lag_ms: 60_000,
            min_dirty_ratio: 0.25,
            delete_retention_ms: 7000,
        };
        assert_eq!(compacted.compaction, Some(expected));
    }

    #[test]
    fn no_stored_setting_allows_a_batch_above_the_largest() {
        let of = |bytes: &str| settings(&[("max.message.bytes", bytes)]).max_message_bytes;
        assert_eq!([of("100000000"), of("2147483647"), of("5000")], [BATCH_BYTES_MAX, BATCH_BYTES_MAX, 5000]);
    }

    #[test]
    fn codecs_by_name() {
        let of = |name| settings(&[("compression.type", name)]).compression;
        assert_eq!(of("producer"), CompressionSetting::Producer);
        assert_eq!(of("zstd"), CompressionSetting::Codec(Compression::Zstd, Some(3)));
        assert_eq!(of("gzip"), CompressionSetting::Codec(Compression::Gzip, None));
        assert!(of("uncompressed").differs_from(Some(Compression::Lz4)));
        let level = |codec, key| settings(&[("compression.type", codec), (key, "7")]).compression;
        assert_eq!(level("zstd", "compression.zstd.level"), CompressionSetting::Codec(Compression::Zstd, Some(7)));
        assert_eq!(level("gzip", "compression.gzip.level"), CompressionSetting::Codec(Compression::Gzip, Some(7)));
    }
}
