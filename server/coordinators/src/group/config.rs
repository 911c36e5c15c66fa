//! The settings of the group coordinator.

use super::consumer::Assignor;
use crate::coordinator::Limits;

/// Broker-wide settings of the group coordinator, by Kafka's keys.
#[derive(Debug, Clone)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`.
    pub session_timeout_min_ms: i32,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_max_ms: i32,
    /// `group.initial.rebalance.delay.ms`: how long an empty group waits for more members.
    pub initial_rebalance_delay_ms: i32,
    /// `group.max.size`: the most members that a classic group may have.
    pub group_size_max: i32,
    /// `offset.metadata.max.bytes`.
    pub offset_metadata_bytes_max: usize,
    /// `offsets.retention.minutes` in milliseconds: how long the offsets of an empty group are kept.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`.
    pub retention_check_interval_ms: u64,
    /// `offsets.commit.timeout.ms`: how long a request waits for its write.
    pub commit_timeout_ms: u64,
    /// `message.max.bytes`: the maximum size of a batch of group records.
    pub batch_bytes_max: usize,
    /// `offsets.load.buffer.size`: bytes read at once while loading.
    pub load_buffer_bytes: usize,
    /// Groups under the consumer protocol.
    pub consumer: ConsumerGroupConfig,
    /// Share groups.
    pub share: super::ShareGroupConfig,
    /// Streams groups.
    pub streams: super::StreamsGroupConfig,
}

/// Settings of groups under the consumer protocol: `group.consumer.…`.
#[derive(Debug, Clone)]
pub struct ConsumerGroupConfig {
    /// `group.coordinator.rebalance.protocols` has `consumer`.
    pub is_enabled: bool,
    /// The defaults for groups without overrides.
    pub times: ConsumerTimes,
    /// `min.…`: the lower bounds for a group's overrides.
    pub times_min: ConsumerTimes,
    /// `max.…`: the upper bounds for a group's overrides.
    pub times_max: ConsumerTimes,
    /// `max.size`: the most members that a consumer group may have.
    pub group_size_max: i32,
    /// `assignors`. The first is the default.
    pub assignors: Vec<Assignor>,
    /// `migration.policy`.
    pub migration_policy: MigrationPolicy,
}

/// The timeouts of the consumer protocol: `group.consumer.…` on the broker, or `consumer.…` for one group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConsumerTimes {
    /// `session.timeout.ms`: a member is removed after this long without a heartbeat.
    pub session_timeout_ms: i32,
    /// `heartbeat.interval.ms`, which is sent to the members.
    pub heartbeat_interval_ms: i32,
    /// `assignment.interval.ms`: the minimum time between two target assignments.
    pub assignment_interval_ms: i32,
}

/// Whether a group moves from one protocol to the other while it has members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// Both ways.
    Bidirectional,
    /// From the classic protocol to the consumer protocol.
    Upgrade,
    /// From the consumer protocol to the classic protocol.
    Downgrade,
    /// Never.
    Disabled,
}

impl MigrationPolicy {
    /// A classic group may become a consumer group.
    pub fn upgrades(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Upgrade)
    }

    /// A consumer group may become a classic group.
    pub fn downgrades(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Downgrade)
    }
}

impl Default for ConsumerTimes {
    fn default() -> Self {
        Self { session_timeout_ms: 45_000, heartbeat_interval_ms: 5000, assignment_interval_ms: 1000 }
    }
}

impl Default for ConsumerGroupConfig {
    fn default() -> Self {
        Self {
            is_enabled: true,
            times: ConsumerTimes::default(),
            times_min: ConsumerTimes { assignment_interval_ms: 0, ..ConsumerTimes::default() },
            times_max: ConsumerTimes {
                session_timeout_ms: 60_000,
                heartbeat_interval_ms: 15_000,
                assignment_interval_ms: 15_000,
            },
            group_size_max: i32::MAX,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            migration_policy: MigrationPolicy::Bidirectional,
        }
    }
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            session_timeout_min_ms: 6000,
            session_timeout_max_ms: 1_800_000,
            initial_rebalance_delay_ms: 3000,
            group_size_max: i32::MAX,
            offset_metadata_bytes_max: 4096,
            offsets_retention_ms: 10_080 * 60_000,
            retention_check_interval_ms: 600_000,
            commit_timeout_ms: 5000,
            batch_bytes_max: 1_048_588,
            load_buffer_bytes: 5 << 20,
            consumer: ConsumerGroupConfig::default(),
            share: Default::default(),
            streams: Default::default(),
        }
    }
}

impl GroupConfig {
    /// The limits for reading and writing `__consumer_offsets`.
    pub(super) fn limits(&self) -> Limits {
        let Self { commit_timeout_ms, batch_bytes_max, load_buffer_bytes, .. } = *self;
        Limits { commit_timeout_ms, batch_bytes_max, load_buffer_bytes }
    }
}
