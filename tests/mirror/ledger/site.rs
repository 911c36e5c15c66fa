//! An edge that mirrors its topic to a core over a link. `kill -9` is a power cut for both.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};

use harness::{
    Broker, BrokerOptions, free_ports,
    rig::{Network, ProxyAddress, WALL_CLOCK, WallClock},
};
use rdkafka::{ClientConfig, config::RDKafkaLogLevel};
use tempfile::TempDir;
use tidemark_system::Mutex;

use crate::{mirror::pair::cli, mqtt::setup::with_ports};

pub const EDGE: usize = 1;
/// The core's place in the rig's network, and in the arrays of [`Site`].
pub const CORE: usize = 0;
const TOPICS: [&str; 2] = ["copy.t", "t"];

/// Where clients find the topic on one broker.
#[derive(Debug, Clone)]
pub struct Door {
    pub kafka: SocketAddr,
    pub http: SocketAddr,
    pub mqtt: SocketAddr,
    pub devices: SocketAddr,
    /// It is missing if a released program takes part.
    pub amqp: Option<SocketAddr>,
    pub topic: &'static str,
}

impl Door {
    fn of(broker: &Broker, side: usize) -> Self {
        let [http, mqtt, devices] = ["http", "mqtt", "device-mqtt"].map(|name| broker.port(name));
        let amqp = broker.printed().contains(" amqp=").then(|| broker.port("amqp"));
        Self { kafka: broker.kafka(), amqp, http, mqtt, devices, topic: TOPICS[side] }
    }

    /// Returns the settings of a librdkafka client that notices failures and new partitions quickly.
    pub fn config(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.kafka.to_string()).set_log_level(RDKafkaLogLevel::Emerg);
        config.set("reconnect.backoff.max.ms", "200").set("topic.metadata.refresh.interval.ms", "500");
        config.set("socket.timeout.ms", "3000").set("socket.connection.setup.timeout.ms", "1000");
        config
    }
}

pub struct Site {
    brokers: [Option<Broker>; 2],
    /// The options of each broker's next start.
    pub options: [BrokerOptions; 2],
    /// The same without what connects the edge to the core.
    pub unjoined: [BrokerOptions; 2],
    pub clocks: [WallClock; 2],
    /// The doors of both brokers, whose HTTP and MQTT ports change with each restart.
    pub doors: Arc<[Mutex<Door>; 2]>,
    pub network: Network,
    _fronts: [ProxyAddress; 2],
    _home: TempDir,
}

impl Site {
    /// The edge joins the core with a token if `joins`, and otherwise uses `--mirror-to`.
    pub fn start(joins: bool, programs: [&str; 2]) -> Self {
        let (home, network, ports) = (tempfile::tempdir().unwrap(), Network::start(), free_ports(3));
        let (front, link) = (network.front(CORE), home.path().join("link.properties"));
        fs::write(&link, "request.timeout.ms=1500").unwrap();
        let clock_file = |side: usize| home.path().join(format!("clock-{side}"));
        let clocks = [CORE, EDGE].map(|side| WallClock::right(&clock_file(side)));
        let [core, edge] = [CORE, EDGE].map(|side| {
            let options = BrokerOptions::new(programs[side])
                .data(home.path().join(format!("data-{side}")))
                .listen((Ipv4Addr::LOCALHOST, ports[side]).into());
            with_ports(if programs == [crate::program::BINARY; 2] {
                options.set("tidemark.amqp.listeners", "127.0.0.1:0")
            } else {
                options
            })
            .set("tidemark.mqtt.map", &format!("ledger/# {}", TOPICS[side]))
            .environment(WALL_CLOCK, clock_file(side))
            .set("log.retention.check.interval.ms", "200")
            .set("group.initial.rebalance.delay.ms", "0")
            .set("group.max.session.timeout.ms", "45000")
            .set("auto.create.topics.enable", "false")
        });
        let (edge_front, edge_port) = (network.front(CORE), SocketAddr::from((Ipv4Addr::LOCALHOST, ports[2])));
        edge_front.set_target(edge_port);
        let core = core
            .set("tidemark.edge.listener", &edge_port.to_string())
            .set("tidemark.edge.advertised", &edge_front.address().to_string());
        let core_options = core.argument("--advertise").argument(&front.address().to_string());
        let core = core_options.clone().start();
        front.set_target(core.kafka());
        let unjoined = [core_options.clone(), edge.clone()];
        let edge = match joins {
            true => edge
                .set("tidemark.join.token", &cli(&core, "edge invite copy").success())
                .set("tidemark.join.timeout.ms", "3000")
                .set("tidemark.join.proxy", "none"),
            false => edge
                .set("tidemark.mirror.to", &front.address().to_string())
                .set("tidemark.mirror.to.config", link.to_str().unwrap())
                .set("tidemark.mirror.prefix", "copy."),
        };
        let (options, edge) = ([core_options, edge.clone()], edge.start());
        cli(&edge, "topic create t -p 2").success();
        let doors = Arc::new([Door::of(&core, CORE), Door::of(&edge, EDGE)].map(Mutex::new));
        Self {
            brokers: [Some(core), Some(edge)],
            options,
            unjoined,
            clocks,
            doors,
            network,
            _fronts: [front, edge_front],
            _home: home,
        }
    }

    pub fn broker(&self, side: usize) -> &Broker {
        self.brokers[side].as_ref().unwrap()
    }

    /// Whether the brokers have a way in or out.
    pub fn has(&self, way: &str) -> bool {
        way != super::amqp::AMQP || self.door(CORE).amqp.is_some()
    }

    pub fn door(&self, side: usize) -> Door {
        self.doors[side].lock().clone()
    }

    /// Kills a broker, and returns its data directory.
    pub fn kill(&mut self, side: usize) -> PathBuf {
        let mut broker = self.brokers[side].take().unwrap();
        broker.kill();
        broker.data().to_owned()
    }

    /// Starts a broker that was killed.
    pub fn boot(&mut self, side: usize, options: BrokerOptions) {
        *self.doors[side].lock() = Door::of(self.brokers[side].insert(options.start()), side);
    }

    /// Kills a broker, calls `meanwhile`, and starts the broker again.
    pub fn restart(&mut self, side: usize, meanwhile: impl FnOnce(&WallClock)) {
        self.kill(side);
        meanwhile(&self.clocks[side]);
        self.boot(side, self.options[side].clone());
    }
}
