//! Runs edges and cores in this process, on machines whose disk, clock, randomness and network the test provides.

use std::{collections::HashMap, io, net::SocketAddr, path::PathBuf, sync::Arc};

use futures_util::future::BoxFuture;
use harness::wait::TIMEOUT;
use tidemark::assembly::{Machine, Network, Settings, assemble};
use tidemark_client::{
    Client, ClientConfig, Connector, Event, Producer, ProducerConfig, ProducerRecord, TopicReader, TopicReaderConfig,
    admin::NewTopic,
};
use tidemark_server::{
    os::{
        clock::Clock,
        disk::{
            Disk, OpenMode,
            sim::{Delays, Fault, SimDisk},
        },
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
    time::{Duration, Instant, sleep, timeout},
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
    let running = run_on(SimDisk::new(), network, host, more, stopped);
    tokio::spawn(async { assert!(running.await) })
}

/// Returns whether the broker has started and stopped without an error.
fn run_on(
    disk: SimDisk,
    network: &Memory,
    host: u8,
    more: &[(&str, &str)],
    stopped: &watch::Receiver<bool>,
) -> impl Future<Output = bool> + use<> {
    let mut settings = Settings::default();
    settings.set("listeners", &format!("127.0.0.{host}:1"));
    settings.set("tidemark.http.listener", &format!("127.0.0.{host}:2"));
    settings.set("log.dirs", "/data");
    more.iter().for_each(|(key, value)| settings.set(key, value));
    let machine = Machine {
        disk: Some(Arc::new(disk)),
        clock: Clock::manual(NOW_MS),
        random: Random::seeded(host.into()),
        network: Arc::new(network.clone()),
    };
    let stopped = stopped.clone();
    async {
        match assemble(settings, machine, stopped).await {
            Ok(Some(assembly)) => assembly.run().await.is_ok(),
            started => started.is_ok(),
        }
    }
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

/// Returns the leader epochs of a topic's partitions.
async fn epochs(client: &Client, topic: &str) -> Vec<i32> {
    let described = client.admin().describe_topics(&[topic]).await.unwrap().remove(0).1.unwrap();
    described.partitions.iter().map(|partition| partition.leader_epoch).collect()
}

async fn replay_and_delete_on_slow_disks() {
    let (network, (stop, stopped), disks) =
        (Memory::default(), watch::channel(false), [(); 3].map(|()| SimDisk::new()));
    let brokers = [1, 2, 3].map(|id| {
        let (name, raft) = (id.to_string(), format!("127.0.0.{id}:3"));
        let voters = ("controller.quorum.voters", "1@127.0.0.1:3,2@127.0.0.2:3,3@127.0.0.3:3");
        let settings = [("node.id", &*name), ("tidemark.raft.listener", &raft), voters];
        tokio::spawn(run_on(disks[usize::from(id) - 1].clone(), &network, id, &settings, &stopped))
    });
    let client = network.client("127.0.0.1:1").await;
    let topics = ["old", "busy"].map(|name| NewTopic::new(name).partitions(3).replication_factor(3));
    while client.admin().describe_cluster().await.unwrap().brokers.len() < 3 {
        sleep(Duration::from_millis(100)).await;
    }
    client.admin().create_topics(&topics, false).await.unwrap();
    let producer = Producer::new(client.clone(), ProducerConfig::default());
    let write = async |topic| {
        for partition in 0..3 {
            producer
                .send(ProducerRecord::new(topic).partition(partition).value("value").timestamp_ms(NOW_MS))
                .await
                .unwrap();
        }
    };
    write("old").await;
    write("busy").await;
    let before = epochs(&client, "busy").await;
    let slow = Duration::from_secs(2);
    for disk in &disks {
        // Only synced files leave the cache.
        for dir in (0..3).map(|partition| PathBuf::from(format!("/data/old-{partition}"))) {
            for file in disk.read_dir(&dir).unwrap() {
                disk.open(&dir.join(file.name), OpenMode::Read).unwrap().sync_data().unwrap();
            }
        }
        disk.set_delays(Delays { read: slow, sync: Duration::ZERO, remove: slow });
        disk.evict();
    }
    let analyst = async {
        let (began, config) = (Instant::now(), TopicReaderConfig::default());
        let mut reader = TopicReader::open(client.clone(), "old", config).await.unwrap();
        let mut records = 0;
        while let Some(event) = reader.next().await.unwrap() {
            records += usize::from(matches!(event, Event::Record(..)));
        }
        assert_eq!((records, began.elapsed() >= slow), (3, true), "the records were not in the cache");
        client.admin().delete_topics(&["old"]).await.unwrap();
        sleep(slow * 2).await;
    };
    let writer = async {
        loop {
            write("busy").await;
        }
    };
    tokio::select! { () = analyst => {}, () = writer => {} }
    assert_eq!(epochs(&client, "busy").await, before);
    for disk in &disks {
        assert!(disk.stalls().is_empty(), "{}", disk.stalls()[0]);
        disk.set_delays(Delays::default());
    }
    stop.send_replace(true);
    for broker in brokers {
        assert!(broker.await.unwrap());
    }
}

/// All three brokers share the two workers, so a single wait on a worker would stop half of their timers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_and_deletions_that_take_two_seconds_change_no_leader() {
    timeout(TIMEOUT * 2, replay_and_delete_on_slow_disks()).await.unwrap();
}

/// A broker can do without some files, such as a spare one for the journal.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_ends_or_works_but_never_hangs_if_a_sync_of_its_startup_fails() {
    let raft = [("tidemark.raft.listener", "127.0.0.1:3"), ("controller.quorum.voters", "1@127.0.0.1:3")];
    let mut ended = 0;
    for nth in 1..=16 {
        let (network, disk, (stop, stopped)) = (Memory::default(), SimDisk::new(), watch::channel(false));
        disk.fail(Fault::Sync(nth));
        let mut running = tokio::spawn(run_on(disk, &network, 1, &[("node.id", "1"), raft[0], raft[1]], &stopped));
        let works = async {
            let config = || ClientConfig { connector: network.connector(), ..ClientConfig::new(["127.0.0.1:1"]) };
            let record = || ProducerRecord::new("t").timestamp_ms(NOW_MS);
            while let Ok(client) = Client::connect(config()).await {
                if Producer::new(client, ProducerConfig::default()).send(record()).await.is_ok() {
                    return;
                }
            }
            std::future::pending().await
        };
        tokio::select! {
            is_clean = &mut running => ended += usize::from(!is_clean.unwrap()),
            () = works => drop((stop.send_replace(true), running.await)),
            () = sleep(TIMEOUT) => panic!("the broker hangs after sync {nth} has failed"),
        }
    }
    assert!(ended >= 8, "{ended}");
}
