//! Finds the settings of a topic's partitions on this broker, from the metadata, the broker's file, its disk and its memory.

use std::sync::atomic::Ordering::Relaxed;

use tidemark_system::memory::{self, Pool};
use tidemark_wire::{
    edge::PRIORITY,
    lifetime::{CLEANER, RETENTION_BYTES, RETENTION_MS, Rule},
    own_topics::{is_reserved, is_state},
    queue_admin::ADDRESS_CLOSING,
};

use super::{Partitions, early::WhenDiskFull, settings::PartitionSettings};
use crate::metadata::{Image, Topic, topic_config::ValueSource};

/// A volatile partition keeps this much, however many there are.
const VOLATILE_BYTES_MIN: usize = 16 << 10;

pub(super) fn is_volatile(topic: &Topic) -> bool {
    topic.configs.get("tidemark.storage").is_some_and(|storage| storage.trim() == "volatile")
}

impl Partitions {
    /// Divides the memory among the volatile partitions. Returns whether their limit has changed.
    pub(super) fn share_out_memory(&self, image: &Image) -> bool {
        let partitions = image.topics().filter(|topic| is_volatile(topic)).flat_map(|topic| &topic.partitions);
        let count = partitions.filter(|one| one.replica_on(self.config.node_id).is_some()).count();
        let bytes = (memory::share(Pool::Volatile) / count.next_power_of_two()).max(VOLATILE_BYTES_MIN) as u64;
        self.volatile_bytes_max.swap(bytes, Relaxed) != bytes
    }

    pub(super) fn settings_of(&self, topic: &Topic, image: &Image) -> PartitionSettings {
        let mut resolved = image.topic_settings(&topic.configs, self.config.node_id, &self.config.broker_defaults);
        if resolved.volatile && resolved.retention_bytes < 0 {
            resolved.retention_bytes =
                self.volatile_bytes_max.load(Relaxed).min(memory::share(Pool::Records) as u64) as i64;
        }
        let expiration_ms = image.broker_config(self.config.node_id, "producer.id.expiration.ms");
        let expiration_ms = expiration_ms.and_then(|text| text.trim().parse().ok());
        let mut settings =
            PartitionSettings::of(&resolved, expiration_ms.unwrap_or(self.config.producer_id_expiration_ms));
        if image.defaults().in_force.get(CLEANER.key).is_some_and(|value| value.eq_ignore_ascii_case("false")) {
            settings.compaction = None;
        }
        let tables = image.tables().values().filter(|table| table.reads(&topic.name));
        if let Some(grace_ms) = tables.map(|table| table.grace().as_millis() as i64).max() {
            settings.table_grace_ms = Some(grace_ms.min(resolved.retention_ms)).filter(|ms| *ms > 0);
            settings.compaction.iter_mut().for_each(|own| own.grace_ms = grace_ms);
        }
        settings.damaged_slices.clone_from(&topic.damaged_slices);
        settings.payload = super::payload::TopicPayload::of(topic, self.config.open_clock);
        settings.is_internal = is_reserved(&topic.name);
        settings.is_state = is_state(&topic.name);
        settings.has_priority = topic.configs.get(PRIORITY).is_some_and(|priority| priority.trim() != "normal");
        let (node_id, defaults) = (self.config.node_id, &self.config.broker_defaults);
        let is_chosen = |rule: &Rule| {
            rule.topic_key.is_some_and(|key| topic.configs.contains_key(key))
                || image.default_of(rule, node_id, defaults).source != ValueSource::Default
        };
        settings.when_disk_full = WhenDiskFull::of(&resolved, is_chosen(&RETENTION_MS) || is_chosen(&RETENTION_BYTES));
        let has_segment_size = topic.configs.contains_key("segment.bytes")
            || image.broker_config(node_id, "log.segment.bytes").is_some()
            || defaults.fixed.contains_key("log.segment.bytes");
        // The size that one of Tidemark's own topics has is only an upper limit.
        if settings.is_state || !has_segment_size {
            settings.fit_segments(self.segment_bytes_max.load(Relaxed));
        }
        settings.follow_restore(topic, image.restore());
        settings.is_copy = topic.is_read_only();
        if let Some(interval_ms) = defaults.sync_interval_ms() {
            settings.sync_at(interval_ms, topic);
        }
        let announced = topic.offset_maps.values().filter(|map| settings.is_copy && map.announced_end > 0);
        settings.announced_ends = announced.map(|map| (map.partition, map.announced_end)).collect();
        settings.was_copy = topic.mirror.is_some() && !settings.is_copy;
        settings.is_closing =
            topic.configs.get(ADDRESS_CLOSING).is_some_and(|on| on.trim().eq_ignore_ascii_case("true"));
        self.add_queues(&mut settings, topic, &resolved, image);
        if let Some(hold) = &mut settings.hold {
            hold.apply_metadata(topic);
            self.hold_configured.notify_one();
        }
        settings
    }
}
