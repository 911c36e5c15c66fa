//! Measures how fast 1, 16 and 200 workers of a share group empty a backlog, and the broker's memory beside its size.
//!
//! Goals: at least Kafka's records per second at a third of its CPU time, and memory that does not grow with the backlog.
//! Tidemark syncs each acknowledgement, and Kafka confirms it from the page cache.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod floor;
mod rig;

use std::{
    cell::Cell,
    process::ExitCode,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;
use rig::{Durability, Failure, Kind, Meter, Options, Server, Shape, Topics, median};
use tidemark_client::{
    Client, ClientConfig, ShareConsumer, ShareConsumerConfig,
    admin::{ConfigChange, ConfigOp},
    queue::Acknowledgement,
};

const TOPIC: &str = "jobs";
const SHAPE: Shape = Shape { name: "", value_bytes: 100, batch_bytes: 16 << 10, partitions: 4, mb: 400 };
/// The workers, and the records of one poll. Java's default is 500 and completes batches; 10 is an exact limit.
const LOADS: [(usize, usize); 6] = [(1, 500), (16, 500), (200, 500), (1, 10), (16, 10), (200, 10)];

fn main() -> ExitCode {
    rig::bench("queues: workers of a share group, records of 100 B in 4 partitions", run)
}

fn run(options: &Options) -> Result<(), Failure> {
    let (shape, mut results) = (Shape { mb: options.mb.unwrap_or(SHAPE.mb), ..SHAPE }, Vec::new());
    for kind in [Kind::Tidemark, Kind::Kafka]
        .into_iter()
        .take(1 + usize::from(options.kafka))
        .filter(|_| options.wants("workers"))
    {
        let server = Server::start(kind, options)?;
        Topics::of(&server)?.create(TOPIC, shape.partitions, Durability::PageCache, &[])?;
        let backlog = rig::produce(&server, TOPIC, &shape)? / shape.value_bytes as u64;
        for load in LOADS {
            // The first round lets Java compile its code.
            let rounds =
                (0..=options.rounds).map(|_| harness::block_on(drain(&server, load, backlog, options.seconds)));
            let (rates, costs): (Vec<_>, Vec<_>) = rounds.collect::<Result<Vec<_>, _>>()?.into_iter().skip(1).unzip();
            results.push((median(&rates), median(&costs)));
        }
    }
    println!(
        "| workers | records of a poll | records/s | Kafka | × Kafka | CPU µs/record | Kafka | × Kafka |\n|{}",
        " --- |".repeat(8)
    );
    for (place, ((workers, poll), (rate, cost))) in LOADS.iter().zip(&results).enumerate() {
        let (their_rate, their_cost) = results.get(LOADS.len() + place).unwrap_or(&(f64::NAN, f64::NAN));
        println!(
            "| {workers} | {poll} | {rate:.0} | {their_rate:.0} | {:.2} | {cost:.2} | {their_cost:.2} | {:.2} |",
            rate / their_rate,
            cost / their_cost
        );
    }
    if options.wants("memory") { memory(options, &shape) } else { Ok(()) }
}

/// Each broker is restarted after the writes, so that only the queue's memory counts.
fn memory(options: &Options, shape: &Shape) -> Result<(), Failure> {
    println!("\n| backlog in records | RssAnon in MB after 16 workers | × smallest |\n|{}", " --- |".repeat(3));
    let mut smallest = None;
    for mb in [shape.mb.div_ceil(100), shape.mb.div_ceil(10), shape.mb] {
        let mut server = Server::start(Kind::Tidemark, options)?;
        Topics::of(&server)?.create(TOPIC, shape.partitions, Durability::PageCache, &[])?;
        let backlog = rig::produce(&server, TOPIC, &Shape { mb, ..*shape })? / shape.value_bytes as u64;
        server.stop().and_then(|()| server.launch())?;
        harness::block_on(drain(&server, (16, 500), backlog / 2, options.seconds))?;
        let used = rig::status_mb(&server.pids(), "RssAnon")?;
        println!("| {backlog} | {used:.1} | {:.2} |", used / *smallest.get_or_insert(used));
    }
    Ok(())
}

/// Lets a new group accept records until nine tenths of the backlog or the time are used up, because the partitions do not
/// run empty together. Returns the records per second, and the broker's CPU microseconds for each.
async fn drain(
    server: &Server,
    (workers, records_max): (usize, usize),
    backlog: u64,
    seconds: u64,
) -> Result<(f64, f64), Failure> {
    let client = Client::connect(ClientConfig::new([server.address()])).await?;
    let mut config = ShareConsumerConfig::new(rig::fresh_name("workers"));
    (config.records_max, config.completes_batches) = (records_max, records_max > 100);
    let earliest = ConfigChange { name: "share.auto.offset.reset".into(), op: ConfigOp::Set("earliest".into()) };
    client.admin().alter_group_configs(&config.group, &[earliest], false).await?;
    let mut consumers: Vec<_> =
        (0..workers).map(|_| ShareConsumer::subscribe(client.clone(), [TOPIC], config.clone())).collect();
    // Each member has its final assignment after one interval of heartbeats.
    tokio::time::sleep(Duration::from_millis(if workers > 1 { 6500 } else { 2000 })).await;
    let (accepted, result, meter, began) = (Cell::new(0), Cell::new(None), Meter::start(server)?, Instant::now());
    let work = consumers.iter_mut().map(async |consumer| {
        while result.get().is_none() {
            let records = consumer.poll(Duration::from_millis(500)).await?;
            consumer.acknowledge(&records, Acknowledgement::Accept).await?;
            accepted.set(accepted.get() + records.len() as u64);
            if result.get().is_none() && (accepted.get() >= backlog / 10 * 9 || began.elapsed().as_secs() >= seconds) {
                let (used, count) = (meter.used()?, accepted.get() as f64);
                result.set(Some((count / used.wall_s, used.server_s * 1e6 / count)));
            }
        }
        Ok::<_, Failure>(())
    });
    try_join_all(work).await?;
    try_join_all(consumers.into_iter().map(ShareConsumer::close)).await?;
    Ok(result.get().ok_or("no worker has run")?)
}
