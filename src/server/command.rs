//! The arguments of `tidemark server`, and what it prints.

use std::{io::Write, path::PathBuf, sync::Arc};

use clap::Args;
use tidemark_server::api::Loggers;
use tokio::time::Instant;

use super::{banner::Banner, flags};
use crate::{
    assembly::{Machine, assemble},
    failure::Failure,
    key_value::key_value,
    logging::{self, LogFormat},
    signals,
};

const EXAMPLES: &str = "\
Examples:
  tidemark server                                 data in ./tidemark-data, Kafka on 127.0.0.1:9092, HTTP on 127.0.0.1:8080
  tidemark server --listen 127.0.0.1:0 --no-http  a free port, which the line `listening kafka=…` names
  tidemark server --node-id 1 --data d1 --listen 10.0.0.1:9092 --voters 1@10.0.0.1:9093,2@10.0.0.2:9093,3@10.0.0.3:9093 --allow-plaintext
  tidemark server --data d1 --voters 1@10.0.0.1:9093 --allow-plaintext   turns a single broker into a cluster that others can join
  tidemark server --mqtt 127.0.0.1:1883           also an MQTT broker, whose messages are in the topic mqtt
  tidemark server --mosquitto-config /etc/mosquitto/mosquitto.conf --check   shows what is applied
  tidemark server --config server.properties --set log.retention.hours=24
  tidemark server --config server.properties --check   exit code 1 for an invalid or unknown setting
  tidemark server --edge-listen 0.0.0.0:7443 --edge-advertise core.example:7443   a core that edges can join
  tidemark server --join TOKEN --expose kafka --expose hmi=127.0.0.1:8081          an edge
  tidemark server --mirror-to core.example:9092 --mirror-topics 'sensors.*,events' --mirror-prefix plant-7.
  tidemark server --listen 0.0.0.0:9092 --advertise edge-7.example:9092 --allow-plaintext

Settings come from --config, then --env, then --set, then the flags; the later one wins. Exit codes: 0 stopped by SIGTERM or Ctrl-C, \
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
    /// Where MQTT clients connect; mqtts://HOST:PORT uses TLS; may be repeated
    #[arg(long, value_name = "HOST:PORT")]
    pub mqtt: Vec<String>,
    /// Map MQTT topics to a topic and a key, as in 'plant/{site}/{machine}/# plant-{site} {machine}'; may be repeated
    #[arg(long, value_name = "RULE")]
    pub mqtt_map: Vec<String>,
    /// In a core, show the MQTT topics of each edge below its name, and let clients publish to them
    #[arg(long)]
    pub mqtt_sites: bool,
    /// Take the listeners, passwords, ACLs and bridges of a mosquitto.conf
    #[arg(long, value_name = "FILE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub mosquitto_config: Option<String>,
    /// Where AMQP 1.0 and JMS clients connect, such as 127.0.0.1:5672; may be repeated
    #[arg(long, value_name = "HOST:PORT")]
    pub amqp: Vec<String>,
    /// Where STOMP clients connect, such as 127.0.0.1:61613; may be repeated
    #[arg(long, value_name = "HOST:PORT")]
    pub stomp: Vec<String>,
    /// The topic for an address of AMQP or STOMP, such as 'orders/new orders' or 'jms/* jms.*'; may be repeated
    #[arg(long, value_name = "RULE")]
    pub amqp_map: Vec<String>,
    /// Where registered devices connect with AMQP 1.0; may be repeated
    #[arg(long, value_name = "HOST:PORT")]
    pub device_amqp: Vec<String>,
    /// Where registered devices connect with MQTT; may be repeated
    #[arg(long, value_name = "HOST:PORT")]
    pub device_mqtt: Vec<String>,
    /// An HTTP port with only the routes for registered devices, which --http also has; may be repeated
    #[arg(long, value_name = "HOST:PORT")]
    pub device_http: Vec<String>,
    /// The data directory [default: tidemark-data]
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// The store for old records and recovery points: s3://BUCKET/PREFIX or file:///PATH
    #[arg(long, value_name = "URL")]
    pub remote: Option<String>,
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
    /// Keep the mirror's state in PREFIX__mirror_state instead of the topic that all mirrors share
    #[arg(long)]
    pub mirror_own_state: bool,
    /// Accept edges on this port, which makes the broker part of a core
    #[arg(long, value_name = "HOST:PORT")]
    pub edge_listen: Option<String>,
    /// The addresses that edges are given [default: the port for edges]
    #[arg(long, value_name = "HOST:PORT,…")]
    pub edge_advertise: Option<String>,
    /// Join a core with the token of `tidemark edge invite`; later starts do not need it
    #[arg(long, value_name = "TOKEN", env = "TIDEMARK_JOIN", hide_env_values = true)]
    pub join: Option<String>,
    /// Take that token from a file
    #[arg(long, value_name = "FILE", conflicts_with = "join")]
    pub join_file: Option<PathBuf>,
    /// Reach the core through this HTTP proxy, or `none` [default: HTTPS_PROXY]
    #[arg(long, value_name = "URL")]
    pub join_proxy: Option<String>,
    /// Let the core configure this site with `tidemark edge apply`
    #[arg(long)]
    pub managed: bool,
    /// Let the core issue and renew the certificate of the ports with TLS, and keep it in this file
    #[arg(long, value_name = "FILE")]
    pub join_certificate: Option<String>,
    /// Offer a service over the link: NAME=HOST:PORT, kafka, or kafka=write; may be repeated
    #[arg(long, value_name = "SERVICE")]
    pub expose: Vec<String>,
    /// Open a local port that leads to a service, as in core/erp=127.0.0.1:8443; may be repeated
    #[arg(long, value_name = "SERVICE=HOST:PORT")]
    pub import: Vec<String>,
    /// Settings with Kafka's key names, in the form of server.properties
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Also read settings from variables: KAFKA_NUM_PARTITIONS is num.partitions, TIDEMARK_A_B is tidemark.a.b
    #[arg(long)]
    pub env: bool,
    /// Do that with the defaults of Apache Kafka's image, which listens on all addresses without TLS
    #[arg(long, env = "TIDEMARK_CONTAINER")]
    pub container: bool,
    /// Only check the settings; this works beside a running broker
    #[arg(long, alias = "dry-run")]
    pub check: bool,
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
        // An edge keeps the lines from its start, and any other broker soon ends this.
        tidemark_system::recent_log::keep(true);
        let loggers = logging::for_server(&self.log, self.log_format)?;
        let runtime = runtime()?;
        // A failed start leaves tasks behind. The end of their timers would make them panic, which would hide the error.
        runtime.block_on(self.serve(loggers)).inspect_err(|_| std::mem::forget(runtime))
    }

    async fn serve(self, loggers: Loggers) -> Result<(), Failure> {
        let begun = Instant::now();
        let mut settings = flags::gather(&self)?;
        if self.check {
            return super::check::run(settings, self.json);
        }
        settings.loggers = Arc::new(loggers);
        super::systemd::feed_watchdog();
        settings.when_recovered = Some(super::systemd::notify_waiting);
        let Some(assembly) = assemble(settings, Machine::real(), signals::watch()?).await? else { return Ok(()) };
        let banner = Banner::new(&assembly.config, assembly.kafka(), assembly.http(), begun.elapsed());
        let banner = Banner { edges: assembly.edges(), optional_ports: assembly.optional_ports().to_vec(), ..banner };
        // The broker keeps running if stdout is closed.
        let mut out = std::io::stdout().lock();
        let printed = if self.json { writeln!(out, "{}", banner.object()) } else { write!(out, "{banner}") };
        let _ = printed.and_then(|()| out.flush());
        drop(out);
        super::systemd::notify_serving();
        assembly.run().await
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
