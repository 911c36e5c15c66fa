//! The state that a handler works with: the client and producer of its principal, and the state of the whole bridge.

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use tidemark_client::{Client, IdempotentWriter, Producer, ProducerConfig};
use tokio::sync::{OnceCell, watch};

use super::{metrics::Counters, retention::Retentions, spool::SpoolSpace};
use crate::{
    BridgeConfig, Host, MetricsPage,
    attempts::PartitionCounts,
    durable::StreamCache,
    http::body::BodyLimits,
    memory_budget::MemoryBudget,
    rest::{Instances, PeerConnections},
    sessions::Sessions,
    streams::group_offsets::OffsetLocks,
};

/// The allowance in a produce request for the key, the headers and the batch header.
const RECORD_OVERHEAD_BYTES: usize = 64 * 1024;

/// The principal of callers that have not logged in.
pub(crate) const ANONYMOUS: &str = "User:ANONYMOUS";

/// The bridge as one principal uses it. It dereferences to the [`Session`], and from there to the [`Shared`] state.
#[derive(Clone)]
pub(crate) struct Bridge(Arc<Session>);

/// The state of one principal. Data that was read from the cluster may be cached here.
pub(crate) struct Session {
    pub(crate) client: Client,
    pub(crate) producer: Producer,
    /// Writes the records that have an idempotency key or a sequence number.
    pub(crate) idempotent: IdempotentWriter,
    pub(crate) principal: Arc<str>,
    /// The address of the client that opened the session. Where ACLs apply, each address has its own session.
    pub(crate) address: IpAddr,
    pub(crate) peer_connections: PeerConnections,
    pub(crate) retentions: Retentions,
    shared: Arc<Shared>,
}

/// The state of all principals. Data from the cluster must not be served from here, because that would bypass ACLs.
pub(crate) struct Shared {
    pub(crate) config: BridgeConfig,
    pub(crate) bodies: BodyLimits,
    pub(crate) responses: MemoryBudget,
    pub(crate) spool_space: SpoolSpace,
    pub(crate) partition_counts: PartitionCounts,
    pub(crate) counters: Counters,
    pub(crate) offset_locks: OffsetLocks,
    pub(crate) durable_streams: StreamCache,
    pub(crate) host: Host,
    pub(crate) sessions: Sessions,
    pub(crate) instances: Instances,
    /// Reading the cluster id needs no permission.
    pub(crate) cluster_id: OnceCell<String>,
    pub(crate) metrics_page: MetricsPage,
    /// Becomes true at shutdown, which ends long polls and streams.
    pub(crate) stopping: watch::Receiver<bool>,
}

impl Bridge {
    pub(crate) fn new(
        client: Client,
        config: BridgeConfig,
        host: Host,
        metrics_page: MetricsPage,
        stopping: watch::Receiver<bool>,
    ) -> Self {
        let shared = Shared {
            responses: MemoryBudget::new(config.large_responses_total_bytes_max),
            bodies: BodyLimits::new(config.body_bytes_max, config.large_bodies_total_bytes_max),
            spool_space: SpoolSpace::new(config.spool_directory.clone()),
            partition_counts: PartitionCounts::default(),
            config,
            counters: Counters::default(),
            offset_locks: OffsetLocks::default(),
            durable_streams: StreamCache::default(),
            host,
            sessions: Sessions::default(),
            instances: Instances::default(),
            cluster_id: OnceCell::new(),
            metrics_page,
            stopping,
        };
        Self::with_client(Arc::new(shared), client, ANONYMOUS.into(), Ipv4Addr::LOCALHOST.into())
    }

    /// Returns the same bridge for another caller.
    pub(crate) fn new_session(&self, client: Client, principal: Arc<str>, address: IpAddr) -> Self {
        Self::with_client(Arc::clone(&self.shared), client, principal, address)
    }

    /// Returns the milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> i64 {
        self.client.environment().now_ms()
    }

    pub(crate) fn is_same_session(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Whether another handle to this session exists, for example in a request or a consumer instance.
    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    fn with_client(shared: Arc<Shared>, client: Client, principal: Arc<str>, address: IpAddr) -> Self {
        let config = &shared.config;
        let usual = ProducerConfig::default();
        let producing = ProducerConfig {
            request_bytes_max: config.body_bytes_max + RECORD_OVERHEAD_BYTES,
            buffer_bytes: usual.buffer_bytes.max(config.large_bodies_total_bytes_max),
            delivery_timeout: config.delivery_timeout,
            ..usual
        };
        Self(Arc::new(Session {
            producer: Producer::new(client.clone(), producing).isolate_invalid_records(),
            idempotent: IdempotentWriter::new(client.clone(), config.delivery_timeout),
            client,
            principal,
            address,
            peer_connections: PeerConnections::default(),
            retentions: Retentions::default(),
            shared,
        }))
    }
}

impl Shared {
    /// Resolves at shutdown.
    pub(crate) async fn stopped(&self) {
        // An error means that the sender was dropped, which is also a shutdown.
        let _ = self.stopping.clone().wait_for(|stopping| *stopping).await;
    }
}

impl std::ops::Deref for Bridge {
    type Target = Session;

    fn deref(&self) -> &Session {
        &self.0
    }
}

impl std::ops::Deref for Session {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}
