//! What a handler may ask: the broker's services, and who is asking.

use std::{net::IpAddr, sync::Arc};

use kafka_protocol::protocol::StrBytes;

use super::{
    fetch_session::FetchSessions, forward::Forward, internal_topic::InternalTopic, loggers::Loggers,
    unacknowledged::Unacknowledged,
};
use crate::{
    auth::{Authorizer, Principal},
    controller::Controller,
    group::GroupCoordinator,
    metadata::GROUP_VERSION,
    os::clock::Clock,
    partition::Partitions,
    quota::{ClientQuotas, QuotaUsage},
    txn::TxnCoordinator,
};

/// The broker's services, shared by all connections.
#[derive(Debug)]
pub struct BrokerServices {
    /// This broker's id.
    pub node_id: i32,
    /// Partitions with a replica here.
    pub partitions: Arc<Partitions>,
    /// Decides changes of the metadata, and has the image.
    pub controller: Arc<Controller>,
    /// Groups that are coordinated here.
    pub groups: Arc<GroupCoordinator>,
    /// Transactions that are coordinated here.
    pub transactions: Arc<TxnCoordinator>,
    /// The way to the broker that decides; none for one that is alone.
    pub forward: Option<Arc<dyn Forward>>,
    /// What consumers need not say again.
    pub fetch_sessions: FetchSessions,
    /// Wall time.
    pub clock: Clock,
    /// Settings that handlers follow.
    pub config: ApiConfig,
}

impl BrokerServices {
    /// `transaction.partition.verification.enable`, as it was at the start or changed since.
    pub fn verifies_transactions(&self) -> bool {
        let image = self.controller.image();
        let changed = image.broker_config(self.node_id, "transaction.partition.verification.enable");
        changed.map_or(self.config.verify_transactions, |text| text.trim().eq_ignore_ascii_case("true"))
    }

    /// Whether consumers may leave it to the coordinator who reads what (KIP-848).
    pub fn serves_consumer_protocol(&self) -> bool {
        self.groups.config().consumer.is_enabled && self.controller.image().feature_level(GROUP_VERSION) > 0
    }
}

/// Settings of this room.
#[derive(Debug, Clone)]
pub struct ApiConfig {
    /// `auto.create.topics.enable`.
    pub auto_create_topics: bool,
    /// `delete.topic.enable`.
    pub delete_topics: bool,
    /// `transaction.partition.verification.enable`: a batch begins a transaction only in a partition that its coordinator knows
    /// to belong to it (KIP-890).
    pub verify_transactions: bool,
    /// `max.request.partition.size.limit`: partitions in one DescribeTopicPartitions answer.
    pub described_partitions_max: i32,
    /// `replica.selector.class`: consumers are sent to a replica in their rack.
    pub rack_aware: bool,
    /// How `__consumer_offsets` is made.
    pub offsets_topic: InternalTopic,
    /// How `__transaction_state` is made.
    pub transactions_topic: InternalTopic,
    /// Which events are shown.
    pub loggers: Arc<Loggers>,
    /// The authorizer, or `None` if ACLs are off.
    pub authorizer: Option<Arc<Authorizer>>,
    /// How much of their quotas clients have used.
    pub quota_usage: Arc<QuotaUsage>,
}

impl Default for ApiConfig {
    fn default() -> Self {
        Self {
            auto_create_topics: true,
            delete_topics: true,
            verify_transactions: true,
            described_partitions_max: 2000,
            rack_aware: false,
            offsets_topic: InternalTopic::default(),
            transactions_topic: InternalTopic::default(),
            loggers: Arc::default(),
            authorizer: None,
            quota_usage: Arc::default(),
        }
    }
}

/// One connection, as handlers see it.
#[derive(Debug)]
pub struct ConnectionInfo {
    /// Host that clients are told for the listener that the request arrived on.
    pub advertised_host: Arc<str>,
    /// Port that clients are told.
    pub advertised_port: u16,
    /// The name of that listener. `None` for the bridge and the mirror, which see each broker's first listener.
    pub listener: Option<Arc<str>>,
    /// Who connected.
    pub peer: IpAddr,
    /// The client's identity, from its login or certificate.
    pub principal: Principal,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    /// Batches that are not answered, or will come again.
    pub(super) unacknowledged: Unacknowledged,
}

impl ConnectionInfo {
    /// A connection that has just come in, by a listener that clients know under this host and port.
    pub fn new(advertised_host: Arc<str>, advertised_port: u16, peer: IpAddr) -> Self {
        Self {
            advertised_host,
            advertised_port,
            listener: None,
            peer,
            principal: Principal::anonymous(),
            is_encrypted: false,
            unacknowledged: Unacknowledged::default(),
        }
    }

    /// Sets the identity of the client, which is anonymous by default.
    #[must_use]
    pub fn with_principal(self, principal: Principal) -> Self {
        Self { principal, ..self }
    }
}

/// One request's surroundings.
#[derive(Debug, Clone)]
pub struct RequestContext {
    /// The broker's services.
    pub broker: Arc<BrokerServices>,
    /// The connection it came on.
    pub connection: Arc<ConnectionInfo>,
    /// API version.
    pub version: i16,
    /// As the request's header says; may be null.
    pub client_id: Option<StrBytes>,
    /// The broker that the client asked: another one where it forwarded the request.
    pub received_by: i32,
    /// The quotas that applied to the client when the request arrived.
    pub(super) quotas: ClientQuotas,
}

impl RequestContext {
    /// The context of a request that this broker received.
    pub(super) fn new(
        broker: &Arc<BrokerServices>,
        connection: Arc<ConnectionInfo>,
        version: i16,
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
        Self { broker: broker.clone(), connection, version, client_id, received_by: broker.node_id, quotas }
    }
}
