//! Does an analyst who replays records from the disk slow down a producer? Three brokers hold all partitions.
//!
//! Budget: the producer's p99 is at most three times that without a replay, and no leader changes. A replay from the page cache
//! shows how much of the difference comes from sharing the cores.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod floor;
mod rig;

use std::{
    process::ExitCode,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use rig::{Durability, Failure, Kind, Options, Series, Server, Shape, Topics, Unit};

const OLD: &str = "old";
const RECORDS_PER_S: u32 = 1000;
/// A virtual machine returns evicted pages to its host some seconds later, which can stop its disk for 200 ms.
const AFTER_EVICTION: Duration = Duration::from_secs(20);

/// Where the analyst's records come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Replay {
    None,
    Cached,
    Cold,
}

fn main() -> ExitCode {
    rig::bench("cold_replay: a producer's latency while old records are replayed", run)
}

fn run(options: &Options) -> Result<(), Failure> {
    let server = Server::start_nodes(Kind::Tidemark, 3, options)?;
    let shape =
        Shape { name: "", value_bytes: 10_000, batch_bytes: 1_000_000, partitions: 3, mb: options.mb.unwrap_or(1000) };
    let topics = Topics::of(&server)?;
    topics.create(OLD, shape.partitions, Durability::Majority, &[])?;
    let bytes = rig::produce(&server, OLD, &shape)?;
    let replays =
        [("no replay", Replay::None), ("replay from the disk", Replay::Cold), ("replay from memory", Replay::Cached)];
    Series::take(|series| {
        for _ in 0..options.rounds {
            let mut alone = f64::NAN;
            for (name, replay) in replays {
                let topic = rig::fresh_name("live");
                topics.create(&topic, 1, Durability::Majority, &[])?;
                rig::settle(false)?;
                if replay == Replay::Cold {
                    server.evict_segments(OLD)?;
                    thread::sleep(AFTER_EVICTION);
                }
                let (before, stop) = (epochs(&server, &topic)?, AtomicBool::new(false));
                let (mut acks, (mb, seconds)) = thread::scope(|scope| {
                    let reading = scope.spawn(|| read(&server, replay, shape.partitions, bytes, &stop));
                    let measured = rig::at_fixed_rate(&server, &topic, RECORDS_PER_S, options.seconds);
                    stop.store(true, Ordering::Relaxed);
                    Ok::<_, Failure>((measured?.0, reading.join().map_err(|_| "the reader panicked")??))
                })?;
                if replay == Replay::Cold {
                    acks.keep_first((seconds * f64::from(RECORDS_PER_S)) as usize);
                }
                let p99 = acks.quantile(0.99);
                alone = if replay == Replay::None { p99 } else { alone };
                let mut add = |column, digits, value| {
                    series.add(name, None, Kind::Tidemark, Unit { name: column, digits, ratio: false }, value);
                };
                add("p50 ms", 2, acks.quantile(0.5));
                add("p99 ms", 2, p99);
                add("p99 × no replay", 2, p99 / alone);
                add("replay MB/s", 0, mb / seconds);
                add("elections", 0, f64::from(epochs(&server, &topic)? - before));
            }
        }
        Ok(())
    })
}

/// Reads the old topic once from the disk, or again and again from memory. Returns the megabytes and the seconds.
fn read(
    server: &Server,
    replay: Replay,
    partitions: i32,
    bytes: u64,
    stop: &AtomicBool,
) -> Result<(f64, f64), Failure> {
    thread::sleep(rig::Latency::BEGINS_AFTER);
    let (since, mut passes) = (Instant::now(), 0);
    while (replay, passes) == (Replay::Cold, 0) || (replay == Replay::Cached && !stop.load(Ordering::Relaxed)) {
        rig::consume(server, OLD, partitions, bytes)?;
        passes += 1;
    }
    Ok(((passes * bytes) as f64 / 1e6, since.elapsed().as_secs_f64()))
}

/// Returns the sum of the leader epochs of the old topic and of this one.
fn epochs(server: &Server, topic: &str) -> Result<i32, Failure> {
    let all = [rig::partitions(server, OLD)?, rig::partitions(server, topic)?];
    Ok(all.iter().flatten().map(|partition| partition.leader_epoch.max(1)).sum())
}
