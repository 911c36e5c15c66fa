//! What do replicated partitions cost that get no records, or one every few seconds? Three brokers hold a replica of each.
//!
//! Budget for a broker: 1 % of a core and 100 MB with 1,000 idle partitions, and 5 % and 1 GB with 10,000. The first write to
//! an idle partition takes 20 ms (p99). After `kill -9` of a broker, its third of the 10,000 accepts writes again within 10 s.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod floor;
mod rig;

use std::{
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use rig::{Durability, Failure, Kind, Latency, Meter, Options, Raw, Series, Server, Topics, Unit};

const NODES: usize = 3;
const TOPIC: &str = "many";
/// A member keeps its Raft state in memory for 20 seconds after a write.
const IDLE_AFTER: Duration = Duration::from_secs(30);
/// The partitions are added this many at a time.
const STEP: i32 = 1000;
const FIRST_WRITES: i32 = 500;
/// This many partitions each get a record in every `TRICKLE_PERIOD`.
const TRICKLING: i32 = 1000;
const TRICKLE_PERIOD: Duration = Duration::from_secs(5);

fn main() -> ExitCode {
    rig::bench("idle_groups: partitions with three replicas that get few records or none", run)
}

fn run(options: &Options) -> Result<(), Failure> {
    Series::take(|series| {
        for (name, partitions) in [("1,000 partitions", 1000), ("10,000 partitions", 10_000)] {
            for _ in (0..options.rounds).filter(|_| options.wants(name)) {
                let add = |column, digits, value| {
                    eprintln!("{name}: {column}: {value:.digits$}");
                    series.add(name, None, Kind::Tidemark, Unit { name: column, digits, ratio: false }, value);
                };
                measure(options, partitions, add)?;
            }
        }
        Ok(())
    })
}

fn measure(options: &Options, partitions: i32, mut add: impl FnMut(&'static str, usize, f64)) -> Result<(), Failure> {
    let mut server = Server::start_nodes(Kind::Tidemark, NODES, options)?;
    let topics = Topics::of(&server)?;
    // A first topic waits until the brokers know each other.
    topics.create("first", 1, Durability::Majority, &[])?;
    let since = Instant::now();
    topics.create(TOPIC, STEP, Durability::Majority, &[])?;
    for count in (STEP..=partitions).step_by(STEP as usize) {
        if count > STEP {
            topics.grow(TOPIC, count)?;
        }
        rig::produce_one_each(&server, TOPIC, &(count - STEP..count).collect::<Vec<_>>())?;
    }
    add("created and written, s", 1, since.elapsed().as_secs_f64());
    drop(topics);

    thread::sleep(IDLE_AFTER);
    let share = |used: rig::Usage| used.server_s * 100.0 / used.wall_s / NODES as f64;
    let meter = Meter::start(&server)?;
    thread::sleep(Duration::from_secs(options.seconds));
    add("idle: CPU % a broker", 2, share(meter.used()?));
    add("idle: RSS MB", 0, rig::status_mb(&server.pids(), "VmRSS")?);

    let mut writer = Writer::of(&server, partitions)?;
    let mut first = Latency::default();
    for partition in partitions - FIRST_WRITES..partitions {
        thread::sleep(Duration::from_millis(10));
        first.add(writer.write(partition)?);
    }
    add("first write: p50 ms", 1, first.quantile(0.5));
    add("p99 ms", 1, first.quantile(0.99));

    writer.trickle()?;
    let meter = Meter::start(&server)?;
    (0..2).try_for_each(|_| writer.trickle())?;
    add("200 records/s over 1,000: CPU % a broker", 1, share(meter.used()?));

    thread::sleep(IDLE_AFTER);
    let since = Instant::now();
    rig::produce_one_each(&server, TOPIC, &(0..partitions).collect::<Vec<_>>())?;
    add("all woken at once, s", 1, since.elapsed().as_secs_f64());

    thread::sleep(IDLE_AFTER);
    let orphans = rig::partitions(&server, TOPIC)?.into_iter().filter(|partition| partition.leader == Some(1));
    let (orphans, since): (Vec<_>, _) = (orphans.map(|led| led.partition).collect(), Instant::now());
    server.kill_node(0)?;
    rig::produce_one_each(&server, TOPIC, &orphans)?;
    add("a killed broker's partitions written again, s", 1, since.elapsed().as_secs_f64());
    add("peak RSS MB", 0, rig::status_mb(&server.pids()[1..], "VmHWM")?);
    Ok(())
}

/// Writes single records, and finds each partition's leader by trying the brokers.
struct Writer {
    brokers: Vec<Raw>,
    leaders: Vec<usize>,
}

impl Writer {
    fn of(server: &Server, partitions: i32) -> Result<Self, Failure> {
        let brokers = (0..NODES).map(|place| Raw::connect_to(server, place)).collect::<Result<_, _>>()?;
        Ok(Self { brokers, leaders: vec![0; usize::try_from(partitions)?] })
    }

    /// Returns the time that the leader has taken.
    fn write(&mut self, partition: i32) -> Result<Duration, Failure> {
        let leader = &mut self.leaders[usize::try_from(partition)?];
        for _ in 0..NODES {
            let since = Instant::now();
            if self.brokers[*leader].write(TOPIC, partition)? == 0 {
                return Ok(since.elapsed());
            }
            *leader = (*leader + 1) % NODES;
        }
        Err(format!("no broker has accepted a record for partition {partition}").into())
    }

    fn trickle(&mut self) -> Result<(), Failure> {
        let since = Instant::now();
        (0..TRICKLING).try_for_each(|partition| {
            let due = since + TRICKLE_PERIOD.mul_f64(f64::from(partition) / f64::from(TRICKLING));
            thread::sleep(due.saturating_duration_since(Instant::now()));
            self.write(partition).map(drop)
        })
    }
}
