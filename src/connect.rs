//! Connects commands to a cluster, and provides their async runtime.

use std::{
    fmt::Display,
    future::Future,
    pin::{Pin, pin},
    time::Duration,
};

use clap::Args;
use tidemark_client::{Client, ClientConfig, ClientError};
pub(crate) use tidemark_operations::{BROKER_TIMEOUT, topic::all_topics};
use tidemark_system::Mutex;
use tokio::time::{Instant, timeout};

use crate::{address, client_file::ClientFile, failure::Failure, logging, output};

/// The options that select a cluster.
#[derive(Debug, Clone, Args)]
pub(crate) struct Bootstrap {
    /// The brokers to connect to first; one reachable broker is enough, and the port defaults to 9092 [default:
    /// 127.0.0.1:9092]
    #[arg(
        long,
        short,
        alias = "bootstrap-server",
        value_name = "HOST:PORT,…",
        env = "TIDEMARK_BOOTSTRAP",
        value_delimiter = ',',
        value_parser = address::with_port
    )]
    bootstrap: Vec<String>,
    /// A Kafka client.properties with TLS and login settings; its bootstrap.servers is the default for --bootstrap
    #[arg(long, value_name = "FILE", value_parser = ClientFile::read)]
    #[arg(env = "TIDEMARK_CLIENT_CONFIG", hide_env_values = true)]
    client_config: Option<ClientFile>,
}

const DEFAULT_ADDRESS: &str = "127.0.0.1:9092";
/// How long a connection attempt may take before the user sees a message.
const QUIET_MAX: Duration = Duration::from_secs(2);
/// How long a request is retried before the user sees why. An election takes less.
const RETRIES_QUIET_MAX: Duration = Duration::from_secs(5);
/// The time between two messages about retries.
const RETRY_NOTE_INTERVAL: Duration = Duration::from_secs(20);

impl Bootstrap {
    /// Whether the connections to a cluster use TLS, or stay on this machine.
    pub(crate) fn protects_passwords(&self, cluster: &tidemark_client::admin::ClusterDescription) -> bool {
        self.config().security().uses_tls() || cluster.brokers.iter().all(|broker| address::is_loopback(&broker.host))
    }

    /// Uses the given addresses, for commands that have their own options for them.
    pub(crate) fn of(bootstrap: Vec<String>) -> Self {
        Self { bootstrap, client_config: None }
    }

    /// Uses the settings of a client file.
    pub(crate) fn with_file(self, client_config: Option<ClientFile>) -> Self {
        Self { client_config, ..self }
    }

    pub(crate) async fn client(&self) -> Result<Client, Failure> {
        reach(self.config(), || None).await
    }

    /// Returns whether an address was given by an option, a variable or the client file.
    pub(crate) fn is_given(&self) -> bool {
        self.given().next().is_some()
    }

    /// Returns whether all addresses are in the comma-separated list.
    pub(crate) fn is_among(&self, addresses: &str) -> bool {
        self.addresses().all(|address| addresses.split(',').any(|other| other == address))
    }

    /// An empty environment variable counts as unset.
    fn given(&self) -> impl Iterator<Item = &str> {
        let addresses = match &self.client_config {
            Some(file) if self.bootstrap.iter().all(String::is_empty) => file.bootstrap(),
            _ => &self.bootstrap,
        };
        addresses.iter().map(String::as_str).filter(|address| !address.is_empty())
    }

    fn addresses(&self) -> impl Iterator<Item = &str> {
        self.given().chain((!self.is_given()).then_some(DEFAULT_ADDRESS))
    }

    pub(crate) fn config(&self) -> ClientConfig {
        let bootstrap = self.addresses().map(str::to_owned).collect();
        ClientConfig { bootstrap, ..self.client_config.clone().unwrap_or_default().config() }
    }
}

/// Connects for an interactive user. A closed port or another protocol fails at once. If a broker is slow to respond,
/// this prints a message and waits, unless `diagnose` returns a reason to give up.
pub(crate) async fn reach(config: ClientConfig, diagnose: impl Fn() -> Option<Failure>) -> Result<Client, Failure> {
    let addresses = config.bootstrap.join(", ");
    let mut first = pin!(Client::connect_once(config.clone()));
    let result = match timeout(QUIET_MAX, &mut first).await {
        Ok(result) => result,
        Err(_) => {
            if let Some(failure) = diagnose() {
                return Err(failure);
            }
            output::note(&format!("{addresses}: connected; waiting for a response"));
            first.await
        }
    };
    let client = match result {
        Ok(client) => client,
        Err(error @ (ClientError::Disconnected { .. } | ClientError::Timeout { .. } | ClientError::Kafka { .. }))
            if error.retryable() =>
        {
            output::note(&format!("{error}; trying again for up to {} s", config.retry.timeout.as_secs()));
            Client::connect(config).await?
        }
        Err(error) => return Err(error.into()),
    };
    client.observe_retries(note_retry);
    Ok(client)
}

/// Tells the user why a command waits. Many requests can wait at once, so they share the interval.
fn note_retry(error: &dyn Display, waited: Duration) {
    static NOTED_AT: Mutex<Option<Instant>> = Mutex::new(None);
    let mut noted_at = NOTED_AT.lock();
    if waited >= RETRIES_QUIET_MAX && noted_at.is_none_or(|at| at.elapsed() >= RETRY_NOTE_INTERVAL) {
        *noted_at = Some(Instant::now());
        output::note(&format!("{error}; still trying after {} s", waited.as_secs()));
    }
}

/// Awaits a request that a broker holds back while there is no controller, and tells the user if it takes long.
pub(crate) async fn from_controller<T>(request: impl Future<Output = T>) -> T {
    let mut request = pin!(request);
    if let Ok(response) = timeout(RETRIES_QUIET_MAX, &mut request).await {
        return response;
    }
    output::note("the controller has not responded yet; `tidemark cluster status` shows whether there is one");
    request.await
}

/// Runs a client command on two threads, so that compression and I/O overlap.
pub(crate) fn run<T>(command: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    run_pinned(pin!(command))
}

/// Commands with the same result share this, so the runtime is not compiled for each of them.
fn run_pinned<T>(command: Pin<&mut dyn Future<Output = Result<T, Failure>>>) -> Result<T, Failure> {
    logging::for_commands()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|cause| Failure::new(format!("cannot start threads: {cause}")))?;
    let result = runtime.block_on(command);
    // A normal shutdown would wait forever for a thread that is blocked on stdin.
    runtime.shutdown_background();
    result
}
