//! The settings and metadata that all consumer groups on this broker share.

use std::{collections::HashMap, ops::Deref, sync::Arc};

use arc_swap::ArcSwap;
use tokio::sync::Notify;

use super::{
    config::{ConsumerGroupConfig, ConsumerTimes, GroupConfig},
    consumer::Topics,
    share::{SettingsByGroup, ShareSettings},
    streams::StreamsSettings,
};
use crate::metadata::{ConfigOwner, Image};

/// The coordinator's settings and its view of the metadata.
#[derive(Debug)]
pub struct GroupContext {
    config: GroupConfig,
    /// The broker whose dynamic settings apply.
    broker_id: i32,
    topics: ArcSwap<Topics>,
    times: ArcSwap<Times>,
    share_settings: ArcSwap<SettingsByGroup>,
    /// Notified when a shard gets a share group.
    pub(super) has_share_groups: Notify,
}

impl GroupContext {
    /// Creates a context without any metadata.
    pub fn new(config: GroupConfig, broker_id: i32) -> Self {
        let times = Times { usual: config.consumer.times, own: HashMap::new() };
        let share_settings = ArcSwap::from_pointee(SettingsByGroup::of(&Image::default(), &config.share));
        Self {
            config,
            broker_id,
            share_settings,
            has_share_groups: Notify::new(),
            topics: ArcSwap::default(),
            times: ArcSwap::from_pointee(times),
        }
    }

    /// The topics as they are now.
    pub fn topics(&self) -> Arc<Topics> {
        self.topics.load_full()
    }

    /// The consumer-protocol timeouts for a group.
    pub fn consumer_times(&self, group_id: &str) -> ConsumerTimes {
        let times = self.times.load();
        times.own.get(group_id).copied().unwrap_or(times.usual)
    }

    pub(super) fn share_settings(&self, group_id: &str) -> Arc<ShareSettings> {
        self.share_settings.load().get(group_id)
    }

    pub(super) fn streams_settings(&self, group_id: &str) -> StreamsSettings {
        self.config.streams.of_group(group_id, self.topics.load().image(), self.broker_id)
    }

    /// Applies a metadata change. Calls must not overlap.
    pub fn follow(&self, old: &Image, image: &Image) {
        self.topics.store(Arc::new(self.topics.load().renewed(image)));
        let has_same = |id: &i32| old.broker_configs(*id) == image.broker_configs(*id);
        let has_same_own = std::ptr::eq(old.owner_configs(), image.owner_configs());
        if has_same_own && old.level() == image.level() && [-1, self.broker_id].iter().all(has_same) {
            return;
        }
        self.times.store(Arc::new(Times::of(image, self.broker_id, &self.config.consumer)));
        self.share_settings.store(Arc::new(SettingsByGroup::of(image, &self.config.share)));
    }
}

impl Deref for GroupContext {
    type Target = GroupConfig;

    fn deref(&self) -> &GroupConfig {
        &self.config
    }
}

/// Times of groups under the consumer protocol.
#[derive(Debug)]
struct Times {
    usual: ConsumerTimes,
    /// The per-group overrides. The groups need not exist.
    own: HashMap<String, ConsumerTimes>,
}

impl Times {
    fn of(image: &Image, broker_id: i32, config: &ConsumerGroupConfig) -> Self {
        let bounds = (config.times_min, config.times_max);
        let usual =
            config.times.overridden(|name| image.broker_config(broker_id, &format!("group.consumer.{name}")), bounds);
        let own = image.owner_configs().iter().filter_map(|(owner, configs)| {
            let ConfigOwner::Group(group_id) = owner else { return None };
            let own = |name: &str| configs.get(&format!("consumer.{name}")).map(String::as_str);
            Some((group_id.clone(), usual.overridden(own, bounds)))
        });
        Self { usual, own: own.collect() }
    }
}

impl ConsumerTimes {
    /// Replaces each time for whose name `configured` has a value.
    pub(super) fn overridden<'a>(self, configured: impl Fn(&str) -> Option<&'a str>, (min, max): (Self, Self)) -> Self {
        let time = |name, of: fn(Self) -> i32| within(configured(name), of(self), (of(min), of(max)));
        Self {
            session_timeout_ms: time("session.timeout.ms", |times| times.session_timeout_ms),
            heartbeat_interval_ms: time("heartbeat.interval.ms", |times| times.heartbeat_interval_ms),
            assignment_interval_ms: time("assignment.interval.ms", |times| times.assignment_interval_ms),
        }
    }
}

/// Parses a setting and clamps it to this broker's bounds, which may differ from those under which it was set.
pub(super) fn within(configured: Option<&str>, usual: i32, (min, max): (i32, i32)) -> i32 {
    configured.and_then(|text| text.trim().parse::<i32>().ok()).map_or(usual, |number| number.min(max).max(min))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::MetadataRecord;

    const INTERVAL: &str = "group.consumer.assignment.interval.ms";

    fn times(context: &GroupContext, group_id: &str) -> [i32; 3] {
        let ConsumerTimes { session_timeout_ms, heartbeat_interval_ms, assignment_interval_ms } =
            context.consumer_times(group_id);
        [session_timeout_ms, heartbeat_interval_ms, assignment_interval_ms]
    }

    #[test]
    fn a_group_has_its_own_times_within_the_brokers_bounds() {
        let context = GroupContext::new(GroupConfig::default(), 1);
        let mut image = Image::default();
        let mut set = |group_id: &str, key: &str, value: Option<&str>| {
            let (owner, value) = (ConfigOwner::Group(group_id.to_owned()), value.map(str::to_owned));
            image.apply(&MetadataRecord::OwnerConfig { owner, key: format!("consumer.{key}"), value });
            context.follow(&Image::default(), &image);
        };
        set("own", "session.timeout.ms", Some("50000"));
        set("own", "heartbeat.interval.ms", Some(" 6000"));
        set("own", "assignment.interval.ms", Some("0"));
        set("odd", "session.timeout.ms", Some("1"));
        set("odd", "heartbeat.interval.ms", Some("99999"));
        assert_eq!(times(&context, "own"), [50_000, 6000, 0]);
        assert_eq!(times(&context, "odd"), [45_000, 15_000, 1000]);
        assert_eq!(times(&context, "other"), [45_000, 5000, 1000]);
        set("own", "heartbeat.interval.ms", None);
        assert_eq!(times(&context, "own"), [50_000, 5000, 0]);
    }

    #[test]
    fn the_assignment_interval_of_all_groups_changes_while_the_broker_runs() {
        let context = GroupContext::new(GroupConfig::default(), 1);
        let mut image = Image::default();
        let mut set = |broker_id, value: Option<&str>| {
            let value = value.map(str::to_owned);
            image.apply(&MetadataRecord::BrokerConfig { broker_id, key: INTERVAL.to_owned(), value });
            context.follow(&Image::default(), &image);
            times(&context, "g")[2]
        };
        assert_eq!([set(-1, Some("200")), set(2, Some("300")), set(1, Some("400"))], [200, 200, 400]);
        assert_eq!([set(1, Some("20000")), set(1, None), set(-1, None)], [15_000, 200, 1000]);
    }
}
