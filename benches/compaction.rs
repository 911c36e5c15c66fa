//! Measures the cost of compaction and its effect on concurrent producers.
//!
//! Goal: the p99 acknowledgement latency at most doubles during compaction. The log holds 1 KiB values under 10,000
//! repeatedly written keys, and compaction is enabled once it is full. The CPU figure covers the whole server until the
//! log has shrunk, per 1e9 bytes of the original log.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod floor;
mod rig;

use std::{
    net::SocketAddr,
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use harness::Connection;
use kafka_protocol::messages::DescribeLogDirsRequest;
use rig::{Durability, Failure, Kind, Latency, Meter, Options, Series, Server, Shape, Topics, Unit};
use tidemark_client::{
    Client, ClientConfig,
    admin::{ConfigChange, ConfigOp, ConfigResource},
};

const KEYS: u64 = 10_000;
const PER_S: u32 = 1000;
const NAME: &str = "compaction of one log";
/// Long enough for Kafka's cleaner, which by default runs every 15 s.
const TIMEOUT: Duration = Duration::from_secs(120);

fn main() -> ExitCode {
    rig::bench("compaction: its cost, and its effect on concurrent producers", run)
}

fn run(options: &Options) -> Result<(), Failure> {
    Series::take(|series| {
        for _ in 0..options.rounds {
            for kind in [Kind::Tidemark, Kind::Kafka] {
                if kind != Kind::Kafka || options.kafka {
                    measure(options, kind, series)?;
                }
            }
        }
        Ok(())
    })
}

fn measure(options: &Options, kind: Kind, series: &mut Series) -> Result<(), Failure> {
    let server = Server::start(kind, options)?;
    let topics = Topics::of(&server)?;
    for beside in ["quiet", "beside"] {
        topics.create(beside, 1, Durability::PageCache, &[])?;
    }
    let mut add = |name, digits, value| series.add(NAME, None, kind, Unit { name, digits, ratio: false }, value);

    let bytes = fill(options, &server, &topics, "alone")?;
    let meter = Meter::start(&server)?;
    compact(&server, "alone")?;
    let began = Instant::now();
    await_small(&server, "alone", bytes)?;
    let used = meter.used()?;
    add("CPU s/GB", 2, used.server_s / (bytes as f64 / 1e9));
    add("until it has shrunk, s", 1, began.elapsed().as_secs_f64());

    let seconds = options.seconds.max(20);
    let (quiet, _) = rig::at_fixed_rate(&server, "quiet", PER_S, seconds)?;
    let bytes = fill(options, &server, &topics, "busy")?;
    let beside = thread::scope(|scope| {
        let writing = scope.spawn(|| -> Result<Latency, String> {
            let times = rig::at_fixed_rate(&server, "beside", PER_S, seconds);
            Ok(times.map_err(|error| error.to_string())?.0)
        });
        compact(&server, "busy")?;
        let times = writing.join().map_err(|_| "the writer panicked")??;
        Ok::<_, Failure>(times)
    })?;
    await_small(&server, "busy", bytes)?;
    add("p99 ms without", 2, quiet.quantile(0.99));
    add("p99 ms during compaction", 2, beside.quantile(0.99));
    add("× without", 2, beside.quantile(0.99) / quiet.quantile(0.99));
    Ok(())
}

/// Creates a topic that holds each key many times, and returns its size.
fn fill(options: &Options, server: &Server, topics: &Topics, topic: &str) -> Result<u64, Failure> {
    let settings = [("cleanup.policy", "delete"), ("segment.bytes", "33554432")];
    topics.create(topic, 1, Durability::PageCache, &settings)?;
    let shape =
        Shape { name: "", value_bytes: 1024, batch_bytes: 1_000_000, partitions: 1, mb: options.mb.unwrap_or(400) };
    rig::produce_keyed(server, topic, &shape, KEYS)?;
    log_bytes(server, topic)
}

fn compact(server: &Server, topic: &str) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let client = Client::connect(ClientConfig::new([server.address()])).await?;
        let change = |name: &str, value: &str| ConfigChange { name: name.into(), op: ConfigOp::Set(value.into()) };
        let changes = [change("cleanup.policy", "compact"), change("min.cleanable.dirty.ratio", "0.01")];
        Ok(client.admin().alter_configs(&ConfigResource::Topic(topic.into()), &changes, false).await?)
    })
}

fn log_bytes(server: &Server, topic: &str) -> Result<u64, Failure> {
    let mut connection = Connection::try_open(SocketAddr::from(([127, 0, 0, 1], server.port())))?;
    let dirs = connection.ask(&DescribeLogDirsRequest::default().with_topics(None), 1);
    let topics = dirs.results.iter().flat_map(|dir| &dir.topics).filter(|known| known.name.as_str() == topic);
    let size = topics.flat_map(|topic| &topic.partitions).map(|partition| partition.partition_size).sum::<i64>();
    Ok(u64::try_from(size)?)
}

fn await_small(server: &Server, topic: &str, bytes: u64) -> Result<(), Failure> {
    let end = Instant::now() + TIMEOUT;
    // The active segment stays as it is.
    while log_bytes(server, topic)? > bytes / 4 {
        if Instant::now() > end {
            return Err(format!("{}: {topic} is not compacted", server.kind.name()).into());
        }
        thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}
