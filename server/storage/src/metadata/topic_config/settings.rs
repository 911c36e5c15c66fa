//! Resolves a topic's settings. The topic's value takes precedence over the broker's, and that over Kafka's default.

use std::collections::BTreeMap;

use super::{GROUP_KEYS, key::TopicKey, topic_key};

/// The static settings of a broker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BrokerDefaults {
    /// The values from the file and the flags.
    pub fixed: BTreeMap<String, String>,
    /// The defaults that differ from Kafka's, and the defaults of Tidemark's own settings.
    pub in_force: BTreeMap<String, String>,
}

impl BrokerDefaults {
    /// Returns `tidemark.sync.interval.ms` if it is above 0.
    #[doc(hidden)]
    pub fn sync_interval_ms(&self) -> Option<i64> {
        self.fixed.get("tidemark.sync.interval.ms")?.trim().parse().ok().filter(|ms| *ms > 0)
    }
}

/// Where a value comes from; the numbers are DescribeConfigs' `config_source`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum ValueSource {
    /// The topic's own value.
    Topic = 1,
    /// A dynamic value for this broker.
    Broker = 2,
    /// A dynamic value for all brokers.
    BrokerDefault = 3,
    /// The broker's file or flags.
    Fixed = 4,
    /// The built-in default.
    Default = 5,
    /// A logger's level.
    Logger = 6,
    /// The metrics subscription's own value.
    ClientMetrics = 7,
    /// The consumer group's own value.
    Group = 8,
}

/// An effective value and its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Value {
    /// The text.
    pub text: String,
    /// The source of the value.
    pub source: ValueSource,
}

/// The effective value of a key for a topic with the given overrides.
pub fn effective(
    key: &TopicKey,
    own: &BTreeMap<String, String>,
    dynamic: Option<&BTreeMap<String, String>>,
    broker: &BrokerDefaults,
) -> Value {
    let found = |text: &String, source| Value { text: text.clone(), source };
    if let Some(text) = own.get(key.name) {
        return found(text, ValueSource::Topic);
    }
    if let Some(broker_key) = key.broker_key {
        if let Some(text) = dynamic.and_then(|dynamic| dynamic.get(broker_key)) {
            return found(text, ValueSource::BrokerDefault);
        }
        if let Some(text) = broker.fixed.get(broker_key) {
            return found(text, ValueSource::Fixed);
        }
    }
    Value { text: key.default.to_owned(), source: ValueSource::Default }
}

/// Checks that a topic's values are consistent with each other, like Kafka's `LogConfig.validateValues`.
///
/// # Errors
/// The message names the conflicting settings.
pub fn check_together(own: &BTreeMap<String, String>) -> Result<(), String> {
    let ms = |name: &str| {
        let text = own.get(name).map(String::as_str).or_else(|| topic_key(name).map(|key| key.default));
        text.and_then(|text| text.trim().parse::<i64>().ok()).unwrap_or_default()
    };
    let (min, max) = (ms("min.compaction.lag.ms"), ms("max.compaction.lag.ms"));
    if min > max {
        return Err(format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"
        ));
    }
    Ok(())
}

/// Checks that a group's values are consistent with each other and with the broker's, like Kafka's
/// `GroupConfig.validateValues`.
///
/// # Errors
/// The message names the conflicting settings.
pub fn check_group_together(own: &BTreeMap<String, String>, broker: &BrokerDefaults) -> Result<(), String> {
    let ms = |name: &str| {
        let key = GROUP_KEYS.iter().find(|key| key.name == name)?;
        effective(key, own, None, broker).text.trim().parse::<i64>().ok()
    };
    for kind in ["consumer", "share", "streams"] {
        let (timeout, interval) = (format!("{kind}.session.timeout.ms"), format!("{kind}.heartbeat.interval.ms"));
        if ms(&timeout) <= ms(&interval) {
            return Err(format!("{timeout} must be greater than {interval}"));
        }
    }
    Ok(())
}

/// The typed values of the topic settings that have an effect.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicSettings {
    /// `cleanup.policy` has `delete`.
    pub deletes: bool,
    /// `cleanup.policy` has `compact`.
    pub compacts: bool,
    /// `min.compaction.lag.ms`.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`.
    pub max_compaction_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`.
    pub min_cleanable_dirty_ratio: f64,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// `compression.type`; `producer` keeps the producer's codec.
    pub compression_type: String,
    /// `compression.gzip.level`.
    pub gzip_level: i32,
    /// `compression.zstd.level`.
    pub zstd_level: i32,
    /// `max.message.bytes`.
    pub max_message_bytes: usize,
    /// `message.timestamp.type` is `LogAppendTime`.
    pub log_append_time: bool,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// `min.insync.replicas`.
    pub min_insync_replicas: i32,
    /// `segment.bytes`.
    pub segment_bytes: u32,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u32,
    /// `retention.ms`.
    pub retention_ms: i64,
    /// `retention.bytes`.
    pub retention_bytes: i64,
    /// `flush.messages`.
    pub flush_messages: i64,
    /// `flush.ms`.
    pub flush_ms: i64,
    /// `write.caching`.
    pub write_caching: bool,
    /// `tidemark.storage` is `volatile`.
    pub volatile: bool,
    /// `tidemark.validate.compressed`.
    pub validates_compressed: bool,
    /// `max.decompressed.message.bytes`.
    pub decompressed_record_bytes_max: usize,
    /// `tidemark.hold.until.mirrored`.
    pub holds_until_mirrored: bool,
    /// `tidemark.hold.bytes`.
    pub hold_bytes: u64,
    /// `tidemark.hold.full` is `drop-oldest`.
    pub hold_drops_oldest: bool,
    /// `tidemark.disk.full`.
    #[doc(hidden)]
    pub when_disk_full: String,
    /// `remote.storage.enable`.
    pub is_tiered: bool,
    /// `remote.log.copy.disable`.
    pub is_upload_disabled: bool,
    /// `remote.log.delete.on.disable`.
    pub deletes_tiered_on_disable: bool,
    /// `local.retention.ms`.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`.
    pub local_retention_bytes: i64,
}

impl TopicSettings {
    /// Resolves the settings. The values were validated when they were set.
    pub fn resolve(
        own: &BTreeMap<String, String>,
        dynamic: Option<&BTreeMap<String, String>>,
        broker: &BrokerDefaults,
    ) -> Self {
        let text = |name: &str| {
            topic_key(name).map_or(String::new(), |key| effective(key, own, dynamic, broker).text.trim().to_owned())
        };
        let long = |name: &str| text(name).trim().parse::<i64>().unwrap_or_default();
        let flag = |name: &str| text(name).eq_ignore_ascii_case("true");
        let policy = text("cleanup.policy");
        let has = |word: &str| policy.split(',').any(|item| item.trim() == word);
        let narrow = |name: &str| i32::try_from(long(name)).unwrap_or(i32::MAX);
        Self {
            deletes: has("delete"),
            compacts: has("compact"),
            min_compaction_lag_ms: long("min.compaction.lag.ms"),
            max_compaction_lag_ms: long("max.compaction.lag.ms"),
            min_cleanable_dirty_ratio: text("min.cleanable.dirty.ratio").trim().parse().unwrap_or(0.5),
            delete_retention_ms: long("delete.retention.ms"),
            compression_type: text("compression.type"),
            gzip_level: narrow("compression.gzip.level"),
            zstd_level: narrow("compression.zstd.level"),
            max_message_bytes: usize::try_from(long("max.message.bytes")).unwrap_or(0),
            log_append_time: text("message.timestamp.type") == "LogAppendTime",
            timestamp_before_max_ms: long("message.timestamp.before.max.ms"),
            timestamp_after_max_ms: long("message.timestamp.after.max.ms"),
            min_insync_replicas: narrow("min.insync.replicas"),
            segment_bytes: u32::try_from(long("segment.bytes")).unwrap_or(1 << 30),
            segment_ms: long("segment.ms"),
            index_interval_bytes: u32::try_from(long("index.interval.bytes")).unwrap_or(4096),
            retention_ms: long("retention.ms"),
            retention_bytes: long("retention.bytes"),
            flush_messages: long("flush.messages"),
            flush_ms: long("flush.ms"),
            write_caching: flag("write.caching"),
            volatile: text("tidemark.storage") == "volatile",
            holds_until_mirrored: flag("tidemark.hold.until.mirrored"),
            hold_bytes: long("tidemark.hold.bytes").unsigned_abs(),
            when_disk_full: text("tidemark.disk.full"),
            hold_drops_oldest: text("tidemark.hold.full") == "drop-oldest",
            decompressed_record_bytes_max: long("max.decompressed.message.bytes") as usize,
            validates_compressed: flag("tidemark.validate.compressed"),
            is_tiered: flag("remote.storage.enable"),
            is_upload_disabled: flag("remote.log.copy.disable"),
            deletes_tiered_on_disable: flag("remote.log.delete.on.disable"),
            local_retention_ms: long("local.retention.ms"),
            local_retention_bytes: long("local.retention.bytes"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{
            key::{Constraint, check_value},
            keys::TOPIC_KEYS,
        },
        *,
    };

    #[test]
    fn the_table_is_sorted_and_its_defaults_are_allowed() {
        assert!(TOPIC_KEYS.windows(2).all(|pair| pair[0].name < pair[1].name));
        for key in TOPIC_KEYS {
            assert_eq!(check_value(key.name, key.kind, key.valid, key.default), Ok(()), "{}", key.name);
        }
        assert!(
            check_value("a", super::super::ConfigKind::Int, Constraint::Min(3), "2")
                .unwrap_err()
                .contains("at least 3")
        );
    }

    #[test]
    fn each_acting_key_changes_the_settings() {
        let broker = BrokerDefaults::default();
        let plain = TopicSettings::resolve(&BTreeMap::new(), None, &broker);
        // `partition::throttles` reads the lists of replicas from the metadata, and queues, the link and queries read their own keys.
        let is_read_elsewhere = |key: &TopicKey| {
            key.valid == Constraint::Replicas
                || key.name == tidemark_wire::queue::TAKES_DEAD_LETTERS
                || key.name.starts_with("tidemark.link.")
                || key.name.starts_with("tidemark.address.")
                || tidemark_wire::payload::KEYS.contains(&key.name)
        };
        for key in TOPIC_KEYS.iter().filter(|key| key.acts && !is_read_elsewhere(key)) {
            let other = match key.valid {
                Constraint::OneOf(names) | Constraint::ListOf(names) => {
                    names.iter().find(|name| **name != key.default).unwrap().to_string()
                }
                _ if key.default == "false" => "true".into(),
                Constraint::Share => "0.25".into(),
                _ => "5".into(),
            };
            let own = BTreeMap::from([(key.name.to_owned(), other.clone())]);
            assert_ne!(TopicSettings::resolve(&own, None, &broker), plain, "{} = {other} is ignored", key.name);
        }
    }

    #[test]
    fn lags_that_contradict_each_other_are_named() {
        let own = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect::<BTreeMap<_, _>>()
        };
        assert_eq!(check_together(&own(&[("min.compaction.lag.ms", "5"), ("max.compaction.lag.ms", "5")])), Ok(()));
        let conflict = own(&[("min.compaction.lag.ms", "6"), ("max.compaction.lag.ms", "5")]);
        assert!(check_together(&conflict).unwrap_err().contains("(6) > max.compaction.lag.ms (5)"));
    }

    #[test]
    fn a_session_is_longer_than_the_time_between_two_heartbeats() {
        let check = |own: &[(&str, &str)], fixed: &[(&str, &str)]| {
            let [own, fixed] = [own, fixed]
                .map(|pairs| pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect());
            check_group_together(&own, &BrokerDefaults { fixed, ..BrokerDefaults::default() })
        };
        assert_eq!(check(&[], &[]), Ok(()));
        let short = [("consumer.session.timeout.ms", "5000")];
        assert!(check(&short, &[]).unwrap_err().contains("must be greater than consumer.heartbeat.interval.ms"));
        assert_eq!(check(&short, &[("group.consumer.heartbeat.interval.ms", "200")]), Ok(()));
    }

    #[test]
    fn precedence_is_topic_then_dynamic_then_static_then_default() {
        let key = topic_key("retention.ms").unwrap();
        let map = |name: &str, value: &str| BTreeMap::from([(name.to_owned(), value.to_owned())]);
        let broker = BrokerDefaults { fixed: map("log.retention.ms", "3"), ..BrokerDefaults::default() };
        let (own, dynamic) = (map("retention.ms", "1"), map("log.retention.ms", "2"));
        let none = BTreeMap::new();
        assert_eq!(effective(key, &own, Some(&dynamic), &broker).text, "1");
        assert_eq!(effective(key, &none, Some(&dynamic), &broker).source, ValueSource::BrokerDefault);
        assert_eq!(effective(key, &none, None, &broker).text, "3");
        assert_eq!(effective(key, &none, None, &BrokerDefaults::default()).text, "604800000");
    }
}
