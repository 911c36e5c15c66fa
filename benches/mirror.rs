//! What does it cost to copy a topic between two clusters?
//!
//! Both modes of the mirror, a plain consumer with a plain producer, and with `--kafka` MirrorMaker 2 copy the same
//! records between two Tidemark brokers. Each copier is a process of its own. It is suspended while a backlog is
//! written and measured while it catches up, so its start and the warm-up round are not included.
//!
//! Goal: exact mode needs a tenth of MirrorMaker 2's CPU, and at most 1.3 times that of the plain copier.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod floor;
mod rig;

use std::{
    path::Path,
    process::{Command, ExitCode},
    time::{Duration, Instant},
};

use harness::Process;
use rig::{Durability, Failure, Kind, Options, Server, Shape, Topics, cpu_s, median, status_mb};
use rustix::process::Signal;
use tidemark_client::{
    Client, ClientConfig, Consumer, ConsumerConfig, FetchLimits, Isolation, OffsetReset, Producer, ProducerConfig,
    ProducerRecord, admin::OffsetSpec,
};
use tokio::runtime::Runtime;

const SHAPES: [Shape; 2] = [
    Shape { name: "1 KiB records", value_bytes: 1024, batch_bytes: 256 << 10, partitions: 4, mb: 300 },
    Shape { name: "100 B records", value_bytes: 100, batch_bytes: 256 << 10, partitions: 4, mb: 100 },
];
const TOPIC: &str = "events";
const COPY: &str = "a.events";
const TIMEOUT: Duration = Duration::from_secs(300);

/// MirrorMaker 2 copies at least once, which is its cheaper mode, and with batches as large as those of the others.
const MIRROR_MAKER: &str = "clusters=a,b
a->b.enabled=true
emit.heartbeats.enabled=false
emit.checkpoints.enabled=false
config.properties.exclude=.*
b.producer.batch.size=262144
b.session.timeout.ms=60000
replication.factor=1
offset-syncs.topic.replication.factor=1
checkpoints.topic.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
config.storage.replication.factor=1
";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Copier {
    Exact,
    Relay,
    Plain,
    MirrorMaker,
}

/// The medians of the rounds, and the peak resident memory.
struct Figures {
    cpu_s_per_gb: f64,
    broker_cpu_s_per_gb: f64,
    records_per_s: f64,
    memory_mb: f64,
}

fn main() -> ExitCode {
    if let [_, role, source, target] = std::env::args().collect::<Vec<_>>().as_slice()
        && role == "plain"
    {
        let result = Runtime::new().map_err(Failure::from).and_then(|runtime| runtime.block_on(copy(source, target)));
        eprintln!("the plain copier has ended: {result:?}");
        return ExitCode::FAILURE;
    }
    rig::bench("mirror: CPU, speed and memory of the process that copies a topic; the target syncs", run)
}

fn run(options: &Options) -> Result<(), Failure> {
    let copiers = [Copier::Exact, Copier::Relay, Copier::Plain, Copier::MirrorMaker];
    let copiers = &copiers[..if options.kafka { 4 } else { 3 }];
    println!(
        "| scenario | copier | CPU s/GB | × plain | MM2 ÷ this | records/s | × MM2 | peak MB | MM2 ÷ this | brokers' CPU s/GB |"
    );
    println!("|{}", " --- |".repeat(10));
    for shape in SHAPES.iter().filter(|shape| options.wants(shape.name)) {
        let shape = Shape { mb: options.mb.unwrap_or(shape.mb), ..*shape };
        let all = copiers.iter().map(|copier| measure(*copier, &shape, options)).collect::<Result<Vec<_>, _>>()?;
        let (plain, mirror_maker) = (&all[Copier::Plain as usize], all.get(Copier::MirrorMaker as usize));
        let ratio =
            |of: &dyn Fn(&Figures) -> f64| mirror_maker.map_or("–".to_owned(), |other| format!("{:.1}", of(other)));
        for (copier, Figures { cpu_s_per_gb, broker_cpu_s_per_gb, records_per_s, memory_mb }) in
            copiers.iter().zip(&all)
        {
            println!(
                "| {} | {copier:?} | {cpu_s_per_gb:.2} | {:.2} | {} | {records_per_s:.0} | {} | {memory_mb:.0} | {} | {broker_cpu_s_per_gb:.2} |",
                shape.name,
                cpu_s_per_gb / plain.cpu_s_per_gb,
                ratio(&|other| other.cpu_s_per_gb / cpu_s_per_gb),
                ratio(&|other| records_per_s / other.records_per_s),
                ratio(&|other| other.memory_mb / memory_mb),
            );
        }
    }
    Ok(())
}

fn measure(copier: Copier, shape: &Shape, options: &Options) -> Result<Figures, Failure> {
    let source = Server::start(Kind::Tidemark, options)?;
    let target = Server::start(Kind::Tidemark, options)?;
    Topics::of(&source)?.create(TOPIC, shape.partitions, Durability::PageCache, &[])?;
    if copier == Copier::Plain {
        Topics::of(&target)?.create(COPY, shape.partitions, Durability::Synced, &[])?;
    }
    let (runtime, dir) = (Runtime::new()?, tempfile::tempdir()?);
    let connect = |server: &Server| runtime.block_on(Client::connect(ClientConfig::new([server.address()])));
    let (from, to) = (connect(&source)?, connect(&target)?);
    let process = Process::start(command(copier, &source.address(), &target.address(), dir.path(), options)?);
    let (pid, brokers) = ([process.id()], [source.pids(), target.pids()].concat());
    let mut rounds = Vec::new();
    for round in 0..=options.rounds {
        if round > 0 {
            process.signal(Signal::STOP);
        }
        let (bytes, marker) = (rig::produce(&source, TOPIC, shape)? as f64, format!("end of round {round}"));
        runtime.block_on(mark_end(&from, shape, &marker))?;
        rig::settle(!options.no_touch)?;
        let (began, own_s, brokers_s) = (Instant::now(), cpu_s(&pid)?, cpu_s(&brokers)?);
        process.signal(Signal::CONT);
        let records = bytes / shape.value_bytes as f64;
        let each = records as i64 / i64::from(shape.partitions) * (round as i64 + 1);
        for partition in 0..shape.partitions {
            while runtime.block_on(has_marker(&to, partition, each, &marker)) != Some(true) {
                if began.elapsed() > TIMEOUT {
                    return Err(format!("{copier:?} did not finish:\n{}", process.printed()).into());
                }
                std::thread::sleep(Duration::from_millis(10));
            }
        }
        let used = [cpu_s(&pid)? - own_s, cpu_s(&brokers)? - brokers_s].map(|seconds| seconds * 1e9 / bytes);
        rounds.push([used[0], used[1], records / began.elapsed().as_secs_f64()]);
    }
    let column = |index: usize| median(&rounds[1..].iter().map(|round| round[index]).collect::<Vec<_>>());
    let memory_mb = status_mb(&pid, "VmHWM")?;
    Ok(Figures { cpu_s_per_gb: column(0), broker_cpu_s_per_gb: column(1), records_per_s: column(2), memory_mb })
}

fn command(copier: Copier, source: &str, target: &str, dir: &Path, options: &Options) -> Result<Command, Failure> {
    let mut command;
    match copier {
        Copier::Exact | Copier::Relay => {
            command = Command::new(&options.program);
            command.args(["mirror", "run", "--from", source, "--to", target, "--topics", TOPIC, "--prefix", "a."]);
            command.args(["--mode", if copier == Copier::Exact { "exact" } else { "relay" }]);
        }
        Copier::Plain => {
            command = Command::new(std::env::current_exe()?);
            command.args(["plain", source, target]);
        }
        Copier::MirrorMaker => {
            let file = dir.join("mm2.properties");
            std::fs::write(
                &file,
                format!("{MIRROR_MAKER}a.bootstrap.servers={source}\nb.bootstrap.servers={target}\n"),
            )?;
            let jars = harness::apache::tool(Path::new(env!("CARGO_MANIFEST_DIR")), &["connect-classpath"]).stdout;
            command = Command::new("java");
            command.args(["-Xms256M", "-Xmx2G", "-XX:+UseG1GC", "-cp", String::from_utf8(jars)?.trim()]);
            command.arg("org.apache.kafka.connect.mirror.MirrorMaker").arg(file);
        }
    }
    Ok(command)
}

/// Ends each partition with a record that can be recognised in the copy, whose offsets may differ.
async fn mark_end(source: &Client, shape: &Shape, marker: &str) -> Result<(), Failure> {
    let producer = Producer::new(source.clone(), ProducerConfig::default());
    for partition in 0..shape.partitions {
        producer.send(ProducerRecord::new(TOPIC).partition(partition).value(marker.to_owned())).await?;
    }
    Ok(())
}

async fn has_marker(target: &Client, partition: i32, offset_min: i64, marker: &str) -> Option<bool> {
    let end =
        target.list_offset(COPY, partition, OffsetSpec::Latest).await.ok()?.offset.filter(|end| *end > offset_min)?;
    let limits =
        FetchLimits { isolation: Isolation::ReadCommitted, wait_max: Duration::ZERO, ..FetchLimits::default() };
    let records = target.fetch_once(COPY, partition, end - 2, &limits).await.ok()?.into_records().ok()?;
    Some(records.last()?.value.as_deref() == Some(marker.as_bytes()))
}

/// The plain copier: a consumer and a producer of the client library with their default settings.
async fn copy(source: &str, target: &str) -> Result<(), Failure> {
    let config = ConsumerConfig { offset_reset: OffsetReset::Earliest, ..ConsumerConfig::new("copier") };
    let mut consumer = Consumer::subscribe(Client::connect(ClientConfig::new([source])).await?, [TOPIC], config);
    let producer = Producer::new(Client::connect(ClientConfig::new([target])).await?, ProducerConfig::default());
    loop {
        let Some(fetched) = consumer.poll(TIMEOUT).await? else { continue };
        for record in fetched.records() {
            let record = record?;
            let copy = ProducerRecord::new(COPY).partition(fetched.partition).timestamp_ms(record.timestamp_ms);
            drop(producer.queue(copy.value(record.value.unwrap_or_default())).await?);
        }
    }
}
