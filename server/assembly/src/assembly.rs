//! The order in which the parts start and stop.

use std::{net::SocketAddr, sync::Arc};

use futures_util::{
    FutureExt,
    future::{BoxFuture, OptionFuture, join, join3},
};
use tidemark_bridge_http::{BridgeConfig, DeviceRoutes, Embedding, Host, MetricsPage};
use tidemark_client::wire::mqtt::DEFAULT_TOPIC;
use tidemark_devices::DeviceService;
use tidemark_mqtt::{Finding, MosquittoConfig};
use tidemark_server::{
    api::DeviceRequest,
    config::{Config, PortKind},
    node::{Node, RunError, StartError},
    os::{disk, network::Listener},
    transport::Dependencies,
};
use tokio::sync::{mpsc, watch};

use super::{
    Machine, Settings,
    amqp::{EmbeddedAmqp, start_router},
    bound::{self, BoundPorts},
    connector::LocalClients,
    devices,
    disk::DiskKeeper,
    gateway_ports::GatewayPorts,
    health,
    http::{self, StartingPort},
    http_host,
    link::EmbeddedLink,
    link_host::LinkHost,
    local_broker::ThisBroker,
    mirror::{self, EmbeddedMirror},
    mosquitto,
    mqtt::{EmbeddedMqtt, raise_limits},
    probe::Probe,
    routes, store,
    tables::Tables,
};
use crate::failure::{EXIT_DISK, Failure};

/// A broker that is ready, with a bridge and a mirror that begin with [`Self::run`].
pub struct Assembly {
    #[doc(hidden)]
    pub config: Config,
    clients: LocalClients,
    node: Node,
    kafka: Vec<SocketAddr>,
    http: Option<(Listener, SocketAddr)>,
    bridge: BridgeConfig,
    login_required: Option<bool>,
    mirror: Option<EmbeddedMirror>,
    optional_ports: Vec<(&'static str, SocketAddr)>,
    devices: (Arc<DeviceService>, mpsc::UnboundedReceiver<Box<DeviceRequest>>),
    /// Resolves when the edge link, the optional ports and the work on the disk have stopped.
    link: BoxFuture<'static, ()>,
    edges: Option<SocketAddr>,
    metrics_page: MetricsPage,
    probe: Arc<Probe>,
    stopped: watch::Receiver<bool>,
}

/// Checks the settings, opens the ports and starts the broker. Returns `None` if `stopped` turns true before the broker
/// is ready. The call blocks on the disk.
///
/// # Errors
/// A setting is invalid, a port cannot be opened, or the broker did not start.
pub async fn assemble(
    mut settings: Settings,
    machine: Machine,
    mut stopped: watch::Receiver<bool>,
) -> Result<Option<Assembly>, Failure> {
    let file = complete(&mut settings)?;
    let Some(mut config) = settings.resolve_patiently(&stopped).await? else { return Ok(None) };
    mosquitto::add_ports(&file, &settings, &mut config)?;
    mosquitto::report(&file);
    (config.api.loggers, config.when_recovered) = (settings.loggers.clone(), settings.when_recovered.unwrap_or(|| ()));
    config.controller.check_setting = crate::mqtt_rules::check_setting;
    config.controller.open_clock = tidemark_query::open_clock;
    config.partitions.open_clock = tidemark_query::open_clock;
    let (mut bridge, login_required) = settings.bridge(config.net.request_bytes_max)?;
    // The temporary directory may be in memory, or missing in a container.
    bridge.spool_directory = Some(config.storage.dir.clone());
    settings.report(&config);
    store::open(&settings, &mut config, &machine)?;
    let mirror = EmbeddedMirror::resolve(config.mirror.as_ref(), &machine)?;
    let BoundPorts { kafka, http, raft, mut optional } = bound::bind(&config, &*machine.network)?;
    let optional_ports = optional.iter().map(|(port, _)| (port.kind.name(), port.address)).collect();
    let has_mqtt = optional.iter().any(|(port, _)| port.kind == PortKind::Mqtt) || !file.listeners.is_empty();
    config.controller.ordered_topic = has_mqtt.then_some(DEFAULT_TOPIC);
    let device_http: Vec<_> = optional.extract_if(.., |(port, _)| port.kind == PortKind::DeviceHttp).collect();
    let link = EmbeddedLink::resolve(&settings, &config, &machine)?;
    let amqp = EmbeddedAmqp::resolve(&settings, &mut optional, &bridge)?;
    let mqtt = EmbeddedMqtt::resolve(&settings, optional, file, &bridge, &machine)?;
    let of_devices = settings.interpret(devices::config)?;
    let (listeners, kafka): (Vec<_>, Vec<_>) = kafka.into_iter().unzip();
    let disk = machine.disk.clone().map_or_else(|| disk::for_broker(&config.storage.dir), Ok).map_err(Failure::new)?;
    let (registry, (http, http_address)) = (Node::new_registry(), http.unzip());
    let http = http.map(|port| StartingPort::open(port, config.security.http.tls.clone(), registry.clone()));
    let dependencies = Dependencies { random: machine.random.clone(), dialer: machine.network.clone() };
    let started = Node::start_with(disk, &config, (listeners, raft), machine.clock.clone(), dependencies, registry);
    let node = tokio::select! {
        started = started => started.map_err(|error| not_started(&error, &settings))?,
        // A broker that is waiting for its cluster can stop at once, because it has acknowledged nothing yet.
        _ = stopped.wait_for(|stop| *stop) => return Ok(None),
    };
    let mqtt = mqtt.map(|mqtt| (mqtt, node.mqtt_requests()));
    let clients = LocalClients { brokers: node.local_connector(), environment: machine.environment() };
    let probe = Arc::new(Probe::new(node.local_state(), clients.clone(), config.metrics_names_max));
    let tables = Tables::new(probe.clone(), clients.clone(), &config, machine.network.clone());
    let losses = probe.losses.clone();
    let history = mqtt.as_ref().map(|(mqtt, _)| mqtt.history());
    let keeper = DiskKeeper::new(probe.clone(), link.running.clone(), history, of_devices.topics.clone());
    let this = ThisBroker::new(&node, &config, clients.clone(), machine.clock.clone(), link.running.clone(), losses);
    let devices = (DeviceService::new(Arc::new(this), of_devices), node.device_requests());
    let gateway = GatewayPorts { node: &node, config: &config, clients: &clients, stopped: &stopped };
    let router = start_router(devices.0.broker().clone(), &gateway);
    let parts = (Arc::downgrade(&devices.0), Arc::downgrade(&router));
    let mut host = LinkHost::new(&node, &config, (clients.clone(), machine), probe.clone(), parts);
    host.serve_core(node.local_link(), &settings, &config, has_mqtt);
    await_takeover(&mut host, &config);
    if let Err(failure) = link.check_role(&settings, host.has_joined()) {
        return node.run(async {}.boxed()).await.map_err(ended).and(Err(failure));
    }
    let (of_broker, of_link) = (node.metrics_page(), link.metrics_page());
    let metrics_page = mirror::metrics_page(mirror.as_ref(), move || of_broker() + &of_link());
    let edges = link.port.as_ref().map(|(_, address)| *address);
    let mut link = link.start(host, stopped.clone()).await?;
    for (port, listener) in device_http {
        let routes = DeviceRoutes { service: devices.0.clone(), is_exclusive: true };
        let host = Host { tls: devices::tls(&port), ..Host::default() };
        let port =
            (bound::listen(&port, listener)?, Embedding { host, devices: Some(routes), probe: Some(probe.clone()) });
        let served = http::run(Some(port), clients.clone(), bridge.clone(), metrics_page.clone(), stopped.clone());
        link = join(link, served.boxed()).map(drop).boxed();
    }
    if let Some((mqtt, requests)) = mqtt {
        link = join(link, mqtt.start(requests, &gateway, devices.0.clone()).await?).map(drop).boxed();
    }
    if let Some(amqp) = amqp {
        link = join(link, amqp.start(&gateway, devices.0.clone(), router).await?).map(drop).boxed();
    }
    let link = join3(link, keeper.run(stopped.clone()).boxed(), tables.run(stopped.clone())).map(drop).boxed();
    let http = match http {
        Some(starting) => starting.close().await.zip(http_address),
        None => None,
    };
    Ok(Some(Assembly {
        config,
        clients,
        node,
        kafka,
        http,
        bridge,
        login_required,
        mirror,
        link,
        edges,
        optional_ports,
        devices,
        metrics_page,
        stopped,
        probe,
    }))
}

/// Lets groups wait at the start until the link ends that wait. In a cluster, the link runs on one broker only.
fn await_takeover(host: &mut LinkHost, config: &Config) {
    let state = &host.probe.state;
    if host.has_joined()
        && !config.link.start_wait.is_zero()
        && state.image().brokers().count() == 1
        && state.set_awaits_takeover(true)
    {
        host.start_wait = config.link.start_wait;
    }
}

/// Adds the settings that follow from a `mosquitto.conf` or from other settings.
fn complete(settings: &mut Settings) -> Result<MosquittoConfig, Failure> {
    crate::site_certificate::prepare(settings)?;
    mosquitto::read(settings).and_then(|file| raise_limits(settings).map(|()| file))
}

/// Checks the settings and the files that they name, without a port and without the data directory. `findings` gets the
/// result for each line of a `mosquitto.conf`.
#[doc(hidden)]
pub fn check(settings: &mut Settings, findings: &mut Vec<Finding>) -> Result<(), Failure> {
    let _certificate = crate::site_certificate::divert(settings)?;
    let file = complete(settings)?;
    findings.clone_from(&file.findings);
    let mut config = Config::resolve(&settings.values).map_err(|error| settings.refused(error.key(), &error))?;
    mosquitto::add_ports(&file, settings, &mut config)?;
    if !config.unapplied.unsafe_to_ignore.is_empty() {
        return Err(settings.refused_all(&config.unapplied.unsafe_to_ignore));
    }
    let machine = Machine::without_ports();
    store::open(settings, &mut config, &machine)?;
    let (bridge, _) = settings.bridge(config.net.request_bytes_max)?;
    settings.interpret(devices::config)?;
    EmbeddedMirror::resolve(config.mirror.as_ref(), &machine)?;
    EmbeddedLink::resolve(settings, &config, &machine)?;
    let mut optional = bound::bind(&config, &*machine.network)?.optional;
    optional.retain(|(port, _)| port.kind != PortKind::DeviceHttp);
    EmbeddedAmqp::resolve(settings, &mut optional, &bridge)?;
    EmbeddedMqtt::resolve(settings, optional, file, &bridge, &machine)?;
    settings.report(&config);
    match config.unknown.len() {
        0 => Ok(()),
        count => {
            Err(Failure::new(format!("the broker would start, but would ignore {count} of the settings as unknown"))
                .next("correct or remove them; docs/settings.md lists all"))
        }
    }
}

impl Assembly {
    /// Returns the address of each Kafka listener.
    pub fn kafka(&self) -> &[SocketAddr] {
        &self.kafka
    }

    /// Returns the address of the HTTP port, if there is one.
    pub fn http(&self) -> Option<SocketAddr> {
        self.http.as_ref().map(|(_, address)| *address)
    }

    /// Returns the address of the port for edges, if there is one.
    pub fn edges(&self) -> Option<SocketAddr> {
        self.edges
    }

    /// Returns the ports for MQTT, AMQP, STOMP and devices, each with the name of its kind.
    pub fn optional_ports(&self) -> &[(&'static str, SocketAddr)] {
        &self.optional_ports
    }

    /// Serves, mirrors and routes until `stopped` turns true, and then shuts down cleanly.
    ///
    /// # Errors
    /// The disk failed, or another process has the broker's id.
    pub async fn run(self) -> Result<(), Failure> {
        let Self { config, clients, node, http, bridge, login_required, mirror, link, metrics_page, stopped, .. } =
            self;
        let link = join(link, health::run(self.probe.clone(), mirror.is_some(), stopped.clone()));
        let last_losses = health::record_last_losses(self.probe.clone());
        let link = link.then(|_| last_losses);
        let link = join(link, store::run(node.tiering(), self.probe.clone(), &clients, stopped.clone()));
        let repair = config.cluster.as_ref().map(|_| crate::repair::run(self.probe.clone(), stopped.clone()).boxed());
        let link = join(link, OptionFuture::from(repair));
        if let Some(mirror) = mirror {
            mirror.begin(&clients, node.local_state(), stopped.clone());
        }
        // Without HTTP the host is dropped, which closes the connections that other bridges open to this one.
        let host = http_host::host(&node, &config, clients.clone(), login_required);
        let routes = routes::run(node.local_routes(), &clients, stopped.clone());
        let (service, requests) = self.devices;
        let shared = DeviceRoutes { service: service.clone(), is_exclusive: false };
        let probe = self.probe;
        let http = http.map(|(listener, _)| (listener, Embedding { host, devices: Some(shared), probe: Some(probe) }));
        let served = join3(http::run(http, clients.clone(), bridge, metrics_page, stopped).boxed(), routes, link);
        node.run(devices::run(&service, requests, served.map(drop).boxed()).boxed()).await.map_err(ended)
    }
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
