//! Builds the configuration of each module from the properties. `settings` parses individual values.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use super::{
    LinkSettings, authorization,
    cluster::ClusterConfig,
    connections,
    disk::SEGMENTS_PER_SNAPSHOT,
    error::ConfigError,
    groups, memory,
    mirror::MirrorSettings,
    placeholders::{fill_placeholders, with_placeholder},
    security::SecurityConfig,
    settings::Settings,
    transactions,
    unapplied::{Unapplied, guards_clients},
};
use crate::{
    api::ApiConfig, controller::ControllerConfig, group::GroupConfig, net::NetConfig, partition::PartitionsConfig,
    quota::QuotaUsage, raft::StorageConfig, txn::TxnConfig,
};

/// The complete configuration of a broker.
#[derive(Debug, Clone)]
pub struct Config {
    /// The listeners for Kafka clients, and the TLS and SASL settings of all ports.
    pub security: SecurityConfig,
    /// The address of the HTTP bridge, or `None` if it is turned off.
    pub http_listener: Option<SocketAddr>,
    /// The cluster settings, or `None` for a single broker.
    pub cluster: Option<ClusterConfig>,
    /// `cluster.id`.
    pub cluster_id: Option<String>,
    /// `tidemark.metrics.names.max`.
    pub metrics_names_max: usize,
    /// Is called when a member of a cluster has recovered its data, before it waits for the others.
    pub when_recovered: fn(),
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The settings of the data directory.
    pub storage: StorageConfig,
    /// `tidemark.journal.bypass.bytes`.
    pub journal_bypass_bytes: usize,
    /// The settings of partitions.
    pub partitions: PartitionsConfig,
    /// The settings of the controller.
    pub controller: ControllerConfig,
    /// The settings of consumer groups.
    pub group: GroupConfig,
    /// The settings of transactions.
    pub transactions: TxnConfig,
    /// The limits for client connections.
    pub net: NetConfig,
    /// The settings of the request handlers.
    pub api: ApiConfig,
    /// Another cluster that gets copies of this one's topics.
    pub mirror: Option<MirrorSettings>,
    /// The link to a core, and the port for edges.
    pub link: LinkSettings,
    /// The store for tiered topics and recovery points.
    pub remote: Option<crate::tiering::TieringConfig>,
    /// How the broker reaches the buckets of Iceberg tables.
    #[doc(hidden)]
    pub store_access: tidemark_store::StoreConfig,
    /// The keys that neither Kafka nor Tidemark defines.
    pub unknown: Vec<String>,
    /// The settings that have no effect, for a reason that is harmless or unsafe.
    pub unapplied: Unapplied,
}

impl Config {
    /// Builds the configuration from properties, into which the caller has merged the command-line flags.
    ///
    /// # Errors
    /// The first invalid value.
    pub fn resolve(written: &BTreeMap<String, String>) -> Result<Self, ConfigError> {
        let (properties, unfilled) = fill_placeholders(written);
        // A placeholder is a better explanation than what its text causes.
        let explained = |error: ConfigError| match unfilled.iter().find(|own| own.key() == error.key()) {
            Some(own) => own.clone(),
            None => with_placeholder(error, written, &properties),
        };
        let mut settings = Settings::check(&properties).map_err(explained)?;
        settings.unfilled = unfilled.iter().map(|error| error.key().to_owned()).collect();
        let mut config = Self::read(&settings).map_err(explained)?;
        let names_max = usize::try_from(settings.value::<i32>("tidemark.metrics.names.max")?);
        config.metrics_names_max = names_max.unwrap_or(if guards_clients(&config) { 0 } else { METRICS_NAMES });
        (config.unknown, config.unapplied) = Unapplied::find(&settings, &config, &unfilled);
        config.api.problems = config.unapplied.problems(&config);
        Ok(config)
    }

    fn read(settings: &Settings<'_>) -> Result<Self, ConfigError> {
        let node_id = match (settings.if_set::<i32>("node.id")?, settings.if_set("broker.id")?) {
            (None, Some(older)) => older,
            _ => settings.value("node.id")?,
        };
        let net = connections::config(settings)?;
        let mut storage = StorageConfig::new(settings.data_dir()?, node_id);
        storage.reserve_bytes = settings.value("tidemark.disk.reserve.bytes")?;
        storage.checkpoint_bytes = settings.value("tidemark.checkpoint.bytes")?;
        storage.scrub_interval = Duration::from_millis(settings.value("tidemark.scrub.interval.ms")?);
        // The value takes effect through the metadata.
        settings.value::<i64>("tidemark.undo.ms")?;
        let plaintext: bool = settings.value("tidemark.allow.plaintext")?;
        let (security, http_listener) = SecurityConfig::resolve(settings, node_id, plaintext)?;
        let cluster = ClusterConfig::resolve(settings, node_id, plaintext, security.peers.clone())?;
        let mut in_force = in_force(node_id, &net, cluster.as_ref(), &security);
        let http_connections_max = connections::http_connections_max(settings)?;
        in_force.insert("tidemark.http.connections.max".to_owned(), http_connections_max.to_string());
        in_force.insert(memory::LIMIT.to_owned(), settings.memory()?.0.to_string());
        for (key, _) in memory::POOLS {
            in_force.insert(key.to_owned(), settings.bytes(key)?.to_string());
        }
        let broker_defaults = settings.broker_defaults(node_id, in_force);
        storage.standalone = cluster.as_ref().is_none_or(|cluster| cluster.voters.is_empty());
        if settings.value::<i32>(SYNC_INTERVAL)? > 0 && !storage.standalone {
            let why = "only a single broker can sync at an interval, because a cluster that loses acknowledged records on most \
                       of its brokers elects no leader. Remove the setting, or set write.caching on single topics";
            return Err(ConfigError::value(SYNC_INTERVAL, why.to_owned()));
        }
        let metadata_snapshot_bytes: u64 = settings.value("metadata.log.max.record.bytes.between.snapshots")?;
        Ok(Self {
            journal_bypass_bytes: settings.value("tidemark.journal.bypass.bytes")?,
            cluster_id: cluster_id(settings)?,
            metrics_names_max: 0,
            when_recovered: || (),
            http_listener,
            cluster,
            rack: settings.first(&["broker.rack"]).map(str::to_owned),
            storage,
            partitions: PartitionsConfig {
                open_clock: |_| Ok(None),
                node_id,
                retention_check_interval_ms: settings.value("log.retention.check.interval.ms")?,
                metadata_segment_bytes: metadata_snapshot_bytes / SEGMENTS_PER_SNAPSHOT,
                replica_lag_ms_max: settings.value("replica.lag.time.max.ms")?,
                cleaner: settings.cleaner()?,
                producer_id_expiration_ms: settings.value("producer.id.expiration.ms")?,
                broker_defaults: broker_defaults.clone(),
            },
            controller: ControllerConfig {
                check_setting: |_, _| Ok(()),
                open_clock: |_| Ok(None),
                ordered_topic: None,
                node_id,
                default_partitions: settings.value("num.partitions")?,
                default_replication_factor: settings.value("default.replication.factor")?,
                partitions_max: settings.value("tidemark.partitions.max")?,
                replicas_per_broker_max: settings.value("tidemark.replicas.per.broker.max")?,
                broker_defaults,
                session_timeout_ms: settings.value("broker.session.timeout.ms")?,
                balance_interval_ms: settings.balance_interval_ms()?,
                snapshot_bytes: metadata_snapshot_bytes,
            },
            group: groups::config(settings)?,
            transactions: transactions::config(settings)?,
            net,
            api: api_config(settings)?,
            mirror: MirrorSettings::resolve(settings)?,
            link: LinkSettings::resolve(settings, plaintext)?,
            remote: super::remote::config(settings)?,
            store_access: super::remote::store(settings),
            unknown: Vec::new(),
            unapplied: Unapplied::default(),
            security,
        })
    }
}

pub(super) fn cluster_id(settings: &Settings<'_>) -> Result<Option<String>, ConfigError> {
    let is_valid =
        |id: &str| id.len() <= 64 && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_=".contains(&byte));
    match settings.text("cluster.id").trim() {
        "" => Ok(None),
        id if is_valid(id) => Ok(Some(id.to_owned())),
        id => Err(ConfigError::not_allowed("cluster.id", id, "up to 64 letters, digits, hyphens and underscores")),
    }
}

/// Returns the defaults that depend on the machine or on other settings.
fn in_force(
    node_id: i32,
    net: &NetConfig,
    cluster: Option<&ClusterConfig>,
    security: &SecurityConfig,
) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    let mut holds = |key: &str, value: Option<String>| values.extend(value.map(|value| (key.to_owned(), value)));
    holds("node.id", Some(node_id.to_string()));
    holds("broker.id", Some(node_id.to_string()));
    holds("socket.request.max.bytes", Some(net.request_bytes_max.to_string()));
    let listener = cluster.map(|cluster| cluster.raft_listener.to_string());
    let advertised = cluster.and_then(|cluster| cluster.raft_advertised.as_ref());
    holds("tidemark.raft.advertised", advertised.map(|(host, port)| format!("{host}:{port}")).or(listener.clone()));
    holds("tidemark.raft.listener", listener);
    holds("tidemark.raft.tls", Some(security.peer_tls_mode().to_owned()));
    values
}

fn api_config(settings: &Settings<'_>) -> Result<ApiConfig, ConfigError> {
    Ok(ApiConfig {
        auto_create_topics: settings.value("auto.create.topics.enable")?,
        delete_topics: settings.value("delete.topic.enable")?,
        accepts_edges: !settings.text("tidemark.edge.listener").is_empty(),
        verify_transactions: settings.value("transaction.partition.verification.enable")?,
        described_partitions_max: settings.value("max.request.partition.size.limit")?,
        rack_aware: settings.rack_aware()?,
        offsets_topic: groups::internal_topic(settings, "offsets.topic")?,
        transactions_topic: groups::internal_topic(settings, "transaction.state.log")?,
        loggers: Arc::default(),
        authorizer: authorization::authorizer(settings)?.map(Arc::new),
        quota_usage: Arc::new(QuotaUsage::new(authorization::quotas(settings)?)),
        problems: Vec::new(),
    })
}

const METRICS_NAMES: usize = 200;
const SYNC_INTERVAL: &str = "tidemark.sync.interval.ms";

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(properties: &[(&str, &str)]) -> Result<Config, ConfigError> {
        Config::resolve(&properties.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn the_declared_defaults_are_those_of_the_modules() {
        let config = resolve(&[]).unwrap();
        let debug = |value: &dyn std::fmt::Debug| format!("{value:?}");
        assert_eq!(debug(&config.group), debug(&GroupConfig::default()));
        assert_eq!(debug(&config.transactions), debug(&TxnConfig::default()));
        assert_eq!(debug(&config.api), debug(&ApiConfig::default()));
        assert_eq!(debug(&config.partitions.cleaner), debug(&crate::partition::CleanerConfig::default()));
        assert_eq!(debug(&config.storage), debug(&StorageConfig::new("tidemark-data".into(), 1)));
        let NetConfig { request_bytes_max, memory_bytes_max, .. } = config.net;
        assert_eq!(
            debug(&config.net),
            debug(&NetConfig { request_bytes_max, memory_bytes_max, ..NetConfig::default() })
        );
    }

    #[test]
    fn the_defaults_are_safe() {
        let config = resolve(&[]).unwrap();
        assert_eq!(config.security.listeners[0].address.to_string(), "127.0.0.1:9092");
        assert_eq!(config.http_listener.unwrap().to_string(), "127.0.0.1:8080");
        assert_eq!((config.storage.dir.to_str().unwrap(), config.controller.node_id), ("tidemark-data", 1));
    }

    #[test]
    fn kafkas_keys_are_followed_and_bad_values_named() {
        let config = resolve(&[
            ("broker.id", "7"),
            ("listeners", "PLAINTEXT://localhost:0"),
            ("advertised.listeners", "PLAINTEXT://edge.example:19092"),
            ("log.dirs", "/a"),
            ("log.retention.hours", "2"),
            ("tidemark.http.listener", "none"),
            ("made.up", "1"),
        ])
        .unwrap();
        assert_eq!((config.partitions.node_id, config.security.listeners[0].address.port()), (7, 0));
        assert_eq!(config.security.listeners[0].advertised, ("edge.example".to_owned(), 19092));
        assert_eq!(config.partitions.broker_defaults.fixed["log.retention.ms"], "7200000");
        assert_eq!((config.http_listener, config.unknown), (None, vec!["made.up".to_owned()]));
        assert!(matches!(resolve(&[("num.partitions", "x")]), Err(error) if error.key() == "num.partitions"));
        let selector = |class| resolve(&[("replica.selector.class", class)]).map(|config| config.api.rack_aware);
        assert_eq!(selector("org.apache.kafka.common.replica.RackAwareReplicaSelector"), Ok(true));
        assert_eq!(selector("org.apache.kafka.common.replica.LeaderSelector"), Ok(false));
        assert!(selector("com.example.Own").is_err(), "there are no plugins");
        assert!(resolve(&[("listeners", "SSL://localhost:1")]).is_err());
        assert!(resolve(&[("listeners", "localhost:99999")]).is_err());
    }

    #[test]
    fn settings_that_cannot_be_honoured_are_rejected() {
        let shipped = resolve(&[("listeners", "CONTROLLER://localhost:9093, PLAINTEXT://localhost:9094")]).unwrap();
        assert_eq!(shipped.security.listeners[0].address.port(), 9094);
        for (key, value) in [
            ("listeners", "localhost:1,localhost:2"),
            ("listeners", "PLAINTEXT://localhost:1,SSL://localhost:2"),
            ("listeners", "CONTROLLER://localhost:1"),
            ("advertised.listeners", "a:1,b:2"),
            ("log.dirs", "/a,/b"),
        ] {
            assert!(resolve(&[(key, value)]).is_err(), "{key}={value}");
        }
    }

    #[test]
    fn a_mirror_needs_a_target() {
        let mirror = resolve(&[("tidemark.mirror.to", "a:1, b:2"), ("tidemark.mirror.prefix", "p.")]).unwrap().mirror;
        let MirrorSettings { to, topics, prefix, .. } = mirror.unwrap();
        assert_eq!((to, topics, prefix), (vec!["a:1".into(), "b:2".into()], vec![".*".into()], "p.".to_owned()));
        assert_eq!(resolve(&[]).unwrap().mirror, None);
        assert!(resolve(&[("tidemark.mirror.mode", "relay")]).is_err());
        // The target may be the core of an edge, which only the data directory shows.
        assert!(resolve(&[("tidemark.mirror.topics", "a")]).unwrap().mirror.unwrap().to.is_empty());
    }

    #[test]
    fn a_public_port_must_be_enabled_explicitly() {
        assert!(matches!(resolve(&[("listeners", "0.0.0.0:9092")]), Err(ConfigError::Plaintext { .. })));
        assert!(resolve(&[("listeners", "0.0.0.0:9092"), ("tidemark.allow.plaintext", "true")]).is_ok());
    }
}
