//! Kafka's settings of groups, and of the topics that coordinators keep their state in.

use super::{error::ConfigError, settings::Settings};
use crate::{
    api::InternalTopic,
    group::{
        Assignor, ConsumerGroupConfig, ConsumerTimes, GroupConfig, MigrationPolicy, ShareGroupConfig, ShareNumbers,
        StreamsGroupConfig, StreamsSettings,
    },
};

const MINUTE_MS: i64 = 60_000;

/// Reads the settings of the group coordinator.
pub(super) fn config(settings: &Settings<'_>) -> Result<GroupConfig, ConfigError> {
    let config = GroupConfig {
        session_timeout_min_ms: settings.value("group.min.session.timeout.ms")?,
        session_timeout_max_ms: settings.value("group.max.session.timeout.ms")?,
        initial_rebalance_delay_ms: settings.value("group.initial.rebalance.delay.ms")?,
        group_size_max: settings.value("group.max.size")?,
        offset_metadata_bytes_max: settings.value("offset.metadata.max.bytes")?,
        offsets_retention_ms: MINUTE_MS * settings.value::<i64>("offsets.retention.minutes")?,
        retention_check_interval_ms: settings.value("offsets.retention.check.interval.ms")?,
        commit_timeout_ms: settings.value("offsets.commit.timeout.ms")?,
        load_buffer_bytes: settings.value("offsets.load.buffer.size")?,
        batch_bytes_max: settings.value("message.max.bytes")?,
        consumer: consumer(settings)?,
        share: share(settings)?,
        streams: streams(settings)?,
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
    let (times_min, times_max) = (times(settings, "consumer.min")?, times(settings, "consumer.max")?);
    Ok(ConsumerGroupConfig {
        is_enabled: allows_protocol(settings, "consumer"),
        times: within(times(settings, "consumer")?, &times_min, &times_max)?,
        times_min,
        times_max,
        group_size_max: settings.value("group.consumer.max.size")?,
        assignors: assignors(settings)?,
        migration_policy: migration_policy(settings)?,
    })
}

fn allows_protocol(settings: &Settings<'_>, protocol: &str) -> bool {
    list(settings.text("group.coordinator.rebalance.protocols")).iter().any(|name| name.eq_ignore_ascii_case(protocol))
}

/// Reads the settings of streams groups. The bounds apply only to a group's own values.
fn streams(settings: &Settings<'_>) -> Result<StreamsGroupConfig, ConfigError> {
    Ok(StreamsGroupConfig {
        is_enabled: allows_protocol(settings, "streams"),
        usual: StreamsSettings {
            times: times(settings, "streams")?,
            initial_delay_ms: settings.value("group.streams.initial.rebalance.delay.ms")?,
            standbys: settings.value("group.streams.num.standby.replicas")?,
            tags: settings.text("group.streams.rack.aware.assignment.tags").to_owned(),
        },
        times_min: times(settings, "streams.min")?,
        times_max: times(settings, "streams.max")?,
        standbys_max: settings.value("group.streams.max.standby.replicas")?,
        group_size_max: settings.value("group.streams.max.size")?,
    })
}

/// Reads the settings of share groups.
fn share(settings: &Settings<'_>) -> Result<ShareGroupConfig, ConfigError> {
    let numbers = |before: &str| {
        let mut values = [0; 5];
        for (value, name) in values.iter_mut().zip(ShareNumbers::NAMES) {
            *value = settings.value(&format!("group.share.{before}{name}"))?;
        }
        Ok::<_, ConfigError>(ShareNumbers::of_values(values))
    };
    // The controller applies the prefix when a group's settings change.
    settings.text("errors.deadletterqueue.topic.name.prefix");
    Ok(ShareGroupConfig {
        usual: numbers("")?,
        min: numbers("min.")?,
        max: numbers("max.")?,
        group_size_max: settings.value("group.share.max.size")?,
        sessions_max: settings.value("group.share.max.share.sessions")?,
        creates_dead_letter_topics: settings.value("errors.deadletterqueue.auto.create.topics.enable")?,
    })
}

fn list(text: &str) -> Vec<&str> {
    text.split(',').map(str::trim).filter(|name| !name.is_empty()).collect()
}

/// Reads the keys `group.{before}.NAME`.
fn times(settings: &Settings<'_>, before: &str) -> Result<ConsumerTimes, ConfigError> {
    let time = |name: &str| settings.value(&format!("group.{before}.{name}"));
    Ok(ConsumerTimes {
        session_timeout_ms: time("session.timeout.ms")?,
        heartbeat_interval_ms: time("heartbeat.interval.ms")?,
        assignment_interval_ms: time("assignment.interval.ms")?,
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
fn assignors(settings: &Settings<'_>) -> Result<Vec<Assignor>, ConfigError> {
    const KEY: &str = "group.consumer.assignors";
    let text = settings.text(KEY);
    let refused = || ConfigError::not_allowed(KEY, text, "a list of uniform and range, separated by commas");
    let known = |name: &&str| match *name {
        "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => Ok(Assignor::Uniform),
        "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => Ok(Assignor::Range),
        name => Assignor::of_name(name).ok_or_else(refused),
    };
    match list(text).iter().map(known).collect::<Result<Vec<_>, _>>()? {
        none if none.is_empty() => Err(refused()),
        assignors => Ok(assignors),
    }
}

fn migration_policy(settings: &Settings<'_>) -> Result<MigrationPolicy, ConfigError> {
    const KEY: &str = "group.consumer.migration.policy";
    let name = settings.text(KEY);
    match name.to_ascii_lowercase().as_str() {
        "bidirectional" => Ok(MigrationPolicy::Bidirectional),
        "upgrade" => Ok(MigrationPolicy::Upgrade),
        "downgrade" => Ok(MigrationPolicy::Downgrade),
        "disabled" => Ok(MigrationPolicy::Disabled),
        _ => Err(ConfigError::not_allowed(KEY, name, "one of bidirectional, upgrade, downgrade, disabled")),
    }
}

/// Reads the settings with which a coordinator's internal topic is created.
pub(super) fn internal_topic(settings: &Settings<'_>, prefix: &str) -> Result<InternalTopic, ConfigError> {
    let key = |name: &str| format!("{prefix}.{name}");
    Ok(InternalTopic {
        partitions: settings.value(&key("num.partitions"))?,
        replication_factor: settings.if_set(&key("replication.factor"))?,
        segment_bytes: settings.value(&key("segment.bytes"))?,
        insync_min: settings.if_set(&key("min.isr"))?,
    })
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
