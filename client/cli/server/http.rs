//! Joins the HTTP bridge to the broker of this process, over a listener without a port, and to the others of its cluster.

use std::time::Duration;

use tidemark_bridge_http::{BridgeConfig, MetricsPage, serve};
use tidemark_client::{Client, ClientConfig, Connector};
use tidemark_server::{node::LOCAL_BOOTSTRAP, os::network::Listener};
use tokio::sync::watch;

/// A broker knows its topics at once; this leaves time for one that another request is creating.
const UNKNOWN_TOPIC_WAIT: Duration = Duration::from_millis(50);

/// What clients within this process call it before it has asked who there is.
pub(super) const BOOTSTRAP: &str = LOCAL_BOOTSTRAP;

/// Serves HTTP until `stopped` turns true. Without a listener it only waits.
pub(super) async fn run(
    listener: Option<Listener>,
    brokers: Connector,
    bridge: BridgeConfig,
    metrics_page: MetricsPage,
    mut stopped: watch::Receiver<bool>,
) {
    let mut until = stopped.clone();
    let shutdown = async move { drop(until.wait_for(|stopped| *stopped).await) };
    let Some(Listener::Tcp(listener)) = listener else { return shutdown.await };
    let mut config = ClientConfig::new([BOOTSTRAP]);
    config.client_id = "tidemark-http".to_owned();
    config.unknown_topic_wait = UNKNOWN_TOPIC_WAIT;
    config.connector = brokers;
    let served = async {
        let client = Client::connect(config).await.map_err(|error| error.to_string())?;
        serve(listener, client, bridge, metrics_page, shutdown).await.map_err(|error| error.to_string())
    };
    if let Err(error) = served.await {
        tracing::error!(error, "HTTP is not served");
        let _ = stopped.wait_for(|stopped| *stopped).await;
    }
}
