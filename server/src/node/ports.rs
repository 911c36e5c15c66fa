//! Starts serving clients: the listeners, the connections from inside the process, and the tasks that reload keys.

use std::sync::Arc;

use tidemark_system::Mutex;
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
};

use super::{
    certificates::CertificateWatch,
    cluster::{Cluster, until_stopped},
    error::StartError,
    local_connector::{BridgeStream, LocalConnector},
};
use crate::{
    api::{BrokerServices, Dispatcher},
    config::{Config, SecurityConfig},
    metadata::ListenerEndpoint,
    metrics::Registry,
    net::{Authenticator, ClientEndpoint, HttpAdmission, Net, TlsAcceptor, TokenVerifier},
    os::{clock::Clock, network::Listener, random::Random},
    tasks::TaskKind,
    transport::Dialer,
};

/// The number of trusted connections that may wait to be accepted.
const BACKLOG: usize = 64;

/// Everything through which clients reach a running broker.
#[derive(Debug)]
pub(super) struct Ports {
    /// The accept loops. Each ends after its last connection.
    pub tasks: Vec<JoinHandle<()>>,
    pub connector: LocalConnector,
    pub http_tls: Option<TlsAcceptor>,
    pub http_authenticator: Arc<Authenticator>,
    pub http_admission: Arc<HttpAdmission>,
    bridge_streams: Mutex<Option<mpsc::Receiver<BridgeStream>>>,
}

impl Ports {
    /// Starts to accept connections. `sockets` has one entry for each configured listener.
    pub fn open(
        config: &Config,
        sockets: Vec<Listener>,
        broker: Arc<BrokerServices>,
        cluster: Option<&Cluster>,
        (random, dialer, registry): (&Random, Arc<dyn Dialer>, &Registry),
        stop: &watch::Sender<bool>,
    ) -> Result<Self, StartError> {
        let SecurityConfig { listeners, http, http_ways_in, .. } = &config.security;
        let advertised = advertised_endpoints(config, &sockets);
        let net = Net::new(config.net.clone(), Dispatcher::new(broker.clone(), registry), registry);
        let ((to_broker, trusted), (to_bridge, bridge_streams)) = (mpsc::channel(BACKLOG), mpsc::channel(BACKLOG));
        let first = ClientEndpoint::new(&advertised[0], Default::default(), &broker, random.clone());
        let mut tasks = vec![net.serve_trusted(trusted, first, stop.subscribe())];
        for ((socket, listener), advertised) in sockets.into_iter().zip(listeners).zip(&advertised) {
            let endpoint = ClientEndpoint::new(advertised, listener.security.clone(), &broker, random.clone());
            tasks.push(net.serve(socket.listen().map_err(StartError::Listen)?, endpoint, stop.subscribe()));
        }
        let http_authenticator = Arc::new(Authenticator::new(http.logins.clone(), broker.clone(), random.clone()));
        let http_admission =
            Arc::new(HttpAdmission::new(http_ways_in.clone(), &http.logins, broker.clone(), random.clone()));
        let transport = cluster.map(|cluster| cluster.links.transport.clone());
        let connector = LocalConnector {
            broker,
            dialer,
            net,
            shutdown: stop.subscribe(),
            transport,
            to_broker,
            to_bridge,
            to_link: Arc::default(),
            to_router: Arc::default(),
        };
        if let Some(cluster) = cluster {
            cluster.accept_tunnels(connector.clone());
        }
        let bridge_streams = Mutex::new(config.http_listener.map(|_| bridge_streams));
        Ok(Self { tasks, connector, http_tls: http.tls.clone(), http_authenticator, http_admission, bridge_streams })
    }

    pub fn take_bridge_streams(&self) -> mpsc::Receiver<BridgeStream> {
        let streams = self.bridge_streams.lock().take();
        streams.unwrap_or_else(|| mpsc::channel(1).1)
    }
}

/// Returns the advertised endpoint of each listener.
pub(super) fn advertised_endpoints(config: &Config, sockets: &[Listener]) -> Vec<ListenerEndpoint> {
    let listeners = config.security.listeners.iter().zip(sockets);
    listeners
        .map(|(listener, socket)| listener.endpoint(socket.local_addr().unwrap_or(listener.address).port()))
        .collect()
}

/// Starts the tasks that reload certificates and the keys of identity providers. A plaintext broker has none.
pub(super) fn reload_keys(config: &SecurityConfig, clock: &Clock, registry: &Registry, stop: &watch::Sender<bool>) {
    for watch in CertificateWatch::all(config, registry) {
        until_stopped(TaskKind::KeyReload, stop.subscribe(), watch.start(clock.clone()));
    }
    let ports =
        config.listeners.iter().map(|listener| &listener.security).chain(config.gateways().map(|(_, port)| port));
    let mut started: Vec<&Arc<TokenVerifier>> = Vec::new();
    for verifier in ports.filter_map(|port| port.logins.tokens.as_ref()) {
        // The HTTP port may share the verifier of a listener.
        if !started.iter().any(|other| Arc::ptr_eq(other, verifier)) {
            until_stopped(TaskKind::KeyReload, stop.subscribe(), verifier.clone().refresh_periodically());
            started.push(verifier);
        }
    }
}
