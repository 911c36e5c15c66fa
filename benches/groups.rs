//! Measures a rebalance of 100 members over 1,000 partitions, offset commits, loading 10,000 groups at startup, and
//! transactions.
//!
//! Goal: a rebalance takes at most twice as long as in Apache Kafka. The other figures are reported next to Kafka's
//! without a goal, because Tidemark syncs each commit while Kafka acknowledges from the page cache.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod floor;
mod rig;

use std::{
    process::ExitCode,
    sync::Barrier,
    thread,
    time::{Duration, Instant},
};

use rdkafka::{
    ClientConfig as Settings, Offset,
    producer::{BaseProducer, BaseRecord, Producer},
};
use rig::{Durability, Failure, Kind, Latency, Member, Meter, Options, Series, Server, Topics, Unit};

const TOPIC: &str = "consumed";
const PARTITIONS: i32 = 1000;
const MEMBERS: usize = 100;
/// Kafka's assignment of ten partitions of one topic.
const ASSIGNMENT_BYTES: usize = 60;
const REBALANCE: &str = "rebalance of 100 members, 1,000 partitions";
const COMMITS: &str = "8 consumers commit 10 partitions each";
const MANY: &str = "10,000 groups with 100,000 offsets";
const TRANSACTIONS: &str = "transactions of one record";

fn main() -> ExitCode {
    rig::bench("groups: rebalances, commits, many groups, transactions", run)
}

fn run(options: &Options) -> Result<(), Failure> {
    type Measure = fn(&Options, &mut Server, &mut Series) -> Result<(), Failure>;
    let all: [(&str, Measure); 4] =
        [(REBALANCE, rebalance), (COMMITS, commits), (MANY, many), (TRANSACTIONS, transactions)];
    for (name, measure) in all.into_iter().filter(|(name, _)| options.wants(name)) {
        Series::take(|series| {
            for kind in [Kind::Tidemark, Kind::Kafka] {
                if kind == Kind::Kafka && !options.kafka {
                    continue;
                }
                let mut server = Server::start(kind, options)?;
                Topics::of(&server)?.create(TOPIC, PARTITIONS, Durability::PageCache, &[])?;
                measure(options, &mut server, series).map_err(|error| format!("{name}, {}: {error}", kind.name()))?;
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// All members rejoin a stable group at once. Measures from the first request to the last assignment.
fn rebalance(options: &Options, server: &mut Server, series: &mut Series) -> Result<(), Failure> {
    let members = (0..MEMBERS).map(|_| Member::connect(server, "rebalanced")).collect::<Result<Vec<_>, _>>()?;
    let (barrier, rounds, kind) = (Barrier::new(MEMBERS), u32::try_from(options.rounds)?, server.kind);
    let unit = Unit { name: "ms", digits: 0, ratio: false };
    let all = thread::scope(|scope| {
        let each = |mut member: Member| {
            scope.spawn({
                let barrier = &barrier;
                move || {
                    member.await_coordinator();
                    // The first round creates the group and includes the initial rebalance delay.
                    let rounds = (0..=rounds).map(|round| {
                        barrier.wait();
                        let began = Instant::now();
                        let settled = member.settle(round, ASSIGNMENT_BYTES).map_err(|error| error.to_string());
                        let took = began.elapsed();
                        barrier.wait();
                        settled.map(|_| took)
                    });
                    rounds.collect::<Vec<_>>()
                }
            })
        };
        let running: Vec<_> = members.into_iter().map(each).collect();
        running.into_iter().map(|member| member.join().unwrap_or_default()).collect::<Vec<_>>()
    });
    for round in 0..=rounds {
        let mut slowest = Duration::ZERO;
        for member in &all {
            slowest = slowest.max(member.get(round as usize).cloned().ok_or("a member panicked")??);
        }
        let name = if round == 0 { "a new group of 100 members" } else { REBALANCE };
        series.add(name, None, kind, unit, slowest.as_secs_f64() * 1e3);
    }
    Ok(())
}

fn commits(options: &Options, server: &mut Server, series: &mut Series) -> Result<(), Failure> {
    const CONSUMERS: usize = 8;
    Member::connect(server, "committed-0")?.await_coordinator();
    for _ in 0..options.rounds {
        let (meter, end) = (Meter::start(server)?, Instant::now() + Duration::from_secs(options.seconds));
        let taken = thread::scope(|scope| {
            let server = &*server;
            let each = |consumer| {
                scope.spawn(move || -> Result<Latency, String> {
                    let group = format!("committed-{consumer}");
                    let mut member = Member::connect(server, &group).map_err(|error| error.to_string())?;
                    let mut times = Latency::default();
                    while Instant::now() < end {
                        let began = Instant::now();
                        member.commit(TOPIC, 10, 7).map_err(|error| error.to_string())?;
                        times.add(began.elapsed());
                    }
                    Ok(times)
                })
            };
            let running: Vec<_> = (0..CONSUMERS).map(each).collect();
            let mut all = Latency::default();
            for one in running {
                all.take(one.join().map_err(|_| "a consumer panicked")??);
            }
            Ok::<_, Failure>(all)
        })?;
        let used = meter.used()?;
        let mut add = |name, digits, value| {
            series.add(COMMITS, None, server.kind, Unit { name, digits, ratio: false }, value);
        };
        add("commits/s", 0, taken.count() as f64 / used.wall_s);
        add("p50 ms", 2, taken.quantile(0.5));
        add("p99 ms", 2, taken.quantile(0.99));
        add("CPU µs each", 0, used.server_s * 1e6 / taken.count() as f64);
    }
    Ok(())
}

fn many(_: &Options, server: &mut Server, series: &mut Series) -> Result<(), Failure> {
    const GROUPS: usize = 10_000;
    /// This many groups cover every partition of the offsets topic.
    const SPREAD: usize = 200;
    for group in 0..SPREAD {
        Member::connect(server, &format!("many-{group}"))?.await_coordinator();
    }
    let before_mb = rig::status_mb(&server.pids(), "VmRSS")?;
    for group in 0..GROUPS {
        Member::connect(server, &format!("many-{group}"))?.commit(TOPIC, 10, 7)?;
    }
    let after_mb = rig::status_mb(&server.pids(), "VmRSS")?;
    server.stop()?;
    let began = Instant::now();
    server.launch()?;
    // Loading is complete once every partition has accepted a commit.
    for group in 0..SPREAD {
        let mut member = Member::connect(server, &format!("many-{group}"))?;
        member.await_coordinator();
        member.commit(TOPIC, 1, 8)?;
    }
    let ready = began.elapsed();
    let mut add = |name, digits, value| series.add(MANY, None, server.kind, Unit { name, digits, ratio: false }, value);
    add("RSS MB more", 1, after_mb - before_mb);
    add("restarted and loaded in ms", 0, ready.as_secs_f64() * 1e3);
    Ok(())
}

/// Runs transactions one at a time. Measures from `begin` to the commit response, and until a `read_committed` consumer
/// has the record.
fn transactions(options: &Options, server: &mut Server, series: &mut Series) -> Result<(), Failure> {
    const TIMEOUT: Duration = Duration::from_secs(30);
    let producer: BaseProducer = Settings::new()
        .set("bootstrap.servers", server.address())
        .set("transactional.id", "bench")
        .set("linger.ms", "0")
        .create()?;
    producer.init_transactions(TIMEOUT)?;
    // librdkafka uses `read_committed` by default.
    let reader = rig::reader(server, TOPIC, 1, Offset::Beginning)?;
    for round in 0..=options.rounds {
        let (meter, end) = (Meter::start(server)?, Instant::now() + Duration::from_secs(options.seconds));
        let (mut commit, mut end_to_end) = (Latency::default(), Latency::default());
        while Instant::now() < end {
            let began = Instant::now();
            producer.begin_transaction()?;
            producer
                .send(BaseRecord::<(), [u8]>::to(TOPIC).payload(&[7; 100]).partition(0))
                .map_err(|(error, _)| error)?;
            producer.commit_transaction(TIMEOUT)?;
            commit.add(began.elapsed());
            reader.poll(TIMEOUT).ok_or("a committed record was not consumed")??;
            end_to_end.add(began.elapsed());
        }
        // The first round warms up.
        if round == 0 {
            continue;
        }
        let used = meter.used()?;
        let mut add = |name, digits, value| {
            series.add(TRANSACTIONS, None, server.kind, Unit { name, digits, ratio: false }, value);
        };
        add("commit p50 ms", 2, commit.quantile(0.5));
        add("commit p99 ms", 2, commit.quantile(0.99));
        add("end to end p50 ms", 2, end_to_end.quantile(0.5));
        add("end to end p99 ms", 2, end_to_end.quantile(0.99));
        add("CPU µs each", 0, used.server_s * 1e6 / commit.count() as f64);
    }
    Ok(())
}
