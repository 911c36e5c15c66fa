//! What does the mirror make of a slow or long link, and what does it send while it is idle?
//!
//! Both modes run on either side of a proxy that has a rate and a delay, and that accepts every byte at once. Byte counts
//! cover both directions, without the headers of TCP and IP. `--only slow`, `--only long` or `--only idle` selects a part.
//!
//! Goals: at 50 kbit/s, at most 1.2 times the backlog crosses the link. At 100 Mbit/s and a round trip of 300 ms, relay
//! mode is at least half as fast as exact mode.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod floor;
mod rig;

use std::{
    process::{Command, ExitCode},
    thread,
    time::{Duration, Instant},
};

use harness::{
    Broker, BrokerOptions, Process,
    rig::{LinkShape, Random, SlowLink},
    transactions::{fetch, latest, produce},
};
use rig::{Failure, Options, median};
use rustix::process::Signal;
use tidemark_record::{BatchBuilder, Compression};

const SLOW: LinkShape = LinkShape { bits_per_second: 50e3, round_trip: Duration::from_millis(600) };
const LONG: LinkShape = LinkShape { bits_per_second: 100e6, round_trip: Duration::from_millis(300) };
/// The mode, and whether the mirror runs beside the source.
const CASES: [(&str, bool); 4] = [("exact", true), ("relay", true), ("exact", false), ("relay", false)];
const TIMEOUT: Duration = Duration::from_secs(900);
/// After this time without records, the mirror has slowed its polls.
const SETTLING: Duration = Duration::from_secs(320);
const IDLE_SECONDS_MIN: u64 = 600;
const LAST: &str = "the last record";

/// Two brokers, of which one is behind the link.
struct Site<'a> {
    options: &'a Options,
    edge: Broker,
    core: Broker,
    link: SlowLink,
    mode: &'a str,
    is_beside_source: bool,
}

fn main() -> ExitCode {
    rig::bench("mirror_link: bytes and speed of the mirror on slow, long and idle links", run)
}

fn run(options: &Options) -> Result<(), Failure> {
    let side = |is_beside_source| if is_beside_source { "source" } else { "target" };
    if options.wants("slow") {
        println!("| 50 kbit/s, 600 ms | beside | bytes ÷ backlog (goal: 1.2) | time ÷ that of the backlog |");
        for ((mode, beside), (bytes, time)) in CASES.into_iter().zip(concurrently(&CASES, |case| slow(options, *case))?)
        {
            println!("| {mode} | {} | {bytes:.3} | {time:.2} |", side(beside));
        }
    }
    if options.wants("long") {
        println!("| 100 Mbit/s, 300 ms, beside | exact MB/s | relay MB/s | relay ÷ exact (goal: 0.5) |");
        for beside in [true, false] {
            let (exact, relay) = (long(options, ("exact", beside))?, long(options, ("relay", beside))?);
            println!("| {} | {exact:.1} | {relay:.1} | {:.2} |", side(beside), relay / exact);
        }
    }
    if options.wants("idle") {
        println!("| idle, 600 ms | beside | copied topics | promoted topics | MB per day |");
        let promoted = [(CASES[0], 1, 1), (CASES[0], 0, 1), (CASES[0], 10, 0)];
        let cases = [&CASES.map(|case| (case, 1, 0))[..], &promoted].concat();
        let figures = concurrently(&cases, |(case, copied, promoted)| idle(options, *case, *copied, *promoted))?;
        for (((mode, beside), copied, promoted), mb) in cases.into_iter().zip(figures) {
            println!("| {mode} | {} | {copied} | {promoted} | {mb:.2} |", side(beside));
        }
    }
    Ok(())
}

/// Runs cases that mostly wait for their links.
fn concurrently<C: Sync, T: Send>(
    cases: &[C],
    measure: impl Fn(&C) -> Result<T, Failure> + Sync,
) -> Result<Vec<T>, Failure> {
    let measure = &measure;
    thread::scope(|scope| {
        let run = |case| scope.spawn(move || measure(case).map_err(|error| error.to_string()));
        let threads: Vec<_> = cases.iter().map(run).collect();
        threads.into_iter().map(|thread| Ok(thread.join().map_err(|_| "a case has panicked")??)).collect()
    })
}

/// Copies one batch of 1 MB and 30 of 16 kB, from the start of the mirror on. Returns the ratios of bytes and of time.
fn slow(options: &Options, case: (&str, bool)) -> Result<(f64, f64), Failure> {
    let site = Site::start(options, case, &["t0"])?;
    let backlog = site.write("t0", 1, 980)? + site.write("t0", 30, 16)?;
    site.link.set_shape(SLOW);
    let (before, begun, _mirror) = (site.link.carried_bytes(), Instant::now(), site.mirror());
    site.await_copy("t0")?;
    let bytes = (site.link.carried_bytes() - before) as f64;
    Ok((bytes / backlog, begun.elapsed().as_secs_f64() / (backlog * 8.0 / SLOW.bits_per_second)))
}

/// Returns the MB/s of a running mirror that finds a backlog of lz4 batches of 16 kB in one partition.
fn long(options: &Options, case: (&str, bool)) -> Result<f64, Failure> {
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        let site = Site::start(options, case, &["t0"])?;
        site.write("t0", 1, 1)?;
        site.link.set_shape(LONG);
        let mirror = site.mirror();
        site.await_copy("t0")?;
        mirror.signal(Signal::STOP);
        let bytes = site.write("t0", options.mb.unwrap_or(200) * 1000 / 16, 16)?;
        let begun = Instant::now();
        mirror.signal(Signal::CONT);
        site.await_copy("t0")?;
        rounds.push(bytes / 1e6 / begun.elapsed().as_secs_f64());
    }
    Ok(median(&rounds))
}

/// Returns the MB per day of a mirror whose topics get no records.
fn idle(options: &Options, case: (&str, bool), copied: usize, promoted: usize) -> Result<f64, Failure> {
    let topics: Vec<String> = (0..copied + promoted).map(|index| format!("t{index}")).collect();
    let site = Site::start(options, case, &topics.iter().map(String::as_str).collect::<Vec<_>>())?;
    topics.iter().try_for_each(|topic| site.write(topic, 1, 1).map(drop))?;
    let _mirror = site.mirror();
    topics.iter().try_for_each(|topic| site.await_copy(topic))?;
    for topic in &topics[copied..] {
        site.command(&format!("mirror promote copy.{topic} --now --to {}", site.core.kafka())).output()?;
    }
    site.link.set_shape(SLOW);
    thread::sleep(SETTLING);
    let (before, seconds) = (site.link.carried_bytes(), options.seconds.max(IDLE_SECONDS_MIN));
    thread::sleep(Duration::from_secs(seconds));
    Ok((site.link.carried_bytes() - before) as f64 / 1e6 * 86_400.0 / seconds as f64)
}

impl<'a> Site<'a> {
    fn start(
        options: &'a Options,
        (mode, is_beside_source): (&'a str, bool),
        topics: &[&str],
    ) -> Result<Self, Failure> {
        let (link, broker) = (SlowLink::start(), BrokerOptions::new(&options.program).set("log.retention.ms", "-1"));
        let far = broker.clone().argument("--advertise").argument(&link.address().to_string()).start();
        link.set_target(far.kafka());
        let (edge, core) = if is_beside_source { (broker.start(), far) } else { (far, broker.start()) };
        let site = Self { options, edge, core, link, mode, is_beside_source };
        for topic in topics {
            let create = format!("topic create {topic} -p 1 --config write.caching=true -b {}", site.edge.kafka());
            site.command(&create).output()?;
        }
        Ok(site)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.options.program);
        command.args(line.split(' '));
        command
    }

    fn mirror(&self) -> Process {
        let (link, mode) = (self.link.address(), self.mode);
        let (from, to) = if self.is_beside_source { (self.edge.kafka(), link) } else { (link, self.core.kafka()) };
        Process::start(
            self.command(&format!("mirror run --from {from} --to {to} --topics t.* --prefix copy. --mode {mode}")),
        )
    }

    /// Writes lz4 batches of random records of 1 kB, then a record that names the log's end. Returns their bytes.
    fn write(&self, topic: &str, batches: usize, records: usize) -> Result<f64, Failure> {
        let (random, mut edge) = (Random::seeded(1), self.edge.connect());
        let mut batch = BatchBuilder::new().compression(Compression::Lz4, None);
        for _ in 0..records {
            let value: Vec<u8> = (0..1000).map(|_| random.below(256) as u8).collect();
            batch.append_plain(1_700_000_000_000, None, Some(&value));
        }
        let (batch, mut last) = (batch.build()?, BatchBuilder::new());
        let end = (0..batches).map(|_| produce(&mut edge, topic, batch.clone()).1).last().unwrap_or(0) + records as i64;
        last.append_plain(1_700_000_000_000, None, Some(format!("{LAST} {end}.").as_bytes()));
        produce(&mut edge, topic, last.build()?);
        Ok((batch.len() * batches) as f64)
    }

    /// Waits until the copy has committed the last record. Its offsets may differ from those of the source.
    fn await_copy(&self, topic: &str) -> Result<(), Failure> {
        let (end, copy) = (latest(&mut self.edge.connect(), topic, false), format!("copy.{topic}"));
        let (last, begun) = (format!("{LAST} {}.", end - 1), Instant::now());
        while begun.elapsed() < TIMEOUT {
            let mut core = self.core.connect();
            let copied = latest(&mut core, &copy, true);
            let tail = (copied >= end).then(|| fetch(&mut core, &copy, (copied - 2).max(0), true, (0, 0)).records);
            if tail.flatten().is_some_and(|tail| String::from_utf8_lossy(&tail).contains(&last)) {
                return Ok(());
            }
            thread::sleep(Duration::from_millis(100));
        }
        Err(format!("{} mode has not copied the backlog after {TIMEOUT:?}", self.mode).into())
    }
}
