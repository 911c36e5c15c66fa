//! The state that a handler works with: the client and producer of its principal, and the state of the whole bridge.

use std::sync::Arc;

use tidemark_client::{Client, Producer, ProducerConfig};
use tokio::sync::watch;

use crate::{BridgeConfig, MetricsPage, body::BodyRoom, durable::StreamCache, metrics::Counters, room::Room};

/// What a request carries beside its value: key, headers and the batch's own bytes.
const RECORD_OVERHEAD_BYTES: usize = 64 * 1024;

/// The bridge as one principal uses it. It dereferences to the [`Session`], and from there to the [`Shared`] state.
#[derive(Clone)]
pub(crate) struct Bridge(Arc<Session>);

/// The state of one principal. Data that was read from the cluster may be cached here.
pub(crate) struct Session {
    pub(crate) client: Client,
    pub(crate) producer: Producer,
    shared: Arc<Shared>,
}

/// The state of all principals. Data from the cluster must not be served from here, because that would bypass ACLs.
pub(crate) struct Shared {
    pub(crate) config: BridgeConfig,
    pub(crate) bodies: BodyRoom,
    pub(crate) answers: Room,
    pub(crate) counters: Counters,
    pub(crate) durable_streams: StreamCache,
    pub(crate) metrics_page: MetricsPage,
    /// Turns true when the bridge is to stop: nobody waits for records any more.
    pub(crate) stopping: watch::Receiver<bool>,
}

impl Bridge {
    pub(crate) fn new(
        client: Client,
        config: BridgeConfig,
        metrics_page: MetricsPage,
        stopping: watch::Receiver<bool>,
    ) -> Self {
        let shared = Shared {
            answers: Room::new(config.answers_bytes_max),
            bodies: BodyRoom::new(config.body_bytes_max, config.bodies_bytes_max),
            config,
            counters: Counters::default(),
            durable_streams: StreamCache::default(),
            metrics_page,
            stopping,
        };
        Self::with_client(Arc::new(shared), client)
    }

    fn with_client(shared: Arc<Shared>, client: Client) -> Self {
        let config = &shared.config;
        let usual = ProducerConfig::default();
        let producing = ProducerConfig {
            request_bytes_max: config.body_bytes_max + RECORD_OVERHEAD_BYTES,
            buffer_bytes: usual.buffer_bytes.max(config.bodies_bytes_max),
            delivery_timeout: config.delivery_timeout,
            ..usual
        };
        Self(Arc::new(Session { producer: Producer::new(client.clone(), producing), client, shared }))
    }
}

impl Shared {
    /// Done when the bridge is to stop.
    pub(crate) async fn stopped(&self) {
        // an error means that the one who says so is gone, which says the same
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
