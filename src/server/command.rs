//! The arguments of `tidemark server`, and the order of startup and shutdown.

use std::{io::Write, net::Ipv4Addr, path::PathBuf, sync::Arc};

use clap::Args;
use tidemark_server::{
    api::Loggers,
    auth::Principal,
    node::{Node, RunError, StartError},
    os::{disk, random::Random},
};
use tokio::time::Instant;

use super::{
    banner::Banner,
    bound::{self, BoundPorts},
    connector::connector,
    http::{self, StartingPort},
    http_host,
    mirror::{self, EmbeddedMirror},
    settings::{self, Settings},
};
use crate::{
    clock,
    failure::{EXIT_DISK, Failure},
    key_value::key_value,
    logging::{self, LogFormat},
    runtime::block_on,
    signals,
};

const EXAMPLES: &str = "\
Examples:
  tidemark server                                 data in ./tidemark-data, Kafka on 127.0.0.1:9092, HTTP on 127.0.0.1:8080
  tidemark server --listen 127.0.0.1:0 --no-http  a free port, which the line `listening kafka=…` names
  tidemark server --node-id 1 --data d1 --listen 10.0.0.1:9092 --voters 1@10.0.0.1:9093,2@10.0.0.2:9093,3@10.0.0.3:9093 --allow-plaintext
  tidemark server --data d1 --voters 1@10.0.0.1:9093 --allow-plaintext   turns a single broker into a cluster that others can join
  tidemark server --config server.properties --set log.retention.hours=24
  tidemark server --mirror-to core.example:9092 --mirror-topics 'sensors.*,events' --mirror-prefix plant-7.
  tidemark server --listen 0.0.0.0:9092 --advertise edge-7.example:9092 --allow-plaintext

Settings come from --config, then --set, then the flags; the later one wins. Exit codes: 0 stopped by SIGTERM or Ctrl-C, \
1 did not start, 74 a write or a sync of the disk failed, 130 a second signal.

With --json, one line on stdout once clients can connect; `http` is null with --no-http:
  {\"node\":1,\"kafka\":\"127.0.0.1:9092\",\"http\":\"127.0.0.1:8080\",\"data\":\"/srv/tidemark-data\",\"ready_ms\":7.3}";

/// Runs a broker until Ctrl-C
///
/// Existing Kafka clients work unchanged. Every acknowledged record survives kill -9 and a power cut.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Server {
    /// Where Kafka clients connect; port 0 picks a free one [default: 127.0.0.1:9092]
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// Where HTTP clients connect [default: 127.0.0.1:8080]
    #[arg(long, value_name = "HOST:PORT")]
    pub http: Option<String>,
    /// Disable the HTTP port
    #[arg(long, conflicts_with = "http")]
    pub no_http: bool,
    /// The data directory [default: tidemark-data]
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// The address that Kafka clients are given [default: the listener]
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise: Option<String>,
    /// The broker's id, which is stored in the data directory [default: 1]
    #[arg(long, value_name = "N")]
    pub node_id: Option<i32>,
    /// Where other brokers connect; makes this broker part of a cluster [default: its own entry in --voters]
    #[arg(long, value_name = "HOST:PORT")]
    pub raft: Option<String>,
    /// The 1, 3 or 5 voters of a new cluster, the same list on each broker; in an existing cluster, the brokers to
    /// contact first
    #[arg(long, value_name = "ID@HOST:PORT,…")]
    pub voters: Option<String>,
    /// Copy topics to this cluster; a Tidemark gets them at the same offsets
    #[arg(long, value_name = "HOST:PORT,…")]
    pub mirror_to: Option<String>,
    /// Which topics are copied: regular expressions for whole names [default: .*]
    #[arg(long, value_name = "REGEX,…")]
    pub mirror_topics: Option<String>,
    /// The prefix for the names of mirrored topics
    #[arg(long, value_name = "PREFIX")]
    pub mirror_prefix: Option<String>,
    /// How topics are copied: exact keeps offsets, relay appends to any Kafka topic, auto chooses for each [default: auto]
    #[arg(long, value_name = "MODE")]
    pub mirror_mode: Option<String>,
    /// A client.properties with TLS and login settings for the mirror's target
    #[arg(long, value_name = "FILE")]
    pub mirror_to_config: Option<String>,
    /// Limit on the bytes that the mirror sends per second, such as 500kB, 2MiB or 10Mbit
    #[arg(long, value_name = "RATE")]
    pub mirror_bandwidth: Option<String>,
    /// Settings with Kafka's key names, in the form of server.properties
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// One setting; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    pub set: Vec<(String, String)>,
    /// Allow ports without TLS on addresses that other machines can reach
    #[arg(long)]
    pub allow_plaintext: bool,
    /// Print the addresses as JSON once the broker is ready
    #[arg(long)]
    pub json: bool,
    /// The format of the log on stderr
    #[arg(long, value_enum, default_value_t)]
    pub log_format: LogFormat,
    /// The log level: error, warn, info, debug, trace, or a filter such as info,tidemark_server::net=debug
    #[arg(long, value_name = "LEVEL", env = "TIDEMARK_LOG", default_value = "info")]
    pub log: String,
}

impl Server {
    /// Serves until a signal.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let loggers = logging::for_server(&self.log, self.log_format)?;
        block_on(&runtime()?, self.serve(loggers))
    }

    async fn serve(self, loggers: Loggers) -> Result<(), Failure> {
        let begun = Instant::now();
        let settings = settings::gather(&self)?;
        let stopped = signals::watch()?;
        let Some(mut config) = settings.resolve_patiently(&stopped).await? else { return Ok(()) };
        config.api.loggers = Arc::new(loggers);
        let (mut bridge, login_required) = settings.bridge(config.net.request_bytes_max)?;
        // The temporary directory may be in memory, or missing in a container.
        bridge.spool_directory = Some(config.storage.dir.clone());
        settings.report(&config);
        let mirroring = EmbeddedMirror::resolve(config.mirror.as_ref())?;
        let BoundPorts { kafka, http, raft } = bound::bind(&config)?;
        let (kafka, addresses): (Vec<_>, Vec<_>) = kafka.into_iter().unzip();
        let disk = disk::for_broker(&config.storage.dir).map_err(Failure::new)?;
        let (registry, (http, http_address)) = (Node::new_registry(), http.unzip());
        let http = http.map(|port| StartingPort::open(port, config.security.http.tls.clone(), registry.clone()));
        let started = Node::start_with(disk, &config, (kafka, raft), clock::shared(), Random::os(), registry);
        let mut given_up = stopped.clone();
        let node = tokio::select! {
            started = started => started.map_err(|error| not_started(&error, &settings))?,
            // A broker that is waiting for its cluster can stop at once, because it has acknowledged nothing yet.
            _ = given_up.wait_for(|stop| *stop) => return Ok(()),
        };
        let http = match http {
            Some(starting) => starting.close().await,
            None => None,
        };
        let banner = Banner::new(&config, &addresses, http_address, begun.elapsed());
        // The broker keeps running if stdout is closed.
        let mut out = std::io::stdout().lock();
        let printed = if self.json { writeln!(out, "{}", banner.object()) } else { write!(out, "{banner}") };
        let _ = printed.and_then(|()| out.flush());
        drop(out);
        let brokers = |principal| connector(&node.local_connector(), principal, Ipv4Addr::LOCALHOST.into());
        let metrics_page = mirror::metrics_page(mirroring.as_ref(), node.metrics_page());
        if let Some(mirroring) = mirroring {
            mirroring.begin(brokers(Principal::broker()), stopped.clone());
        }
        // Without HTTP the host is dropped, which closes the connections that other bridges open to this one.
        let host = http_host::host(&node, &config, login_required);
        let http = http.map(|listener| (listener, host));
        let http = http::run(http, node.local_connector(), bridge, metrics_page, stopped);
        node.run(http).await.map_err(ended)
    }
}

/// Starts one thread for each core, and at least two.
pub(super) fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(std::thread::available_parallelism().map_or(2, |cores| cores.get().max(2)))
        .enable_all()
        .build()
        .map_err(|cause| Failure::new(format!("cannot start threads: {cause}")))
}

fn not_started(error: &StartError, settings: &Settings) -> Failure {
    match error {
        StartError::UnsafeSettings(errors) => settings.refused_all(errors),
        _ => Failure::new(format!("the broker did not start: {error}")),
    }
}

fn ended(error: RunError) -> Failure {
    match error {
        RunError::Disk(_) => Failure::new(error).code(EXIT_DISK).next(
            "look at the disk (dmesg, SMART, free space); then start again: everything acknowledged is recovered from the journal",
        ),
        other => Failure::new(other),
    }
}
