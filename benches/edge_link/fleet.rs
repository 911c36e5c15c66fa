//! A core of three processes, and 1,000 whole brokers as its edges. They share this process, and keep their logs in memory.

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use futures_util::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use harness::Broker;
use tidemark::assembly::{Machine, Network, Settings, assemble};
use tidemark_client::{Client, ClientConfig, Connector, Producer, ProducerConfig, ProducerRecord, admin::OffsetSpec};
use tidemark_link::{Change, Invitation, Operator};
use tidemark_server::{
    os::{
        disk::MemoryDisk,
        network::{InProcessConnector, Listener, in_process},
    },
    transport::{Dialer, TcpDialer, Wire},
};
use tokio::sync::watch;

use crate::{
    core_brokers::Core,
    rig::{Failure, Options},
};

const EDGES: usize = 1000;
const TOPICS: [&str; 2] = ["a", "b"];
const GOAL_SECONDS: f64 = 60.0;
const TIMEOUT: Duration = Duration::from_secs(600);

const DOCUMENT: &str = r#"select = {}
topics.a.config."retention.ms" = 2592000000
topics.alarms.priority = "high"
routes.minutes = { from = "a", to = "a-1m", window = "1m", group-by = "key", select = "AVG(value) AS t" }
"#;

/// An edge dials over TCP, and has its Kafka port in memory.
#[derive(Debug, Clone, Default)]
struct Outbound(Arc<OnceLock<InProcessConnector>>);

impl Dialer for Outbound {
    fn dial(&self, host: String, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Wire>>> {
        TcpDialer.dial(host, port)
    }
}

impl Network for Outbound {
    fn reserve(&self, _: SocketAddr) -> io::Result<Listener> {
        let (listener, port) = in_process();
        self.0.get_or_init(|| port);
        Ok(listener)
    }

    fn connector(&self) -> Connector {
        let port = self.0.get().cloned();
        Connector::new(move |_| {
            let port = port.clone();
            async move { port.ok_or(io::ErrorKind::ConnectionRefused)?.connect().await }
        })
    }
}

pub fn run(options: &Options) -> Result<(), Failure> {
    tidemark_server::os::descriptors::raise_limit();
    let (count, runtime) = (options.count.unwrap_or(EDGES), tokio::runtime::Runtime::new()?);
    let (mut core, (_stop, stopped), begun) = (Core::start(options)?, watch::channel(false), Instant::now());
    let operator = Operator(runtime.block_on(core.brokers[0].client()));
    let edges = stream::iter(0..count).map(|number| start_edge(&operator, number, stopped.clone()));
    let edges: Vec<Producer> = runtime.block_on(edges.buffered(8).try_collect())?;
    runtime.block_on(await_copies(&core.brokers[0], count, 1))?;
    println!("| {count} edges have joined and mirror | {:.0} s | {} |", begun.elapsed().as_secs_f64(), core.usage()?);
    for round in 0..options.rounds {
        if round == 0 {
            core.print_idle(options)?;
        }
        core.brokers.clear();
        runtime.block_on(stream::iter(&edges).map(write).buffered(64).try_collect::<()>())?;
        let begun = Instant::now();
        core.restart()?;
        let ready = begun.elapsed().as_secs_f64();
        runtime.block_on(await_copies(&core.brokers[0], count, round as i64 + 2))?;
        let (seconds, usage) = (begun.elapsed().as_secs_f64(), core.usage()?);
        let ratio = seconds / GOAL_SECONDS;
        println!(
            "| kill -9 of all three; they listen after {ready:.1} s; {usage} | all mirror again after {seconds:.1} s | ÷ the goal of {GOAL_SECONDS} s: {ratio:.2} |"
        );
    }
    let file = tempfile::NamedTempFile::new()?;
    for (what, text) in
        [("a retention, a new topic and a route", DOCUMENT), ("another retention", &DOCUMENT.replace("259", "518"))]
    {
        std::fs::write(&file, text)?;
        let (line, begun) = (format!("edge apply {} --name all --yes", file.path().display()), Instant::now());
        let (printed, seconds) = (crate::command(options, &core.brokers[0], &line)?, begun.elapsed().as_secs_f64());
        let (sites, ratio) = (printed.trim().rsplit(": ").next().unwrap_or_default(), seconds / GOAL_SECONDS);
        println!("| edge apply: {what} | {sites} after {seconds:.1} s | ÷ the goal of {GOAL_SECONDS} s: {ratio:.2} |");
    }
    runtime.shutdown_background();
    Ok(())
}

async fn start_edge(core: &Operator, number: usize, stopped: watch::Receiver<bool>) -> Result<Producer, Failure> {
    let invitation = Invitation { name: format!("e{number}"), valid_ms: 3_600_000, ..Invitation::default() };
    let (mut settings, network) = (Settings::default(), Outbound::default());
    settings.set("tidemark.join.token", &core.change(Change::Invite(invitation)).await?.token.unwrap_or_default());
    settings.set("tidemark.http.listener", "none");
    settings.set("log.dirs", "/data");
    settings.set("tidemark.join.managed", "true");
    let machine =
        Machine { disk: Some(Arc::new(MemoryDisk::default())), network: Arc::new(network.clone()), ..Machine::real() };
    tokio::spawn(tokio::spawn(assemble(settings, machine, stopped)).await??.ok_or("the edge was stopped")?.run());
    let client =
        Client::connect(ClientConfig { connector: network.connector(), ..ClientConfig::new(["edge:1"]) }).await?;
    let producer = Producer::new(client, ProducerConfig::default());
    write(&producer).await.map(|()| producer)
}

async fn write(edge: &Producer) -> Result<(), Failure> {
    for topic in TOPICS {
        edge.send(ProducerRecord::new(topic).value("21.5")).await?;
    }
    Ok(())
}

/// Waits until every copy has this many records.
async fn await_copies(core: &Broker, edges: usize, records: i64) -> Result<(), Failure> {
    let (client, begun) = (core.client().await, Instant::now());
    for copy in (0..edges).flat_map(|number| TOPICS.map(|topic| format!("e{number}.{topic}"))) {
        while client.list_offset(&copy, 0, OffsetSpec::Latest).await.ok().and_then(|end| end.offset) != Some(records) {
            if begun.elapsed() > TIMEOUT {
                return Err(format!("{copy} lacks a record after {TIMEOUT:?}").into());
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
    Ok(())
}
