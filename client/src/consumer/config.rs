//! Settings of a consumer, with Kafka's defaults.

use std::time::Duration;

use crate::FetchLimits;

/// Where reading starts if a partition has no committed offset, or if that offset is out of range. The consumer
/// reports the records that it misses in this way as [`Missed`](crate::Missed).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OffsetReset {
    /// At the start of the log.
    Earliest,
    /// At the end of the log.
    #[default]
    Latest,
    /// At the first record at or after this time, in milliseconds since 1970. An offset that is out of range moves to
    /// the nearest valid one.
    Timestamp(i64),
    /// The consumer returns an error, also at a mirror's gap and if its topic was created again.
    None,
}

/// Settings of a [`Consumer`](super::Consumer). Start from [`ConsumerConfig::new`] and change fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerConfig {
    /// `group.id`: consumers with the same one share the partitions.
    pub group: String,
    /// `group.instance.id`: a static member that rejoins within the session timeout keeps its partitions without a
    /// rebalance. It does not leave the group when it is closed. Default none.
    pub instance_id: Option<String>,
    /// `auto.offset.reset`. Default latest.
    pub offset_reset: OffsetReset,
    /// `auto.commit.interval.ms`: how often [`poll`](super::Consumer::poll) commits the records that it returned
    /// earlier. They are also committed before a rebalance and on close. With `None`, only
    /// [`commit`](super::Consumer::commit) or a transaction commits. Default 5 s.
    pub commit_interval: Option<Duration>,
    /// `session.timeout.ms`: how long the group keeps a member without heartbeats. Default 45 s.
    pub session_timeout: Duration,
    /// `heartbeat.interval.ms`: the time between heartbeats, through which a member learns of rebalances. Default 3 s.
    pub heartbeat_interval: Duration,
    /// `max.poll.interval.ms`: the longest time between polls, after which the member leaves the group. Default 5 min.
    pub poll_interval_max: Duration,
    /// The limits of each fetch. Per broker, one fetch is in flight and one response may be buffered.
    pub limits: FetchLimits,
}

impl ConsumerConfig {
    /// Kafka's defaults, for a member of this group.
    pub fn new(group: impl Into<String>) -> Self {
        Self {
            group: group.into(),
            instance_id: None,
            offset_reset: OffsetReset::default(),
            commit_interval: Some(Duration::from_secs(5)),
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(3),
            poll_interval_max: Duration::from_secs(300),
            limits: FetchLimits::default(),
        }
    }
}
