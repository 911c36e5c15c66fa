//! The settings of streams groups: `group.streams.…` on the broker, and `streams.…` for one group.

use crate::{
    group::{ConsumerGroupConfig, ConsumerTimes, context::within},
    metadata::{ConfigOwner, Image},
};

/// The broker's settings.
#[derive(Debug, Clone)]
pub struct StreamsGroupConfig {
    /// `group.coordinator.rebalance.protocols` has `streams`.
    pub is_enabled: bool,
    /// The values for groups without their own.
    pub usual: StreamsSettings,
    /// `min.…`: the lower bounds for a group's own times.
    pub times_min: ConsumerTimes,
    /// `max.…`: the upper bounds for a group's own times.
    pub times_max: ConsumerTimes,
    /// `max.standby.replicas`.
    pub standbys_max: i32,
    /// `max.size`: the most members that a group may have.
    pub group_size_max: i32,
}

/// The settings of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsSettings {
    /// The timeouts.
    pub times: ConsumerTimes,
    /// `initial.rebalance.delay.ms`: how long the first member waits for others.
    pub initial_delay_ms: i32,
    /// `num.standby.replicas`.
    pub standbys: i32,
    /// `rack.aware.assignment.tags`, separated by commas.
    pub tags: String,
}

impl StreamsSettings {
    pub(super) fn tags(&self) -> impl Iterator<Item = &str> {
        self.tags.split(',').map(str::trim).filter(|tag| !tag.is_empty())
    }
}

impl StreamsGroupConfig {
    pub(in crate::group) fn of_group(&self, group_id: &str, image: &Image, broker_id: i32) -> StreamsSettings {
        let (usual, bounds) = (&self.usual, (self.times_min, self.times_max));
        let configs = image.owner_configs().get(&ConfigOwner::Group(group_id.to_owned()));
        let own = |name: &str| configs?.get(&format!("streams.{name}")).map(String::as_str);
        let of_broker = |name: &str| image.broker_config(broker_id, &format!("group.streams.{name}"));
        StreamsSettings {
            times: usual.times.overridden(|name| own(name).or_else(|| of_broker(name)), bounds),
            initial_delay_ms: within(own("initial.rebalance.delay.ms"), usual.initial_delay_ms, (0, i32::MAX)),
            standbys: within(own("num.standby.replicas"), usual.standbys, (0, self.standbys_max)),
            tags: own("rack.aware.assignment.tags").unwrap_or(&usual.tags).to_owned(),
        }
    }
}

impl Default for StreamsGroupConfig {
    fn default() -> Self {
        let ConsumerGroupConfig { times, times_min, times_max, group_size_max, .. } = ConsumerGroupConfig::default();
        let usual = StreamsSettings { times, initial_delay_ms: 3000, standbys: 0, tags: String::new() };
        Self { is_enabled: true, usual, times_min, times_max, standbys_max: 2, group_size_max }
    }
}
