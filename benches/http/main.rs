//! Measures the HTTP bridge against four goals.
//!
//! - posts: single posts of 1 KiB over 64 connections reach 60 % of the request rate of a bare hyper server, and
//!   50 % with an `Idempotency-Key`.
//! - bulk: an upload reaches 70 % of the rate of a Kafka producer for the same records.
//! - replay: a replay of 1 GB stays below 64 MiB of memory.
//! - streams: 10,000 idle event streams cost at most 20 KiB each.
//!
//! `--only NAME` runs one of them. `--rounds 3 --seconds 2 --no-touch` is a short run.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod bare;
#[path = "../floor/mod.rs"]
mod floor;
mod load;
#[path = "../rig/mod.rs"]
mod rig;

use std::{
    net::SocketAddr,
    process::{Command, ExitCode},
    time::Instant,
};

use harness::{Broker, BrokerOptions, http::Http, process::Process, wait::TIMEOUT};
use rig::{Failure, Options, cpu_s, median};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tempfile::TempDir;

const STREAMS: usize = 10_000;

fn main() -> ExitCode {
    if std::env::args().nth(1).as_deref() == Some("bare") {
        return bare::serve().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    rig::bench("http: the bridge against a bare hyper server and a Kafka producer", run)
}

fn run(options: &Options) -> Result<(), Failure> {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
    println!("| measurement | bridge | baseline | ratio | goal |\n| --- | --- | --- | --- | --- |");
    for (name, measure) in ["posts", "bulk", "replay", "streams"].into_iter().zip([posts, bulk, replay, streams]) {
        if options.wants(name) {
            measure(options)?;
        }
    }
    Ok(())
}

/// Starts a broker with the topic `t`. The directory comes first, so that bindings drop it last.
fn broker(options: &Options, write_caching: bool) -> Result<(TempDir, Broker, SocketAddr), Failure> {
    let data = TempDir::new_in(env!("CARGO_TARGET_TMPDIR"))?;
    let settings = BrokerOptions::new(&options.program).http().data(data.path());
    let broker = settings.set("tidemark.http.connections.max", "20000").try_start()?;
    let created = Command::new(&options.program)
        .args(["topic", "create", "t", "--partitions", "1", "--config", &format!("write.caching={write_caching}")])
        .args(["--bootstrap", &broker.kafka().to_string()])
        .output()?;
    if !created.status.success() {
        return Err(String::from_utf8_lossy(&created.stderr).into());
    }
    let http = broker.http().ok_or("the broker has no HTTP port")?;
    Ok((data, broker, http))
}

fn bare_server() -> Result<(Process, SocketAddr), Failure> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("bare");
    let process = Process::start(command);
    let address = process.await_line(TIMEOUT, |line| line.trim().parse().ok())?;
    Ok((process, address))
}

/// Prints the medians of rounds that each measure the bridge and its baseline.
fn compare(
    name: &str,
    goal: &str,
    rounds: usize,
    mut round: impl FnMut() -> Result<(f64, f64), Failure>,
) -> Result<(), Failure> {
    let (bridge, baseline): (Vec<_>, Vec<_>) = (0..rounds).map(|_| round()).collect::<Result<_, _>>()?;
    let (bridge, baseline) = (median(&bridge), median(&baseline));
    println!("| {name} | {bridge:.1} | {baseline:.1} | {:.0} % | {goal} |", 100.0 * bridge / baseline);
    Ok(())
}

fn posts(options: &Options) -> Result<(), Failure> {
    let (_bare, bare) = bare_server()?;
    for (name, caching, keyed) in
        [("synced", false, false), ("page cache", true, false), ("synced, Idempotency-Key", false, true)]
    {
        let goal = if keyed { "50 %" } else { "60 %" };
        let mut micros = Vec::new();
        compare(&format!("posts, {name}: 1,000 requests/s against hyper"), goal, options.rounds, || {
            let (_data, broker, http) = broker(options, caching)?;
            let (before, began) = (cpu_s(&[broker.id()])?, Instant::now());
            let rate = load::post(http, options.seconds, keyed)?;
            micros.push((cpu_s(&[broker.id()])? - before) * 1e6 / (rate * began.elapsed().as_secs_f64()));
            Ok((rate / 1e3, load::post(bare, options.seconds, keyed)? / 1e3))
        })?;
        println!("| — CPU µs for a post | {:.1} | | | |", median(&micros));
    }
    Ok(())
}

fn bulk(options: &Options) -> Result<(), Failure> {
    let thousands = options.mb.unwrap_or(300);
    for (name, header) in [("plain", ""), ("Producer-Id", "Producer-Id: bench\r\n")] {
        compare(&format!("bulk, {name}: MB/s against librdkafka"), "70 %", options.rounds, || {
            let (_data, broker, http) = broker(options, false)?;
            Ok((load::upload(http, header, thousands)?, load::produce(broker.kafka(), thousands)?))
        })?;
    }
    Ok(())
}

fn replay(options: &Options) -> Result<(), Failure> {
    let thousands = options.mb.unwrap_or(1000);
    let (_data, mut broker, http) = broker(options, true)?;
    load::upload(http, "", thousands)?;
    println!("| upload of {thousands} MB: peak MiB of the process | {} | | | |", broker.resident_bytes_peak() >> 20);
    broker.terminate();
    let broker = broker.restart();
    let (mut http, mut cursor) = (Http::open(&broker), "0:-1".to_owned());
    let mut is_up_to_date = false;
    while !is_up_to_date {
        let path = format!("/v1/streams/t/records?limit=10000&max_bytes=4194304&cursor={cursor}");
        let page = http.get_with(&path, &[("Accept", "application/x-ndjson")]);
        cursor = page.header("next-cursor").filter(|_| page.status == 200).ok_or("the replay ended early")?.to_owned();
        is_up_to_date = page.header("up-to-date") == Some("true");
    }
    println!(
        "| replay of {thousands} MB: peak MiB of the process | {} | | | 64 MiB |",
        broker.resident_bytes_peak() >> 20
    );
    Ok(())
}

fn streams(options: &Options) -> Result<(), Failure> {
    let kib_each = |pid, address| {
        let before = rig::status_mb(&[pid], "VmRSS")?;
        let _open = (0..STREAMS).map(|_| load::open_stream(address)).collect::<Result<Vec<_>, _>>()?;
        Ok::<_, Failure>((rig::status_mb(&[pid], "VmRSS")? - before) * 1e6 / 1024.0 / STREAMS as f64)
    };
    compare("10,000 idle event streams: KiB each, against idle hyper connections", "20 KiB", 1, || {
        let ((_data, broker, http), (process, bare)) = (broker(options, false)?, bare_server()?);
        Ok((kib_each(broker.id(), http)?, kib_each(process.id(), bare)?))
    })
}
