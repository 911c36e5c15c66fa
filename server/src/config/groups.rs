//! Kafka's settings of groups, and of the topics that coordinators keep their state in.

use super::{error::ConfigError, settings::Settings};
use crate::{
    api::InternalTopic,
    group::{Assignor, ConsumerGroupConfig, ConsumerTimes, GroupConfig, MigrationPolicy},
};

const MINUTE_MS: i64 = 60_000;

/// Reads the settings of the group coordinator.
pub(super) fn config(settings: &Settings<'_>) -> Result<GroupConfig, ConfigError> {
    let default = GroupConfig::default();
    let minutes = default.offsets_retention_ms / MINUTE_MS;
    let config = GroupConfig {
        session_timeout_min_ms: settings.kafka_value(
            "group.min.session.timeout.ms",
            None,
            default.session_timeout_min_ms,
        )?,
        session_timeout_max_ms: settings.kafka_value(
            "group.max.session.timeout.ms",
            None,
            default.session_timeout_max_ms,
        )?,
        initial_rebalance_delay_ms: settings.kafka_value(
            "group.initial.rebalance.delay.ms",
            None,
            default.initial_rebalance_delay_ms,
        )?,
        group_size_max: at_least_one(settings, "group.max.size", default.group_size_max)?,
        offset_metadata_bytes_max: settings.kafka_value(
            "offset.metadata.max.bytes",
            None,
            default.offset_metadata_bytes_max,
        )?,
        offsets_retention_ms: MINUTE_MS
            * i64::from(at_least_one(settings, "offsets.retention.minutes", minutes as i32)?),
        retention_check_interval_ms: settings.kafka_value(
            "offsets.retention.check.interval.ms",
            None,
            default.retention_check_interval_ms,
        )?,
        commit_timeout_ms: settings.kafka_value("offsets.commit.timeout.ms", None, default.commit_timeout_ms)?,
        load_buffer_bytes: settings.kafka_value("offsets.load.buffer.size", None, default.load_buffer_bytes)?,
        batch_bytes_max: settings.kafka_value("message.max.bytes", None, default.batch_bytes_max)?,
        consumer: consumer(settings)?,
    };
    if config.session_timeout_min_ms > config.session_timeout_max_ms {
        let (min, max) = (config.session_timeout_min_ms, config.session_timeout_max_ms);
        let what = format!("group.min.session.timeout.ms={min} is above group.max.session.timeout.ms={max}");
        return Err(ConfigError::value("group.min.session.timeout.ms", what));
    }
    Ok(config)
}

/// Reads the settings of groups that use the consumer protocol.
fn consumer(settings: &Settings<'_>) -> Result<ConsumerGroupConfig, ConfigError> {
    const PROTOCOLS: &str = "group.coordinator.rebalance.protocols";
    let default = ConsumerGroupConfig::default();
    let protocols = settings.first(&[PROTOCOLS]).map(list);
    let (times_min, times_max) =
        (times(settings, "min.", default.times_min)?, times(settings, "max.", default.times_max)?);
    Ok(ConsumerGroupConfig {
        is_enabled: protocols
            .is_none_or(|protocols| protocols.iter().any(|name| name.eq_ignore_ascii_case("consumer"))),
        times: within(times(settings, "", default.times)?, &times_min, &times_max)?,
        times_min,
        times_max,
        group_size_max: at_least_one(settings, "group.consumer.max.size", default.group_size_max)?,
        assignors: assignors(settings)?.unwrap_or(default.assignors),
        migration_policy: migration_policy(settings)?.unwrap_or(default.migration_policy),
    })
}

fn list(text: &str) -> Vec<&str> {
    text.split(',').map(str::trim).filter(|name| !name.is_empty()).collect()
}

/// Reads the keys `group.consumer.{before}NAME`.
fn times(settings: &Settings<'_>, before: &str, default: ConsumerTimes) -> Result<ConsumerTimes, ConfigError> {
    let time = |name: &str, default| settings.kafka_value(&format!("group.consumer.{before}{name}"), None, default);
    Ok(ConsumerTimes {
        session_timeout_ms: time("session.timeout.ms", default.session_timeout_ms)?,
        heartbeat_interval_ms: time("heartbeat.interval.ms", default.heartbeat_interval_ms)?,
        assignment_interval_ms: time("assignment.interval.ms", default.assignment_interval_ms)?,
    })
}

fn within(times: ConsumerTimes, min: &ConsumerTimes, max: &ConsumerTimes) -> Result<ConsumerTimes, ConfigError> {
    let of = |times: &ConsumerTimes| {
        let ConsumerTimes { session_timeout_ms, heartbeat_interval_ms, assignment_interval_ms } = *times;
        [session_timeout_ms, heartbeat_interval_ms, assignment_interval_ms]
    };
    let names = ["session.timeout.ms", "heartbeat.interval.ms", "assignment.interval.ms"];
    for (name, ((value, min), max)) in names.iter().zip(of(&times).into_iter().zip(of(min)).zip(of(max))) {
        if !(min..=max).contains(&value) {
            let allowed = format!(
                "a whole number from {min} to {max}, as group.consumer.min.{name} and group.consumer.max.{name} say"
            );
            return Err(ConfigError::not_allowed(&format!("group.consumer.{name}"), &value.to_string(), &allowed));
        }
    }
    Ok(times)
}

/// Reads Kafka's two assignors, by name or by class.
fn assignors(settings: &Settings<'_>) -> Result<Option<Vec<Assignor>>, ConfigError> {
    const KEY: &str = "group.consumer.assignors";
    let Some(text) = settings.first(&[KEY]) else { return Ok(None) };
    let refused = || ConfigError::not_allowed(KEY, text, "a list of uniform and range, separated by commas");
    let known = |name: &&str| match *name {
        "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => Ok(Assignor::Uniform),
        "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => Ok(Assignor::Range),
        name => Assignor::of_name(name).ok_or_else(refused),
    };
    match list(text).iter().map(known).collect::<Result<Vec<_>, _>>()? {
        none if none.is_empty() => Err(refused()),
        assignors => Ok(Some(assignors)),
    }
}

fn migration_policy(settings: &Settings<'_>) -> Result<Option<MigrationPolicy>, ConfigError> {
    const KEY: &str = "group.consumer.migration.policy";
    let Some(name) = settings.first(&[KEY]) else { return Ok(None) };
    match name.trim().to_ascii_lowercase().as_str() {
        "bidirectional" => Ok(Some(MigrationPolicy::Bidirectional)),
        "upgrade" => Ok(Some(MigrationPolicy::Upgrade)),
        "downgrade" => Ok(Some(MigrationPolicy::Downgrade)),
        "disabled" => Ok(Some(MigrationPolicy::Disabled)),
        _ => Err(ConfigError::not_allowed(KEY, name, "one of bidirectional, upgrade, downgrade, disabled")),
    }
}

/// Reads the settings with which a coordinator's internal topic is created.
pub(super) fn internal_topic(settings: &Settings<'_>, prefix: &str) -> Result<InternalTopic, ConfigError> {
    let default = InternalTopic::default();
    let key = |name: &str| format!("{prefix}.{name}");
    let configured =
        |name: &str| settings.first(&[&key(name)]).map(|_| at_least_one(settings, &key(name), 1)).transpose();
    let factor = configured("replication.factor")?.map(i16::try_from).transpose();
    Ok(InternalTopic {
        partitions: at_least_one(settings, &key("num.partitions"), default.partitions)?,
        replication_factor: factor.map_err(|_| {
            ConfigError::value(&key("replication.factor"), format!("{prefix}.replication.factor is too high"))
        })?,
        segment_bytes: at_least_one(settings, &key("segment.bytes"), default.segment_bytes)?,
        insync_min: configured("min.isr")?,
    })
}

pub(super) fn at_least_one(settings: &Settings<'_>, key: &str, default: i32) -> Result<i32, ConfigError> {
    match settings.kafka_value(key, None, default)? {
        value if value < 1 => {
            Err(ConfigError::not_allowed(key, &value.to_string(), &format!("a whole number from 1 to {}", i32::MAX)))
        }
        value => Ok(value),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn resolved(properties: &[(&str, &str)]) -> Result<(GroupConfig, InternalTopic), ConfigError> {
        let properties: BTreeMap<_, _> =
            properties.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let settings = Settings::check(&properties)?;
        Ok((config(&settings)?, internal_topic(&settings, "offsets.topic")?))
    }

    #[test]
    fn kafkas_keys_are_followed() {
        let (group, topic) = resolved(&[
            ("group.min.session.timeout.ms", "100"),
            ("offsets.retention.minutes", "2"),
            ("offsets.topic.num.partitions", "50"),
            ("offsets.topic.replication.factor", "1"),
            ("group.coordinator.rebalance.protocols", "classic"),
            ("group.consumer.min.session.timeout.ms", "100"),
            ("group.consumer.session.timeout.ms", "200"),
            ("group.consumer.assignors", "range, org.apache.kafka.coordinator.group.assignor.UniformAssignor"),
            ("group.consumer.migration.policy", "Upgrade"),
        ])
        .unwrap();
        assert_eq!((group.session_timeout_min_ms, group.offsets_retention_ms), (100, 120_000));
        assert_eq!((topic.partitions, topic.replication_factor), (50, Some(1)));
        let consumer = group.consumer;
        assert_eq!((consumer.is_enabled, consumer.times.session_timeout_ms), (false, 200));
        assert_eq!(consumer.assignors, [Assignor::Range, Assignor::Uniform]);
        assert_eq!(consumer.migration_policy, MigrationPolicy::Upgrade);
        let (group, topic) = resolved(&[]).unwrap();
        assert_eq!((group.session_timeout_min_ms, group.offsets_retention_ms), (6000, 604_800_000));
        assert_eq!((topic.partitions, topic.replication_factor, topic.segment_bytes), (8, None, 104_857_600));
    }

    #[test]
    fn invalid_settings_are_rejected() {
        for (key, value) in [
            ("group.max.session.timeout.ms", "10"),
            ("group.max.size", "0"),
            ("offsets.retention.minutes", "-1"),
            ("offsets.topic.num.partitions", "0"),
            ("offsets.topic.replication.factor", "0"),
            ("offsets.topic.segment.bytes", "many"),
            ("group.consumer.session.timeout.ms", "100"),
            ("group.consumer.assignors", "fair"),
            ("group.consumer.assignors", ""),
            ("group.consumer.migration.policy", "maybe"),
        ] {
            assert!(resolved(&[(key, value)]).is_err(), "{key}={value}");
        }
    }
}
