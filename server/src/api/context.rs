//! The context of a request: the broker's services, the connection and the client.

use std::{
    net::IpAddr,
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock},
};

use kafka_protocol::protocol::StrBytes;
use tidemark_wire::broker::BrokerProblem;
use tokio::sync::mpsc;

use super::{
    fetch_session::FetchSessions, forward::Forward, internal_topic::InternalTopic, loggers::Loggers,
    metrics::HandlerMetrics, unacknowledged::UnacknowledgedBatches,
};
use crate::{
    auth::{Authorizer, Principal},
    controller::Controller,
    group::GroupCoordinator,
    metadata::{Format, GROUP_VERSION, STREAMS_VERSION},
    os::clock::Clock,
    partition::Partitions,
    queue::{ConnectionSessions, Queues},
    quota::{ClientQuotas, QuotaUsage},
    txn::TxnCoordinator,
};

/// The broker's services, shared by all connections.
#[derive(Debug)]
pub struct BrokerServices {
    /// This broker's id.
    pub node_id: i32,
    /// The partitions that have a replica on this broker.
    pub partitions: Arc<Partitions>,
    /// The controller, which also holds the metadata image.
    pub controller: Arc<Controller>,
    /// The coordinator of consumer groups.
    pub groups: Arc<GroupCoordinator>,
    /// The partitions of share groups that this broker leads.
    pub queues: Arc<Queues>,
    /// The transaction coordinator.
    pub transactions: Arc<TxnCoordinator>,
    /// Sends requests to other brokers. A standalone broker has none.
    pub forward: Option<Arc<dyn Forward>>,
    /// The incremental fetch sessions (KIP-227).
    pub fetch_sessions: FetchSessions,
    /// The routes that run on this broker.
    pub routes: super::RunningRoutes,
    /// The writer of Iceberg tables in this process.
    #[doc(hidden)]
    pub tables: OnceLock<std::sync::Weak<dyn super::TableHost>>,
    /// The work on the store, if the broker has one.
    pub tiering: Option<Arc<crate::tiering::Tiering>>,
    /// The runner of background work.
    #[doc(hidden)]
    pub jobs: tidemark_jobs::Runner,
    /// The other parts that report their health.
    pub health: super::HealthSources,
    /// Takes the streams of OpenStream, once this broker is a core or an edge.
    pub link: OnceLock<mpsc::Sender<super::LinkRequest>>,
    /// Takes the requests for the MQTT broker, if there is one.
    pub mqtt: OnceLock<mpsc::UnboundedSender<Box<super::MqttRequest>>>,
    /// Takes the requests for the registry of devices.
    pub devices: OnceLock<mpsc::UnboundedSender<Box<super::DeviceRequest>>>,
    /// The counters of the handlers.
    pub metrics: HandlerMetrics,
    /// The wall clock.
    pub clock: Clock,
    /// The settings of the handlers.
    pub config: ApiConfig,
}

impl BrokerServices {
    /// The current value of the dynamic setting `transaction.partition.verification.enable`.
    pub fn verifies_transactions(&self) -> bool {
        let image = self.controller.image();
        let changed = image.broker_config(self.node_id, "transaction.partition.verification.enable");
        changed.map_or(self.config.verify_transactions, |text| text.trim().eq_ignore_ascii_case("true"))
    }

    /// Whether the consumer protocol (KIP-848) is enabled.
    pub fn serves_consumer_protocol(&self) -> bool {
        self.groups.config().consumer.is_enabled && self.controller.image().feature_level(GROUP_VERSION) > 0
    }

    /// Returns why streams groups are not served, if they are not.
    pub(super) fn check_streams_groups(&self) -> Result<(), &'static str> {
        let image = self.controller.image();
        match () {
            () if !image.allows(Format::StreamsGroup, 0) => {
                Err("Streams groups need level 2. Run `tidemark cluster upgrade`.")
            }
            () if image.feature_level(STREAMS_VERSION) == 0 => {
                Err("Streams groups are disabled. Run `kafka-features upgrade --feature streams.version=1`.")
            }
            () if !self.groups.config().streams.is_enabled => {
                Err("Streams groups are disabled. Add `streams` to group.coordinator.rebalance.protocols.")
            }
            () => Ok(()),
        }
    }
}

/// The settings of the handlers.
#[derive(Debug, Clone)]
pub struct ApiConfig {
    /// `auto.create.topics.enable`.
    pub auto_create_topics: bool,
    /// `delete.topic.enable`.
    pub delete_topics: bool,
    /// Whether the broker has a port for edges.
    pub accepts_edges: bool,
    /// `transaction.partition.verification.enable`: whether the coordinator must confirm that a partition is part of a
    /// transaction before the partition accepts its first batch (KIP-890).
    pub verify_transactions: bool,
    /// `max.request.partition.size.limit`: the most partitions in one DescribeTopicPartitions response.
    pub described_partitions_max: i32,
    /// `replica.selector.class`: consumers are sent to a replica in their rack.
    pub rack_aware: bool,
    /// The settings with which `__consumer_offsets` is created.
    pub offsets_topic: InternalTopic,
    /// The settings with which `__transaction_state` is created.
    pub transactions_topic: InternalTopic,
    /// The log levels.
    pub loggers: Arc<Loggers>,
    /// The authorizer, or `None` if ACLs are off.
    pub authorizer: Option<Arc<Authorizer>>,
    /// How much of their quotas clients have used.
    pub quota_usage: Arc<QuotaUsage>,
    /// The problems in the settings with which the broker started.
    pub problems: Vec<BrokerProblem>,
}

impl Default for ApiConfig {
    fn default() -> Self {
        Self {
            auto_create_topics: true,
            delete_topics: true,
            accepts_edges: false,
            verify_transactions: true,
            described_partitions_max: 2000,
            rack_aware: false,
            offsets_topic: InternalTopic::default(),
            transactions_topic: InternalTopic::default(),
            loggers: Arc::default(),
            authorizer: None,
            quota_usage: Arc::default(),
            problems: Vec::new(),
        }
    }
}

/// A broker's id, and the host and the port that lead to it.
pub type ForwardedPort = (i32, String, u16);

/// One connection, as handlers see it.
#[derive(Debug)]
pub struct ConnectionInfo {
    /// The advertised host of the listener that accepted the connection.
    pub advertised_host: Arc<str>,
    /// The advertised port of that listener.
    pub advertised_port: u16,
    /// The name of that listener. `None` for the bridge and the mirror, which see each broker's first listener.
    pub listener: Option<Arc<str>>,
    /// The brokers as a client sees them that has come through a forwarded port. It is empty for all other clients.
    pub forwarded_ports: Vec<ForwardedPort>,
    /// The client's address.
    pub peer: IpAddr,
    /// The client's identity, from its login or certificate.
    pub principal: Principal,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    /// The batches of idempotent producers that are not acknowledged yet, or that the client will resend.
    pub(super) unacknowledged: UnacknowledgedBatches,
    /// The wrapper keeps this struct unwind safe, as released programs may expect.
    pub(super) share_sessions: AssertUnwindSafe<ConnectionSessions>,
}

impl ConnectionInfo {
    /// Describes a new connection to the listener with this advertised host and port.
    pub fn new(advertised_host: Arc<str>, advertised_port: u16, peer: IpAddr) -> Self {
        Self {
            advertised_host,
            advertised_port,
            listener: None,
            forwarded_ports: Vec::new(),
            peer,
            principal: Principal::anonymous(),
            is_encrypted: false,
            unacknowledged: UnacknowledgedBatches::default(),
            share_sessions: AssertUnwindSafe::default(),
        }
    }

    /// Sets the identity of the client, which is anonymous by default.
    #[must_use]
    pub fn with_principal(self, principal: Principal) -> Self {
        Self { principal, ..self }
    }
}

/// The context of one request.
#[derive(Debug, Clone)]
pub struct RequestContext {
    /// The broker's services.
    pub broker: Arc<BrokerServices>,
    /// The connection on which the request arrived.
    pub connection: Arc<ConnectionInfo>,
    /// API key.
    pub(super) api_key: i16,
    /// API version.
    pub version: i16,
    /// The client id from the request header.
    pub client_id: Option<StrBytes>,
    /// The id of the broker that received the request from the client. It differs from this broker's after forwarding.
    pub received_by: i32,
    /// The quotas that applied to the client when the request arrived.
    pub(super) quotas: ClientQuotas,
}

impl RequestContext {
    /// The context of a request that this broker received.
    pub(super) fn new(
        broker: &Arc<BrokerServices>,
        connection: Arc<ConnectionInfo>,
        (api_key, version): (i16, i16),
        client_id: Option<StrBytes>,
    ) -> Self {
        let quotas = match &connection.principal {
            principal if principal.is_broker() => ClientQuotas::default(),
            principal => ClientQuotas::find(
                &broker.controller.image(),
                principal.name(),
                client_id.as_deref().unwrap_or_default(),
            ),
        };
        Self { broker: broker.clone(), connection, api_key, version, client_id, received_by: broker.node_id, quotas }
    }
}
