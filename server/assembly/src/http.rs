//! Connects the HTTP bridge to the broker in this process and to the other brokers of its cluster.

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::Duration,
};

use tidemark_bridge_http::{BridgeConfig, Embedding, MetricsPage, Port, serve_embedded, serve_while_starting};
use tidemark_client::{Client, ClientConfig};
use tidemark_server::{
    auth::Principal,
    metrics::Registry,
    net::TlsAcceptor,
    os::network::Listener,
    tasks::{self, TaskKind},
};
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
    time::timeout,
};

use super::{connector::LocalClients, http_host};

/// The client id of the bridge, by which a quota can address it.
pub const CLIENT_ID: &str = tidemark_bridge_http::EMBEDDED_CLIENT_ID;

/// The local broker's metadata is current, so this only waits for a topic that another request is creating.
const UNKNOWN_TOPIC_WAIT: Duration = Duration::from_millis(50);

/// A request that arrives during a shorter start waits for the bridge.
const START_WAIT: Duration = Duration::from_secs(1);

/// Answers probes while the broker starts.
pub(super) struct StartingPort {
    started: oneshot::Sender<()>,
    serving: JoinHandle<Listener>,
}

impl StartingPort {
    /// Serves in a task of its own, because the start blocks its thread on the disk.
    pub(super) fn open(listener: Listener, tls: Option<TlsAcceptor>, registry: Registry) -> Self {
        let (started, mut has_started) = oneshot::channel();
        let serving = tasks::spawn(TaskKind::Listener, async move {
            if let (Err(_), Listener::Tcp(port)) = (timeout(START_WAIT, &mut has_started).await, &listener) {
                let (tls, page) = (tls.map(http_host::tls), Arc::new(move || registry.render()));
                serve_while_starting(port, tls, page, async { drop(has_started.await) }).await;
            }
            listener
        });
        Self { started, serving }
    }

    /// Returns the port for the bridge.
    pub(super) async fn close(self) -> Option<Listener> {
        drop(self.started);
        self.serving.await.ok()
    }
}

/// Serves HTTP until `stopped` turns true. Without a listener it only waits.
pub(super) async fn run(
    listener: Option<(Listener, Embedding)>,
    clients: LocalClients,
    bridge: BridgeConfig,
    metrics_page: MetricsPage,
    mut stopped: watch::Receiver<bool>,
) {
    let mut until = stopped.clone();
    let shutdown = async move { drop(until.wait_for(|stopped| *stopped).await) };
    let (port, host) = match listener {
        Some((Listener::Tcp(listener), host)) => (Port::Tcp(listener), host),
        Some((Listener::InProcess(streams), host)) => (Port::InProcess(streams), host),
        Some((Listener::Reserved(_), _)) | None => return shutdown.await,
    };
    let config = client_config(&clients, Principal::anonymous(), Ipv4Addr::LOCALHOST.into());
    let served = async {
        let client = Client::connect(config).await.map_err(|error| error.to_string())?;
        serve_embedded(host, port, client, bridge, metrics_page, Box::pin(shutdown)).await;
        Ok::<_, String>(())
    };
    if let Err(error) = served.await {
        tracing::error!(error, "the HTTP bridge is not running");
        let _ = stopped.wait_for(|stopped| *stopped).await;
    }
}

/// Returns the settings of a client that acts for the HTTP client `principal` at `address`.
pub(super) fn client_config(clients: &LocalClients, principal: Principal, address: IpAddr) -> ClientConfig {
    ClientConfig { unknown_topic_wait: UNKNOWN_TOPIC_WAIT, ..clients.config(CLIENT_ID, principal, address) }
}
