//! The state that a handler works with: the client and producer of its principal, and the state of the whole bridge.

use std::sync::Arc;

use axum::http::HeaderValue;
use tidemark_client::{Client, ProducerConfig, ReadError, TopicReaderConfig};
use tidemark_gateway::{Host, MemoryBudget, PartitionCounts, Reading, Session, Sessions};
use tidemark_server_gateway::{LocalBroker, LocalCluster};
use tidemark_system::States;
use tokio::sync::{OnceCell, Semaphore, watch};

use super::{fairness::TenantsParts, metrics::Counters, spool::SpoolSpace};
use crate::{
    BridgeConfig, MetricsPage,
    http::{body::BodyLimits, keep_alive},
};

/// The allowance in a produce request for the key, the headers and the batch header.
const RECORD_OVERHEAD_BYTES: usize = 64 * 1024;
/// A full batch is large enough to bypass the broker's journal.
const BATCH_BYTES: usize = 320 * 1024;

/// The bridge as one principal uses it. It dereferences to the [`Shared`] state.
#[derive(Clone)]
pub(crate) struct Bridge {
    pub(crate) session: Arc<Session>,
    /// The tenant against whose part of the pools the caller counts.
    pub(crate) tenant: Option<Arc<str>>,
    shared: Arc<Shared>,
}

/// The registry of devices in the bridge's process.
#[derive(Clone)]
pub struct DeviceRoutes {
    /// The registry.
    pub service: Arc<tidemark_devices::DeviceService>,
    /// Whether the port has only the routes that devices use.
    pub is_exclusive: bool,
}

/// What the process around a bridge provides.
#[derive(Default)]
pub struct Embedding {
    /// TLS, logins and peers.
    pub host: Host,
    /// The registry of devices.
    pub devices: Option<DeviceRoutes>,
    /// The broker.
    pub probe: Option<Arc<dyn super::BrokerProbe>>,
}

/// The state of all principals. Data from the cluster must not be served from here, because that would bypass ACLs.
pub(crate) struct Shared {
    pub(crate) config: BridgeConfig,
    pub(crate) keep_alive: Option<HeaderValue>,
    pub(super) bodies: BodyLimits,
    pub(super) responses: MemoryBudget,
    pub(crate) tenants: TenantsParts,
    /// Each download holds a permit, in place of a part of the budget for responses.
    pub(crate) downloads: Arc<Semaphore>,
    pub(crate) spool_space: SpoolSpace,
    pub(crate) partition_counts: PartitionCounts,
    pub(crate) counters: Counters,
    pub(crate) host: Host,
    pub(crate) devices: Option<DeviceRoutes>,
    pub(crate) probe: Option<Arc<dyn super::BrokerProbe>>,
    pub(crate) broker: Option<Arc<dyn LocalBroker>>,
    /// The client of that broker that all users share, from its first use on.
    pub(super) cluster: OnceCell<Arc<LocalCluster>>,
    pub(crate) sessions: Sessions,
    /// What each API keeps between requests.
    pub(crate) states: States,
    pub(crate) metrics_page: MetricsPage,
    /// Becomes true at shutdown, which ends long polls and streams.
    pub(crate) stopping: watch::Receiver<bool>,
}

impl Bridge {
    pub(crate) fn new(
        client: Client,
        config: BridgeConfig,
        Embedding { host, devices, probe }: Embedding,
        metrics_page: MetricsPage,
        stopping: watch::Receiver<bool>,
    ) -> Self {
        let usual = ProducerConfig::default();
        let producing = ProducerConfig {
            request_bytes_max: config.body_bytes_max + RECORD_OVERHEAD_BYTES,
            buffer_bytes: usual.buffer_bytes.max(config.large_bodies_total_bytes_max),
            delivery_timeout: config.delivery_timeout,
            batch_bytes: BATCH_BYTES,
            ..usual
        };
        let shared = Shared {
            responses: MemoryBudget::new(config.large_responses_total_bytes_max),
            bodies: BodyLimits::new(config.body_bytes_max, config.large_bodies_total_bytes_max),
            downloads: Arc::new(Semaphore::new(config.downloads_max.min(Semaphore::MAX_PERMITS))),
            spool_space: SpoolSpace::new(config.spool_directory.clone()),
            tenants: TenantsParts::default(),
            partition_counts: PartitionCounts::default(),
            keep_alive: keep_alive::announcement(config.idle_timeout),
            config,
            counters: Counters::default(),
            broker: devices.as_ref().map(|routes| routes.service.broker().clone()),
            cluster: OnceCell::new(),
            host,
            devices,
            probe,
            sessions: Sessions::new(client, producing),
            states: States::default(),
            metrics_page,
            stopping,
        };
        Self { session: Arc::clone(shared.sessions.own()), tenant: None, shared: Arc::new(shared) }
    }

    /// Returns the same bridge for another caller.
    pub(crate) fn with_session(&self, session: Arc<Session>) -> Self {
        let principal = Arc::clone(&session.principal);
        Self { session, tenant: None, shared: Arc::clone(&self.shared) }
            .for_user(principal.strip_prefix("User:").unwrap_or_default())
    }

    /// Returns the milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> i64 {
        self.session.now_ms()
    }

    /// Opens a reader for a response of about `response_bytes`.
    pub(crate) async fn read(
        &self,
        topic: &str,
        config: TopicReaderConfig,
        response_bytes: usize,
    ) -> Result<Reading, ReadError> {
        Reading::open(self.session.client.clone(), &self.responses(), topic, config, response_bytes).await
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
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}
