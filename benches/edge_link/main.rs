//! What does the edge link cost while it is idle, how well does it use a long or a full link, and how soon do many edges
//! mirror again after their core restarts?
//!
//! The link passes a proxy that has a rate and a delay, and that accepts every byte at once. Byte counts cover both
//! directions with TLS, but without the headers of TCP and IP. `--only idle`, `long`, `full`, `alarms`, `readings`,
//! `frozen`, `fleet` or `registry` selects a part.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod core_brokers;
mod fleet;
#[path = "../floor/mod.rs"]
mod floor;
mod registry;
#[path = "../rig/mod.rs"]
mod rig;
mod traffic;

use std::{
    process::{Command, ExitCode},
    thread::sleep,
    time::{Duration, Instant},
};

use harness::{
    Broker, BrokerOptions, free_address, now_ms,
    requests::create,
    rig::{LinkShape, Random, SlowLink},
    topics::batch,
    transactions::{latest, produce},
};
use rig::{Failure, Options, median};
use tidemark_record::Compression;

const TIMEOUT: Duration = Duration::from_secs(300);
/// The idle time covers the longest interval of the link, which is an hour, only with `--seconds 3600`.
const IDLE_SECONDS_MIN: u64 = 1200;

/// An edge with the topics `u0` to `u4`, which go up, and `d0` and `d1`, which come down.
struct Sites {
    edge: Broker,
    core: Broker,
    link: SlowLink,
}

fn main() -> ExitCode {
    rig::bench("edge_link: bytes, speed and delay of the link, and a restart under 1,000 edges", run)
}

fn run(options: &Options) -> Result<(), Failure> {
    let shape = |bits_per_second, ms| LinkShape { bits_per_second, round_trip: Duration::from_millis(ms) };
    if options.wants("long") {
        let shares = (0..options.rounds).map(|_| long(options, shape(100e6, 200))).collect::<Result<Vec<_>, _>>()?;
        println!("| 100 Mbit/s, 200 ms | records ÷ the link's rate (goal: 0.8) | {:.2} |", median(&shares));
    }
    for ms in [100, 600].into_iter().filter(|_| options.wants("full")) {
        let (delays, share) = full(options, shape(1e6, ms))?;
        let (middle, slowest) = (median(&delays), delays.iter().copied().fold(0.0, f64::max));
        let ratio = slowest / 2.0;
        println!(
            "| 1 Mbit/s, {ms} ms, {share:.2} of it used upwards | a record down: median {middle:.2} s, slowest {slowest:.2} s | ÷ the goal of 2 s: {ratio:.2} |"
        );
    }
    let parts = [traffic::alarms, traffic::readings, traffic::frozen, fleet::run, registry::run];
    for (name, part) in ["alarms", "readings", "frozen", "fleet", "registry"].into_iter().zip(parts) {
        if options.wants(name) {
            part(options)?;
        }
    }
    if options.wants("idle") {
        let sites = Sites::start(options, shape(1e6, 200), &[])?;
        sleep(Duration::from_secs(60));
        let (before, seconds) = (sites.link.carried_bytes(), options.seconds.max(IDLE_SECONDS_MIN));
        sleep(Duration::from_secs(seconds));
        let mb = (sites.link.carried_bytes() - before) as f64 / 1e6 * 86_400.0 / seconds as f64;
        println!("| idle, five topics up and two down | {mb:.2} MB a day | ÷ the goal of 5 MB: {:.2} |", mb / 5.0);
        println!("| resident memory of that edge, with HTTP | {:.1} MB |", sites.edge.resident_bytes() as f64 / 1e6);
    }
    Ok(())
}

/// Returns the share of the link that a backlog gets, from its first record on.
fn long(options: &Options, shape: LinkShape) -> Result<f64, Failure> {
    let (sites, begun) = (Sites::start(options, shape, &[])?, Instant::now());
    let (bytes, end) = write(&sites.edge, "u0", options.mb.unwrap_or(400) * 10, 100);
    await_end(&sites.core, "e.u0", end)?;
    Ok(bytes * 8.0 / begun.elapsed().as_secs_f64() / shape.bits_per_second)
}

/// Returns the delays of records that go down, and the share of the link that a backlog got meanwhile. Each record is
/// written as soon as the one before has arrived, so it has to wait for a fetch that passes the backlog.
fn full(options: &Options, shape: LinkShape) -> Result<(Vec<f64>, f64), Failure> {
    let sites = Sites::start(options, shape, &[])?;
    let (bytes, records) = write(&sites.edge, "u0", 200, 100);
    let (begun, mut delays) = (Instant::now(), Vec::new());
    while begun.elapsed() < Duration::from_secs(45) {
        let sent = Instant::now();
        await_end(&sites.edge, "d0", write(&sites.core, "to.e.d0", 1, 1).1)?;
        delays.push(sent.elapsed().as_secs_f64());
    }
    let copied = bytes * latest(&mut sites.core.connect(), "e.u0", false) as f64 / records as f64;
    Ok((delays, copied * 8.0 / begun.elapsed().as_secs_f64() / shape.bits_per_second))
}

impl Sites {
    fn start(options: &Options, shape: LinkShape, settings: &[(&str, &str)]) -> Result<Self, Failure> {
        let (link, port, broker) = (SlowLink::start(), free_address(), BrokerOptions::new(&options.program));
        link.set_target(port);
        link.set_shape(shape);
        let core = broker.clone().set("tidemark.edge.listener", &port.to_string());
        let core = core.set("tidemark.edge.advertised", &link.address().to_string()).start();
        let edge = settings
            .iter()
            .fold(broker, |edge, (key, value)| edge.set(key, value))
            .http()
            .set("tidemark.join.token", &command(options, &core, "edge invite e")?)
            .set("tidemark.join.proxy", "none")
            .start();
        let up = (0..5).map(|index| (&edge, format!("u{index}"), &core, format!("e.u{index}")));
        let all = up.chain((0..2).map(|index| (&core, format!("to.e.d{index}"), &edge, format!("d{index}"))));
        for (source, topic, ..) in all.clone() {
            create(&mut source.connect(), &topic, 1, &[("write.caching", "true")]);
            write(source, &topic, 1, 1);
        }
        all.into_iter().try_for_each(|(.., target, copy)| await_end(target, &copy, 1))?;
        Ok(Self { edge, core, link })
    }
}

/// Runs a command of the program, and returns what it prints.
fn command(options: &Options, broker: &Broker, line: &str) -> Result<String, Failure> {
    let output =
        Command::new(&options.program).args(line.split(' ')).args(["-b", &broker.kafka().to_string()]).output()?;
    if output.status.success() {
        Ok(String::from_utf8(output.stdout)?)
    } else {
        Err(String::from_utf8(output.stderr)?.into())
    }
}

/// Writes batches of random records of 1 kB. Returns their bytes and the end of the log.
fn write(broker: &Broker, topic: &str, batches: usize, records: usize) -> (f64, i64) {
    let (random, mut connection) = (Random::seeded(1), broker.connect());
    let value = || (0..1000).map(|_| random.below(256) as u8).collect::<Vec<_>>();
    let batch = batch(Compression::None, (0..records).map(|_| (now_ms(), value())));
    let last = (0..batches).fold(0, |_, _| produce(&mut connection, topic, batch.clone()).1);
    ((batch.len() * batches) as f64, last + records as i64)
}

fn await_end(broker: &Broker, topic: &str, end: i64) -> Result<(), Failure> {
    let (begun, mut connection) = (Instant::now(), broker.connect());
    while latest(&mut connection, topic, false) < end {
        if begun.elapsed() > TIMEOUT {
            return Err(format!("{topic} has not reached offset {end} after {TIMEOUT:?}").into());
        }
        sleep(Duration::from_millis(10));
    }
    Ok(())
}
