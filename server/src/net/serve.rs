//! The state that all listeners share, and the functions that start them.

use std::{net::IpAddr, sync::Arc};

use tidemark_system::shares::Shares;
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
    time::sleep,
};

use super::{
    config::NetConfig,
    endpoint::ClientEndpoint,
    listener::{TrustedConnection, accept_loop, accept_trusted},
    overrides::Overrides,
    quota::{Limits, Quota},
};
use crate::{
    api::Dispatcher,
    metrics::{Counter, Gauge, LogLimit, Registry},
    os::{budget::Budget, network::Listener},
    tasks::{self, TaskKind},
};

/// The limits, metrics and dispatcher that all client connections share.
#[derive(Debug)]
pub struct Net {
    pub(super) config: NetConfig,
    pub(super) dispatcher: Dispatcher,
    pub(super) budget: Budget,
    pub(super) quota: Arc<Quota>,
    /// The connections of tenants' users.
    pub(super) tenants: Shares,
    overrides: Overrides,
    pub(super) log_limit: LogLimit,
    pub(super) metrics: NetMetrics,
}

impl Net {
    /// Creates the shared state and registers its metrics.
    pub fn new(config: NetConfig, dispatcher: Dispatcher, registry: &Registry) -> Arc<Self> {
        let budget = Budget::new(config.memory_bytes_max);
        Arc::new(Self {
            quota: Quota::new(&config, &budget),
            tenants: Shares::default(),
            overrides: Overrides::default(),
            budget,
            log_limit: LogLimit::default(),
            metrics: NetMetrics::new(registry),
            config,
            dispatcher,
        })
    }

    /// Returns the limits for an address, including dynamic changes of the settings.
    pub(super) async fn limits(&self, peer: IpAddr) -> Limits {
        let set = |key| self.dispatcher.changed_setting(key);
        let overrides: Option<String> = self.dispatcher.changed_setting("max.connections.per.ip.overrides");
        let overrides = overrides.as_deref().unwrap_or(&self.config.connections_per_ip_overrides);
        let per_ip = self.overrides.limit_of(overrides, peer).await.or_else(|| set("max.connections.per.ip"));
        Limits {
            all: set("max.connections").unwrap_or(self.config.connections_max),
            per_ip: per_ip.unwrap_or(self.config.connections_per_ip_max),
        }
    }

    /// Waits until another connection may be made.
    pub(super) async fn turn(&self) {
        let per_s = self.dispatcher.changed_setting("max.connection.creation.rate");
        let wait = self.quota.turn(per_s.unwrap_or(self.config.connections_per_s));
        if !wait.is_zero() {
            sleep(wait).await;
        }
    }

    /// Serves a listener until `shutdown` turns true or its sender is dropped. The task ends after its last connection,
    /// at most [`NetConfig::drain_max`] after the shutdown.
    pub fn serve(
        self: &Arc<Self>,
        listener: Listener,
        endpoint: Arc<ClientEndpoint>,
        shutdown: watch::Receiver<bool>,
    ) -> JoinHandle<()> {
        tasks::spawn(TaskKind::Listener, accept_loop(self.clone(), listener, endpoint, shutdown))
    }

    /// Like [`Self::serve`], for connections whose client has been authenticated elsewhere.
    pub fn serve_trusted(
        self: &Arc<Self>,
        connections: mpsc::Receiver<TrustedConnection>,
        endpoint: Arc<ClientEndpoint>,
        shutdown: watch::Receiver<bool>,
    ) -> JoinHandle<()> {
        tasks::spawn(TaskKind::Listener, accept_trusted(self.clone(), connections, endpoint, shutdown))
    }
}

#[derive(Debug)]
pub(super) struct NetMetrics {
    registry: Registry,
    pub(super) connections: Gauge,
    pub(super) accepted: Counter,
    pub(super) bytes_in: Counter,
    pub(super) bytes_out: Counter,
}

impl NetMetrics {
    fn new(registry: &Registry) -> Self {
        Self {
            registry: registry.clone(),
            connections: registry.gauge("tidemark_connections", "open connections", &[]),
            accepted: registry.counter("tidemark_connections_accepted_total", "accepted connections", &[]),
            bytes_in: registry.counter("tidemark_request_bytes_total", "bytes of requests", &[]),
            bytes_out: registry.counter("tidemark_response_bytes_total", "bytes of responses", &[]),
        }
    }

    pub(super) fn record_refusal(&self, reason: &str) {
        let help = "refused connections, by limit";
        self.registry.counter("tidemark_connections_refused_total", help, &[("reason", reason)]).increment();
    }

    pub(super) fn closed(&self, reason: &str) {
        let help = "connections closed, by reason";
        self.registry.counter("tidemark_connections_closed_total", help, &[("reason", reason)]).increment();
    }
}
