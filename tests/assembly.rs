//! Runs an edge and a core in this process, on machines whose disk, clock, randomness and network the test provides.

use std::{collections::HashMap, io, net::SocketAddr, sync::Arc};

use futures_util::future::BoxFuture;
use harness::wait::TIMEOUT;
use tidemark::assembly::{Machine, Network, Settings, assemble};
use tidemark_client::{Client, ClientConfig, Connector, Event, TopicReader, TopicReaderConfig};
use tidemark_server::{
    os::{
        clock::Clock,
        disk::sim::SimDisk,
        network::{InProcessConnector, Listener, in_process},
        random::Random,
    },
    transport::{Dialer, Wire},
};
use tidemark_system::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::watch,
    task::JoinHandle,
    time::{Duration, sleep, timeout},
};

const NOW_MS: i64 = 1_234_567_890_123;

/// Ports in memory. Nothing listens at their addresses over TCP.
#[derive(Debug, Clone, Default)]
struct Memory(Arc<Mutex<HashMap<String, InProcessConnector>>>);

impl Memory {
    async fn connect(self, address: String) -> io::Result<Box<dyn Wire>> {
        let port = self.0.lock().get(&address).cloned().ok_or(io::ErrorKind::ConnectionRefused)?;
        Ok(Box::new(port.connect().await?))
    }

    async fn client(&self, address: &str) -> Client {
        Client::connect(ClientConfig { connector: self.connector(), ..ClientConfig::new([address]) }).await.unwrap()
    }
}

impl Dialer for Memory {
    fn dial(&self, host: String, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Wire>>> {
        Box::pin(self.clone().connect(format!("{host}:{port}")))
    }
}

impl Network for Memory {
    fn reserve(&self, address: SocketAddr) -> io::Result<Listener> {
        let (listener, port) = in_process();
        self.0.lock().insert(address.to_string(), port);
        Ok(listener)
    }

    fn connector(&self) -> Connector {
        let network = self.clone();
        Connector::new(move |address| network.clone().connect(address))
    }
}

/// Starts the broker at `127.0.0.HOST`, which runs until `stopped` turns true.
fn start(network: &Memory, host: u8, more: &[(&str, &str)], stopped: &watch::Receiver<bool>) -> JoinHandle<()> {
    let mut settings = Settings::default();
    settings.set("listeners", &format!("127.0.0.{host}:1"));
    settings.set("tidemark.http.listener", &format!("127.0.0.{host}:2"));
    settings.set("log.dirs", "/data");
    more.iter().for_each(|(key, value)| settings.set(key, value));
    let machine = Machine {
        disk: Some(Arc::new(SimDisk::new())),
        clock: Clock::manual(NOW_MS),
        random: Random::seeded(host.into()),
        network: Arc::new(network.clone()),
    };
    let stopped = stopped.clone();
    tokio::spawn(async { assemble(settings, machine, stopped).await.unwrap().unwrap().run().await.unwrap() })
}

/// Posts a record at an edge, reads it in a core of two brokers, and returns the edge's cluster id.
async fn post_and_read() -> String {
    let (network, (stop, stopped)) = (Memory::default(), watch::channel(false));
    let core =
        |id, raft| [("node.id", id), ("tidemark.raft.listener", raft), ("controller.quorum.voters", "1@127.0.0.1:3")];
    let brokers = [
        start(&network, 1, &core("1", "127.0.0.1:3"), &stopped),
        start(&network, 2, &core("2", "127.0.0.2:3"), &stopped),
        start(&network, 7, &[("tidemark.mirror.to", "127.0.0.2:1"), ("tidemark.mirror.prefix", "site.")], &stopped),
    ];
    let edge = network.client("127.0.0.7:1").await;
    let (mut http, mut response) = (network.clone().connect("127.0.0.7:2".to_owned()).await.unwrap(), String::new());
    let post = "POST /v1/streams/t/records HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 2\r\n\r\nhi";
    http.write_all(post.as_bytes()).await.unwrap();
    http.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 201"), "{response}");

    let core = network.client("127.0.0.1:1").await;
    let report = loop {
        match tidemark_mirror::status(&core, &["site.t"]).await.ok().and_then(|mut all| all.pop()?.report) {
            Some(report) => break report,
            None => sleep(Duration::from_millis(100)).await,
        }
    };
    let follow = TopicReaderConfig { follows: true, ..TopicReaderConfig::default() };
    let event = TopicReader::open(core, "site.t", follow).await.unwrap().next().await.unwrap();
    let Some(Event::Record(_, record)) = event else { panic!("{event:?}") };
    assert_eq!((record.value.unwrap(), record.timestamp_ms, report.at_ms), ("hi".into(), NOW_MS, NOW_MS));

    let cluster_id = edge.admin().describe_cluster().await.unwrap().cluster_id;
    stop.send_replace(true);
    for broker in brokers {
        broker.await.unwrap();
    }
    cluster_id
}

#[tokio::test(flavor = "multi_thread")]
async fn the_broker_the_bridge_and_the_mirror_use_only_the_machine_that_they_are_given() {
    let (one, other) = timeout(TIMEOUT, async { tokio::join!(post_and_read(), post_and_read()) }).await.unwrap();
    assert_eq!(one, other, "the same seed gives the same cluster id");
}
