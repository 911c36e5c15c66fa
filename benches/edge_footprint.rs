//! What does one process with broker, HTTP bridge and mirror need at the edge?
//!
//! Budget: ready within 100 ms; idle below 0.5 % of a CPU; below 64 MB during a burst of 20 MB/s
//! with the core unreachable. The core is frozen with SIGSTOP, so that the mirror's requests stay in its memory.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod floor;
mod rig;

use std::{
    process::ExitCode,
    thread::sleep,
    time::{Duration, Instant},
};

use harness::{Broker, BrokerOptions, eventually, http::Http, transactions::latest};
use rig::{Failure, Kind, Options, Series, Unit};
use rustix::process::Signal;
use tidemark_client::{Client, ClientConfig, Producer, ProducerConfig, ProducerRecord};

const TOPIC: &str = "sensors";
const RECORD_BYTES: usize = 1000;
/// Each step of a burst writes 1 MB, which makes 20 MB/s.
const STEP: Duration = Duration::from_millis(50);
const RECORDS_PER_STEP: usize = 1000;

fn main() -> ExitCode {
    rig::bench("edge_footprint: start time, memory and CPU of a broker with bridge and mirror", run)
}

fn run(options: &Options) -> Result<(), Failure> {
    Series::take(|series| (0..options.rounds).try_for_each(|_| measure(options, series)))
}

fn measure(options: &Options, series: &mut Series) -> Result<(), Failure> {
    let mut add =
        |name, digits, value| series.add("edge", None, Kind::Tidemark, Unit { name, digits, ratio: false }, value);
    let core = BrokerOptions::new(&options.program).start();
    let started = Instant::now();
    let edge = BrokerOptions::new(&options.program).http().set("tidemark.mirror.to", &core.kafka().to_string()).start();
    if Http::open(&edge).post(TOPIC, &[], b"21.5").status != 201 {
        return Err("the edge refused the first record".into());
    }
    add("first HTTP ack ms", 1, started.elapsed().as_secs_f64() * 1e3);
    eventually("the topic is mirrored", harness::wait::TIMEOUT, || {
        edge.printed().contains("topic is mirrored").then_some(())
    });
    await_copied(&edge, &core);

    let pids = [edge.id()];
    let (cpu_before, since) = (rig::cpu_s(&pids)?, Instant::now());
    sleep(Duration::from_secs(options.seconds));
    add("idle CPU %", 2, (rig::cpu_s(&pids)? - cpu_before) * 100.0 / since.elapsed().as_secs_f64());
    add("idle RSS MB", 1, rig::status_mb(&pids, "VmRSS")?);

    // The first part lets the mirror's window grow, as it would before a real outage.
    let (runtime, mb) = (tokio::runtime::Runtime::new()?, options.mb.unwrap_or(200));
    runtime.block_on(burst(&edge, mb.div_ceil(5)))?;
    core.signal(Signal::STOP);
    let rate = runtime.block_on(burst(&edge, mb));
    let peak = rig::status_mb(&pids, "VmHWM");
    core.signal(Signal::CONT);
    add("burst MB/s", 1, rate?);
    add("burst peak RSS MB", 1, peak?);
    await_copied(&edge, &core);
    add("peak with catch-up MB", 1, rig::status_mb(&pids, "VmHWM")?);
    Ok(())
}

fn await_copied(edge: &Broker, core: &Broker) {
    let (end, mut core) = (latest(&mut edge.connect(), TOPIC, false), core.connect());
    eventually("the core has all records", Duration::from_secs(300), || {
        (latest(&mut core, TOPIC, false) == end).then_some(())
    });
}

/// Writes `mb` megabytes at 20 MB/s, and returns the rate that was reached.
async fn burst(edge: &Broker, mb: usize) -> Result<f64, Failure> {
    let client = Client::connect(ClientConfig::new([edge.kafka().to_string()])).await?;
    let producer = Producer::new(client, ProducerConfig::default());
    let value = bytes::Bytes::from(vec![b'x'; RECORD_BYTES]);
    let (mut steps, started) = (tokio::time::interval(STEP), Instant::now());
    for _ in 0..mb {
        steps.tick().await;
        let sends = (0..RECORDS_PER_STEP).map(|_| producer.send(ProducerRecord::new(TOPIC).value(value.clone())));
        futures_util::future::try_join_all(sends).await?;
    }
    steps.tick().await;
    Ok(mb as f64 / started.elapsed().as_secs_f64())
}
