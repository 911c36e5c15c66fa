//! The settings of a flow. `mm2::file` reads them from a properties file, and `mode` derives them from flags.

use std::time::Duration;

use tidemark_client::{ClientConfig, FetchLimits, admin::OffsetSpec};

use super::{filter::CopyFilter, pacing::FAR_REQUESTS, pattern::Patterns, state};
use crate::{Bandwidth, Metrics, Selection};

/// A cluster with the client settings of each role. The roles may log in as different users.
#[derive(Debug, Clone)]
pub(crate) struct Endpoint {
    pub alias: String,
    pub admin: ClientConfig,
    pub consumer: ClientConfig,
    pub producer: ClientConfig,
}

impl Endpoint {
    pub fn new(alias: &str, config: &ClientConfig) -> Self {
        Self::with_roles(alias, [config; 3].map(ClientConfig::clone))
    }

    /// Takes the settings for administration, for consuming and for producing.
    pub fn with_roles(alias: &str, roles: [ClientConfig; 3]) -> Self {
        let [mut admin, consumer, mut producer] = roles.map(ClientConfig::for_slow_link);
        // Topics are listed before they are used, so one that is unknown has been deleted.
        admin.unknown_topic_wait = Duration::ZERO;
        producer.in_flight_max = producer.in_flight_max.max(FAR_REQUESTS);
        Self { alias: alias.to_owned(), admin, consumer, producer }
    }
}

/// The replication factor of a new topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replicas {
    /// The user's setting, where -1 is the broker's default.
    Exactly(i16),
    /// MirrorMaker 2's default. A cluster with fewer brokers uses its own default instead.
    Preferably(i16),
}

/// What happens to a setting of the copy when the source topic has the default value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Defaults {
    /// The setting is removed from the copy.
    Target,
    /// The source's default is set on the copy.
    Source,
    /// The copy keeps its value.
    Unchanged,
}

#[derive(Debug, Clone)]
pub(crate) struct FetchConfig {
    pub limits: FetchLimits,
    pub partition_bytes_max: i32,
    /// Where a partition without a position begins.
    pub start: OffsetSpec,
}

/// A compacted topic with one partition in which the flow keeps its own records.
#[derive(Debug, Clone)]
pub(crate) struct InternalTopic {
    pub name: String,
    pub replicas: Replicas,
}

#[derive(Debug, Clone)]
pub(crate) struct OffsetSyncConfig {
    pub topic: InternalTopic,
    pub is_on_target: bool,
    pub lag_max: i64,
}

/// Which consumer groups are translated, and where the results go. An interval of `None` disables that output.
#[derive(Debug, Clone)]
pub(crate) struct GroupConfig {
    pub include: Patterns,
    pub exclude: Patterns,
    pub checkpoints: InternalTopic,
    pub checkpoint_interval: Option<Duration>,
    pub sync_interval: Option<Duration>,
}

/// Where a MirrorMaker 2 with the same file keeps its offsets, and the group that its workers join.
#[derive(Debug, Clone)]
pub(crate) struct Predecessor {
    pub offsets_topic: String,
    pub group: String,
}

/// One enabled flow, such as `A->B`.
#[derive(Debug, Clone)]
pub struct FlowConfig {
    pub(crate) source: Endpoint,
    pub(crate) target: Endpoint,
    pub(crate) selection: Selection,
    pub(crate) filter: Option<CopyFilter>,
    /// The name and the state topic of a route.
    pub(crate) route: Option<(String, String)>,
    pub(crate) fetch: FetchConfig,
    pub(crate) is_exactly_once: bool,
    pub(crate) transaction_timeout: Duration,
    /// The shortest time between two commits.
    pub(crate) commit_interval: Duration,
    /// How long the active process may be silent before a standby process takes over.
    pub(crate) takeover: Duration,
    pub(crate) replicas: Replicas,
    pub(crate) state_replicas: Replicas,
    /// The topic settings that are not copied. `None` stands for those that exact mode leaves to the target.
    pub(crate) excluded_settings: Option<Patterns>,
    pub(crate) defaults: Defaults,
    /// Whether a distant cluster is polled less often than the intervals say. Those of a properties file are kept.
    pub(crate) is_paced: bool,
    /// The intervals of the periodic jobs. `None` disables a job.
    pub(crate) topics_interval: Option<Duration>,
    pub(crate) settings_interval: Option<Duration>,
    pub(crate) acls_interval: Option<Duration>,
    pub(crate) offset_syncs: Option<OffsetSyncConfig>,
    pub(crate) groups: Option<GroupConfig>,
    pub(crate) predecessor: Option<Predecessor>,
    pub(crate) bandwidth: Bandwidth,
    pub(crate) metrics: Metrics,
}

impl FlowConfig {
    /// Creates a flow that copies records and topic settings, and nothing else.
    pub(crate) fn new(source: Endpoint, target: Endpoint, selection: Selection) -> Self {
        let limits = FetchLimits { bytes_max: 4 << 20, ..FetchLimits::default() };
        Self {
            source,
            target,
            selection,
            filter: None,
            route: None,
            fetch: FetchConfig { limits, partition_bytes_max: 4 << 20, start: OffsetSpec::Earliest },
            is_exactly_once: true,
            transaction_timeout: Duration::from_secs(60),
            commit_interval: Duration::from_millis(100),
            takeover: Duration::from_secs(30),
            replicas: Replicas::Exactly(-1),
            state_replicas: Replicas::Preferably(3),
            excluded_settings: None,
            defaults: Defaults::Unchanged,
            is_paced: true,
            topics_interval: Some(Duration::from_secs(5)),
            settings_interval: Some(Duration::from_secs(60)),
            acls_interval: None,
            offset_syncs: None,
            groups: None,
            predecessor: None,
            bandwidth: Bandwidth::default(),
            metrics: Metrics::default(),
        }
    }

    /// Returns the name of the flow, such as `A->B`.
    pub fn name(&self) -> String {
        self.route
            .as_ref()
            .map_or_else(|| format!("{}->{}", self.source.alias, self.target.alias), |(name, _)| name.clone())
    }

    pub(crate) fn state_topic(&self) -> String {
        self.route.as_ref().map_or_else(|| state::topic_name(&self.source.alias), |(_, topic)| topic.clone())
    }
}
