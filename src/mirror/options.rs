//! Options that several mirror commands share: client settings for both clusters, bandwidth and metrics.

use std::{net::SocketAddr, sync::Arc};

use clap::Args;
use tidemark_assembly::byte_rate::bytes_per_second;
use tidemark_client::{Client, ClientConfig};
use tidemark_link::{KAFKA, Operator, check_service};
use tidemark_mirror::{Bandwidth, Metrics};
use tidemark_server::tasks::{self, TaskKind};

use crate::{
    address,
    client_file::ClientFile,
    connect::{self, Bootstrap},
    failure::Failure,
};

#[derive(Debug, Clone, Args)]
pub(super) struct Security {
    /// A client.properties with TLS and login settings for the source
    #[arg(long, value_name = "FILE", value_parser = ClientFile::read)]
    from_config: Option<ClientFile>,
    /// A client.properties with TLS and login settings for the target
    #[arg(long, alias = "client-config", value_name = "FILE", value_parser = ClientFile::read)]
    to_config: Option<ClientFile>,
}

impl Security {
    pub fn source(&self, addresses: Vec<String>) -> ClientConfig {
        Bootstrap::of(addresses).with_file(self.from_config.clone()).config()
    }

    pub fn target(&self, addresses: Vec<String>) -> ClientConfig {
        Bootstrap::of(addresses).with_file(self.to_config.clone()).config()
    }

    /// Returns the settings of source and target. One of them may be `SITE/kafka`, which is reached through the other.
    pub async fn both(&self, from: Vec<String>, to: Vec<String>) -> Result<(ClientConfig, ClientConfig), Failure> {
        let service = |addresses: &[String]| addresses.iter().find(|address| address.contains('/')).cloned();
        let (services, source, target) = ((service(&from), service(&to)), self.source(from), self.target(to));
        let (service, core, option) = match &services {
            (None, None) => return Ok((source, target)),
            (Some(service), None) => (service, &target, "--to"),
            (None, Some(service)) => (service, &source, "--from"),
            _ => {
                return Err(
                    Failure::new("--from and --to both name an edge").next("give the core's brokers as one of them")
                );
            }
        };
        let edge = through_core(core.clone(), option, service).await?;
        Ok(if services.0.is_some() { (edge, target) } else { (source, edge) })
    }
}

/// Returns the settings of a client of `SITE/kafka`. `option` names the core.
async fn through_core(core: ClientConfig, option: &str, service: &str) -> Result<ClientConfig, Failure> {
    let operator = Operator(connect_to(core, option).await?);
    operator.check(service).await?;
    Ok(operator.client_config(service))
}

/// Parses the address of a broker, or `SITE/kafka`.
pub(super) fn broker_or_edge(text: &str) -> Result<String, String> {
    if matches!(check_service(text), Ok((_, KAFKA))) { Ok(text.to_owned()) } else { address::with_port(text) }
}

// The options of commands that need only the target.
#[derive(Debug, Clone, Args)]
#[command(mut_arg("bootstrap", |one| one.alias("to")), mut_arg("client_config", |one| one.alias("to-config")))]
pub(super) struct Target {
    #[command(flatten)]
    bootstrap: Bootstrap,
    /// Work on the copies at this edge; an edge of release 0.1.1 needs --expose kafka, or kafka=write for changes
    #[arg(long, value_name = "NAME")]
    edge: Option<String>,
}

impl Target {
    pub async fn client(&self) -> Result<Client, Failure> {
        let named = self.bootstrap.client().await?;
        match &self.edge {
            Some(edge) => connect::reach(Operator(named).client_config_for_copies(edge).await?, || None).await,
            None => Ok(named),
        }
    }
}

/// Connects to one of the two clusters. An error names its `option`.
pub(super) async fn connect_to(config: ClientConfig, option: &str) -> Result<Client, Failure> {
    connect::reach(config, || None).await.map_err(|failure| {
        failure.next(format!(
            "check the address in {option}; a cluster with TLS or logins also needs {option}-config FILE"
        ))
    })
}

#[derive(Debug, Clone, Args)]
pub(super) struct TuningOptions {
    /// Limit on the bytes sent per second, such as 500kB, 2MiB or 10Mbit; `tidemark mirror limit` changes it later
    #[arg(long, value_name = "RATE", value_parser = bytes_per_second)]
    bandwidth: Option<u64>,
    /// Serve Prometheus metrics at http://IP:PORT/metrics, without TLS or login
    #[arg(long, value_name = "IP:PORT")]
    metrics: Option<SocketAddr>,
}

impl TuningOptions {
    /// Sets the bandwidth limit, and starts to serve the metrics if that was requested.
    pub async fn apply(&self, bandwidth: &Bandwidth, metrics: &Metrics) -> Result<(), Failure> {
        bandwidth.set(self.bandwidth);
        let Some(address) = self.metrics else { return Ok(()) };
        #[allow(clippy::disallowed_methods, reason = "a standalone mirror never runs in a simulation")]
        let listener = tokio::net::TcpListener::bind(address).await.map_err(|cause| {
            Failure::new(format!("cannot serve metrics on {address}: {cause}"))
                .next("choose another port with --metrics")
        })?;
        tracing::info!("serving metrics at http://{}/metrics", listener.local_addr()?);
        let metrics = metrics.clone();
        tasks::spawn(
            TaskKind::Mirror,
            tidemark_bridge_http::serve_metrics(listener, Arc::new(move || metrics.encode())),
        );
        Ok(())
    }
}
