//! Builds the configuration of each module from the properties. `settings` parses individual values.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use super::{
    authorization,
    cluster::ClusterConfig,
    connections,
    error::ConfigError,
    groups,
    mirror::MirrorSettings,
    security::SecurityConfig,
    settings::{DATA_DIR, Settings},
    transactions,
};
use crate::{
    api::ApiConfig,
    controller::{ControllerConfig, SESSION_TIMEOUT_MS, SNAPSHOT_BYTES},
    group::GroupConfig,
    net::NetConfig,
    partition::PartitionsConfig,
    quota::QuotaUsage,
    raft::StorageConfig,
    txn::TxnConfig,
};

/// Stands for a default that `in_force` derives from the machine or from other settings.
const COMPUTED: &str = "";

/// Tidemark's own settings with their defaults. A default that depends on other values is `COMPUTED`.
pub const OWN_KEYS: &[(&str, &str)] = &[
    ("tidemark.http.listener", "127.0.0.1:8080"),
    // client/cli/server/bridge.rs reads the other HTTP settings.
    ("tidemark.http.connections.max", "1024"),
    ("tidemark.http.body.bytes.max", "1048576"),
    ("tidemark.http.body.timeout.ms", "30000"),
    ("tidemark.http.idle.timeout.ms", "75000"),
    ("tidemark.http.allowed.origins", ""),
    ("tidemark.http.trusted.proxies", ""),
    ("tidemark.http.login.required", "auto"),
    ("tidemark.http.rest.dialect", "strimzi"),
    ("tidemark.http.consumers.max", "1000"),
    ("tidemark.http.consumer.timeout.ms", "300000"),
    ("tidemark.partitions.max", "10000"),
    ("tidemark.replicas.per.broker.max", "4000"),
    ("tidemark.disk.reserve.bytes", "67108864"),
    ("tidemark.checkpoint.bytes", "67108864"),
    ("tidemark.scrub.interval.ms", "302400000"),
    ("tidemark.request.memory.bytes", COMPUTED),
    ("tidemark.connections.per.ip.per.second", "100"),
    ("tidemark.allow.plaintext", "false"),
    ("tidemark.login.timeout.ms", "10000"),
    ("tidemark.raft.tls", COMPUTED),
    ("tidemark.raft.listener", COMPUTED),
    ("tidemark.raft.advertised", COMPUTED),
    ("tidemark.mirror.to", ""),
    ("tidemark.mirror.topics", ".*"),
    ("tidemark.mirror.prefix", ""),
    ("tidemark.mirror.to.config", ""),
    ("tidemark.mirror.bandwidth", ""),
];

/// The complete configuration of a broker.
#[derive(Debug, Clone)]
pub struct Config {
    /// The listeners for Kafka clients, and the TLS and SASL settings of all ports.
    pub security: SecurityConfig,
    /// The address of the HTTP bridge, or `None` if it is turned off.
    pub http_listener: Option<SocketAddr>,
    /// The cluster settings, or `None` for a single broker.
    pub cluster: Option<ClusterConfig>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The settings of the data directory.
    pub storage: StorageConfig,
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
    /// The keys that neither Kafka nor Tidemark defines.
    pub unknown: Vec<String>,
}

impl Config {
    /// Builds the configuration from properties, into which the caller has merged the command-line flags.
    ///
    /// # Errors
    /// The first invalid value.
    pub fn resolve(properties: &BTreeMap<String, String>) -> Result<Self, ConfigError> {
        let settings = Settings::check(properties)?;
        let node_id: i32 = settings.kafka_value("node.id", Some("broker.id"), 1)?;
        let net = connections::config(&settings)?;
        let mut storage = StorageConfig::new(settings.data_dir()?, node_id);
        storage.reserve_bytes = settings.tidemark_value("tidemark.disk.reserve.bytes")?;
        storage.checkpoint_bytes = settings.tidemark_value("tidemark.checkpoint.bytes")?;
        storage.scrub_interval = Duration::from_millis(settings.tidemark_value("tidemark.scrub.interval.ms")?);
        let plaintext: bool = settings.tidemark_value("tidemark.allow.plaintext")?;
        let (security, http_listener) = SecurityConfig::resolve(&settings, node_id, plaintext)?;
        let cluster = ClusterConfig::resolve(&settings, node_id, plaintext, security.peers.clone())?;
        let broker_defaults = settings.broker_defaults(node_id, in_force(node_id, &net, cluster.as_ref(), &security));
        storage.standalone = cluster.as_ref().is_none_or(|cluster| cluster.voters.is_empty());
        let metadata_snapshot_bytes =
            settings.kafka_value("metadata.log.max.record.bytes.between.snapshots", None, SNAPSHOT_BYTES)?;
        Ok(Self {
            http_listener,
            cluster,
            rack: settings.first(&["broker.rack"]).map(str::to_owned),
            storage,
            partitions: PartitionsConfig {
                node_id,
                retention_check_interval_ms: settings.kafka_value("log.retention.check.interval.ms", None, 300_000)?,
                metadata_segment_bytes: metadata_snapshot_bytes / SEGMENTS_PER_SNAPSHOT,
                replica_lag_ms_max: settings.kafka_value("replica.lag.time.max.ms", None, 30_000)?,
                cleaner: settings.cleaner()?,
                producer_id_expiration_ms: settings.kafka_value("producer.id.expiration.ms", None, 86_400_000)?,
                broker_defaults: broker_defaults.clone(),
            },
            controller: ControllerConfig {
                node_id,
                default_partitions: settings.kafka_value("num.partitions", None, 1)?,
                default_replication_factor: settings.kafka_value("default.replication.factor", None, 1)?,
                partitions_max: settings.tidemark_value("tidemark.partitions.max")?,
                replicas_per_broker_max: settings.tidemark_value("tidemark.replicas.per.broker.max")?,
                broker_defaults,
                session_timeout_ms: settings.kafka_value("broker.session.timeout.ms", None, SESSION_TIMEOUT_MS)?,
                balance_interval_ms: settings.balance_interval_ms()?,
                snapshot_bytes: metadata_snapshot_bytes,
            },
            group: groups::config(&settings)?,
            transactions: transactions::config(&settings)?,
            net,
            api: api_config(&settings)?,
            mirror: MirrorSettings::resolve(&settings)?,
            unknown: settings.unknown.into_iter().filter(|key| !security.is_listener_key(key)).collect(),
            security,
        })
    }
}

/// Returns the effective defaults of all Tidemark settings, and of the Kafka settings whose default is computed.
fn in_force(
    node_id: i32,
    net: &NetConfig,
    cluster: Option<&ClusterConfig>,
    security: &SecurityConfig,
) -> BTreeMap<String, String> {
    let own = OWN_KEYS.iter().map(|(key, default)| ((*key).to_owned(), (*default).to_owned()));
    let mut values: BTreeMap<String, String> = own.collect();
    let mut holds = |key: &str, value: Option<String>| match value {
        Some(value) => drop(values.insert(key.to_owned(), value)),
        None => drop(values.remove(key)),
    };
    holds("node.id", Some(node_id.to_string()));
    holds("broker.id", Some(node_id.to_string()));
    holds("log.dir", Some(DATA_DIR.to_owned()));
    holds("socket.request.max.bytes", Some(net.request_bytes_max.to_string()));
    holds("tidemark.request.memory.bytes", Some(net.memory_bytes_max.to_string()));
    let listener = cluster.map(|cluster| cluster.raft_listener.to_string());
    let advertised = cluster.and_then(|cluster| cluster.raft_advertised.as_ref());
    holds("tidemark.raft.advertised", advertised.map(|(host, port)| format!("{host}:{port}")).or(listener.clone()));
    holds("tidemark.raft.listener", listener);
    holds("tidemark.raft.tls", Some(security.peer_tls_mode().to_owned()));
    values
}

fn api_config(settings: &Settings<'_>) -> Result<ApiConfig, ConfigError> {
    Ok(ApiConfig {
        auto_create_topics: settings.kafka_value("auto.create.topics.enable", None, true)?,
        delete_topics: settings.kafka_value("delete.topic.enable", None, true)?,
        verify_transactions: settings.kafka_value("transaction.partition.verification.enable", None, true)?,
        described_partitions_max: settings.kafka_value("max.request.partition.size.limit", None, 2000)?,
        rack_aware: settings.rack_aware()?,
        offsets_topic: groups::internal_topic(settings, "offsets.topic")?,
        transactions_topic: groups::internal_topic(settings, "transaction.state.log")?,
        loggers: Arc::default(),
        authorizer: authorization::authorizer(settings)?.map(Arc::new),
        quota_usage: Arc::new(QuotaUsage::new(authorization::quotas(settings)?)),
        problems: Vec::new(),
    })
}

/// The log before a snapshot is deleted in whole segments, so a segment must be smaller than the snapshot interval.
const SEGMENTS_PER_SNAPSHOT: u64 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(properties: &[(&str, &str)]) -> Result<Config, ConfigError> {
        Config::resolve(&properties.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn every_tidemark_setting_has_a_description() {
        for (key, _) in OWN_KEYS {
            let doc = crate::metadata::topic_config::broker_doc(key);
            assert!(doc.is_some_and(|doc| doc.len() > 20), "write a sentence about {key} in broker_docs.rs");
        }
    }

    #[test]
    fn the_defaults_are_safe() {
        let config = resolve(&[]).unwrap();
        assert_eq!(config.security.listeners[0].address.to_string(), "127.0.0.1:9092");
        assert_eq!(config.http_listener.unwrap().to_string(), "127.0.0.1:8080");
        assert_eq!((config.storage.dir.to_str().unwrap(), config.controller.node_id), (DATA_DIR, 1));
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
        assert!(resolve(&[("tidemark.mirror.topics", "a")]).is_err());
    }

    #[test]
    fn a_public_port_must_be_enabled_explicitly() {
        assert!(matches!(resolve(&[("listeners", "0.0.0.0:9092")]), Err(ConfigError::Plaintext { .. })));
        assert!(resolve(&[("listeners", "0.0.0.0:9092"), ("tidemark.allow.plaintext", "true")]).is_ok());
    }
}
