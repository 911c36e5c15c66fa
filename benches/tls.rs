//! Measures the server's CPU time for producing and fetching over TLS, as a ratio to plain text.
//!
//! Each server has both listeners and the same certificate, and the cipher suite is fixed. The client is Tidemark's
//! library, because the other benchmarks build librdkafka without TLS. Goal: a third of Apache Kafka's CPU time.
#![allow(clippy::disallowed_methods, reason = "a benchmark uses the real clock and the real disk")]

mod floor;
mod rig;

use std::{
    path::Path,
    process::{Command, ExitCode},
    time::Duration,
};

use bytes::Bytes;
use rig::{Durability, Failure, Kind, Meter, Options, Server, Topics, Usage, median};
use tidemark_client::{Client, ClientConfig, FetchLimits, Producer, ProducerConfig, ProducerRecord};
use tokio::runtime::Runtime;

const VALUE: &[u8] = &[b'x'; 1000];
const BATCH_BYTES: usize = 1_000_000;
const DEFAULT_MB: usize = 500;
/// The JVM needs these unmeasured rounds to compile its TLS code.
const WARM_UP_ROUNDS: usize = 2;
const OPERATIONS: [&str; 2] = ["produce", "fetch"];

/// The measurements of one round, indexed by protocol (plain text, TLS) and by operation.
type Round = [[Usage; 2]; 2];

fn main() -> ExitCode {
    rig::bench("tls: server CPU per gigabyte with and without TLS 1.3 (AES-256-GCM), 1 MB batches, page cache", run)
}

fn run(options: &Options) -> Result<(), Failure> {
    let (certs, runtime, mb) = (tempfile::tempdir()?, Runtime::new()?, options.mb.unwrap_or(DEFAULT_MB));
    let init =
        Command::new(&options.program).args(["cert", "init", "--node", "127.0.0.1"]).arg(certs.path()).output()?;
    if !init.status.success() {
        return Err(String::from_utf8_lossy(&init.stderr).into());
    }
    let mut servers = Vec::new();
    for kind in [Kind::Tidemark].into_iter().chain(options.kafka.then_some(Kind::Kafka)) {
        servers.push((Server::start_with_tls(kind, &certs.path().join("127.0.0.1/server.pem"), options)?, Vec::new()));
    }
    for round in 0..WARM_UP_ROUNDS + options.rounds {
        eprintln!("round {} of {}", round + 1, WARM_UP_ROUNDS + options.rounds);
        for (server, rounds) in &mut servers {
            let plain = measure(&runtime, server, ClientConfig::new([server.address()]), mb)?;
            let tls = measure(&runtime, server, tls_config(server, certs.path())?, mb)?;
            rounds.extend((round >= WARM_UP_ROUNDS).then_some([plain, tls]));
        }
    }
    print(&servers, mb as f64);
    Ok(())
}

fn tls_config(server: &Server, certs: &Path) -> Result<ClientConfig, Failure> {
    Ok(ClientConfig::new([server.tls_address()]).with_properties([
        ("security.protocol", "SSL"),
        ("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384"),
        ("ssl.truststore.location", &certs.join("ca.pem").to_string_lossy()),
    ])?)
}

/// Writes a new topic, reads it back and deletes it.
fn measure(runtime: &Runtime, server: &Server, config: ClientConfig, mb: usize) -> Result<[Usage; 2], Failure> {
    let (topics, topic, records) = (Topics::of(server)?, rig::fresh_name("tls"), mb * 1_000_000 / VALUE.len());
    topics.create(&topic, 1, Durability::PageCache, &[])?;
    let client = runtime.block_on(Client::connect(config))?;
    rig::settle(false)?;
    let meter = Meter::start(server)?;
    runtime.block_on(produce(&client, &topic, records))?;
    let produced = meter.used()?;
    let (meter, mut offset) = (Meter::start(server)?, 0);
    while offset < i64::try_from(records)? {
        offset = runtime.block_on(client.fetch_once(&topic, 0, offset, &FetchLimits::default()))?.next_offset;
    }
    let fetched = meter.used()?;
    topics.delete(&topic)?;
    Ok([produced, fetched])
}

async fn produce(client: &Client, topic: &str, records: usize) -> Result<(), Failure> {
    let config =
        ProducerConfig { batch_bytes: BATCH_BYTES, linger: Duration::from_millis(100), ..ProducerConfig::default() };
    let producer = Producer::new(client.clone(), config);
    let mut deliveries = Vec::with_capacity(records);
    for _ in 0..records {
        deliveries.push(producer.queue(ProducerRecord::new(topic).value(Bytes::from_static(VALUE))).await?);
    }
    producer.close().await;
    for delivery in deliveries {
        delivery.await?;
    }
    Ok(())
}

fn print(servers: &[(Server, Vec<Round>)], mb: f64) {
    println!(
        "| operation | server | plain CPU s/GB | TLS CPU s/GB | TLS × plain | TLS × tidemark | TLS MB/s | others' CPU % |"
    );
    println!("|{}", " --- |".repeat(8));
    for (operation, name) in OPERATIONS.iter().enumerate() {
        let mut tidemark = None;
        for (server, rounds) in servers {
            let values = |protocol: usize, value: &dyn Fn(&Usage) -> f64| -> Vec<f64> {
                rounds.iter().map(|round| value(&round[protocol][operation])).collect()
            };
            let [plain, tls] = [0, 1].map(|protocol| values(protocol, &|used| used.server_s * 1000.0 / mb));
            println!(
                "| {name} | {} | {} | {} | {:.2} | {:.2} | {:.0} | {:.0} |",
                server.kind.name(),
                with_range(&plain),
                with_range(&tls),
                median(&tls) / median(&plain),
                median(&tls) / *tidemark.get_or_insert(median(&tls)),
                median(&values(1, &|used| mb / used.wall_s)),
                median(&values(1, &Usage::others_share)),
            );
        }
    }
}

fn with_range(values: &[f64]) -> String {
    let [min, max] = [f64::min, f64::max].map(|pick| values.iter().copied().fold(f64::NAN, pick));
    format!("{:.2} ({min:.2}–{max:.2})", median(values))
}
