//! How commands reach a cluster, and the runtime they run in.

use std::{future::Future, pin::pin, time::Duration};

use clap::Args;
use tidemark_client::{Client, ClientConfig, ClientError};
use tokio::time::timeout;

use crate::{address, client_file::ClientFile, failure::Failure, logging, output};

/// Where the cluster is.
#[derive(Debug, Clone, Args)]
pub(crate) struct Bootstrap {
    /// Brokers to ask first; one that answers is enough. Without a port: 9092 [default: 127.0.0.1:9092]
    #[arg(
        long,
        short,
        value_name = "HOST:PORT,…",
        env = "TIDEMARK_BOOTSTRAP",
        value_delimiter = ',',
        value_parser = address::with_port
    )]
    bootstrap: Vec<String>,
    /// A Kafka client.properties with TLS and login settings; its bootstrap.servers is the default for --bootstrap
    #[arg(long, value_name = "FILE", env = "TIDEMARK_CLIENT_CONFIG", value_parser = ClientFile::read)]
    client_config: Option<ClientFile>,
}

/// Asked where nobody says where.
const NEAREST: &str = "127.0.0.1:9092";
/// How long one of several brokers may take to say what it has: the others' answers wait for it.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(3);
/// How long a person is left without a word.
const QUIET_MAX: Duration = Duration::from_secs(2);

impl Bootstrap {
    /// For commands that name several clusters.
    pub(crate) fn of(bootstrap: Vec<String>) -> Self {
        Self { bootstrap, client_config: None }
    }

    /// Uses the settings of a client file.
    pub(crate) fn with_file(self, client_config: Option<ClientFile>) -> Self {
        Self { client_config, ..self }
    }

    /// A client of the cluster.
    pub(crate) async fn client(&self) -> Result<Client, Failure> {
        reach(self.config(), || None).await
    }

    /// Whether somebody said where.
    pub(crate) fn is_given(&self) -> bool {
        self.given().next().is_some()
    }

    /// Whether all that was said is in a list such as this one.
    pub(crate) fn is_among(&self, addresses: &str) -> bool {
        self.addresses().all(|address| addresses.split(',').any(|other| other == address))
    }

    /// An empty variable in the environment says nothing.
    fn given(&self) -> impl Iterator<Item = &str> {
        let addresses = match &self.client_config {
            Some(file) if self.bootstrap.iter().all(String::is_empty) => file.bootstrap(),
            _ => &self.bootstrap,
        };
        addresses.iter().map(String::as_str).filter(|address| !address.is_empty())
    }

    fn addresses(&self) -> impl Iterator<Item = &str> {
        self.given().chain((!self.is_given()).then_some(NEAREST))
    }

    /// Settings of a client of the cluster.
    pub(crate) fn config(&self) -> ClientConfig {
        let bootstrap = self.addresses().map(str::to_owned).collect();
        ClientConfig { bootstrap, ..self.client_config.clone().unwrap_or_default().config() }
    }
}

/// A client of a cluster for a person who waits for it. Where nobody listens, or whoever does is no broker, that is said at once; a
/// broker that does not answer yet is waited for, and that is said, too. `hopeless` may know better that it never will.
pub(crate) async fn reach(config: ClientConfig, hopeless: impl Fn() -> Option<Failure>) -> Result<Client, Failure> {
    let addresses = config.bootstrap.join(", ");
    let mut first = pin!(Client::connect_once(config.clone()));
    let answered = match timeout(QUIET_MAX, &mut first).await {
        Ok(answered) => answered,
        Err(_) => {
            if let Some(failure) = hopeless() {
                return Err(failure);
            }
            output::note(&format!("{addresses}: connected, and there is no answer yet; waiting for one"));
            first.await
        }
    };
    match answered {
        Ok(client) => Ok(client),
        Err(error @ (ClientError::Disconnected { .. } | ClientError::Timeout { .. } | ClientError::Kafka { .. }))
            if error.retryable() =>
        {
            output::note(&format!("{error}; trying again for up to {} s", config.retry.timeout.as_secs()));
            Ok(Client::connect(config).await?)
        }
        Err(error) => Err(error.into()),
    }
}

/// Runs a client command to its end. Two threads: one packs or unpacks records while the other moves bytes.
pub(crate) fn run<T>(command: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    logging::for_commands()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|cause| Failure::new(format!("cannot start threads: {cause}")))?;
    let result = runtime.block_on(command);
    // a thread that waits for stdin would be waited for without end
    runtime.shutdown_background();
    result
}
