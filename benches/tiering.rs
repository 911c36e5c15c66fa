//! What do old records in a bucket cost? The store is the SeaweedFS that `TIDEMARK_TEST_WEED` names, behind a proxy that
//! adds 50 ms to each request.
//!
//! Budgets: the first cold record takes under 0.5 s, and one reader gets 100 MB/s. 200 readers advance in a cache of
//! 64 MiB. A producer's p99 at most doubles in an outage or a replay. A new replica copies under 256 MiB. 1,000 quiet
//! sites need under 100,000 PUTs a month, and are restored within 5 minutes.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod floor;
mod rig;

use std::{
    net::Ipv4Addr,
    process::{Command, ExitCode},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use futures_util::{StreamExt, TryStreamExt, stream};
use harness::{
    Connection, block_on,
    bucket::{self, Bucket, Fault, Proxy},
    eventually,
    requests::{fetch_request, fetched, from, lookup_request},
};
use rdkafka::Offset;
use rig::{Durability, Failure, Kind, Options, Raw, Series, Server, Shape, Topics, Unit};
use tidemark_record::BatchHeader;

const DELAY: Duration = Duration::from_millis(50);
const PATIENCE: Duration = Duration::from_secs(900);
const OLD: &str = "old";
const VALUE_BYTES: usize = 10_000;
const READERS: i64 = 200;
const MIB: f64 = (1 << 20) as f64;

fn main() -> ExitCode {
    rig::bench("tiering: reads, outages, moves and requests with a bucket", |options| {
        Series::take(|series| {
            let mut add = |row: &str, unit: &'static str, value| {
                series.add(
                    &format!("{row}: {unit}"),
                    None,
                    Kind::Tidemark,
                    Unit { name: "value", digits: 2, ratio: false },
                    value,
                )
            };
            if options.wants("history") {
                history(options, &mut add)?;
            }
            if options.wants("sites") { sites(options, &mut add) } else { Ok(()) }
        })
    })
}

type Add<'a> = &'a mut dyn FnMut(&str, &'static str, f64);

fn start(nodes: usize, bucket: &Bucket, more: &[&str], options: &Options) -> Result<Server, Failure> {
    let config = bucket.config();
    let store = [
        ("url", Some(config.url)),
        ("endpoint", config.endpoint),
        ("access.key.id", config.access_key_id),
        ("secret.access.key", config.secret_access_key),
    ];
    let store = store.map(|(key, value)| format!("tidemark.remote.{key}={}", value.unwrap_or_default()));
    let tiered = ["tidemark.remote.topics=*", "log.local.retention.bytes=0", "log.retention.check.interval.ms=5000"];
    Server::start_with_settings(
        nodes,
        tiered.iter().chain(more).map(ToString::to_string).chain(store).collect(),
        options,
    )
}

fn run(server: &Server, bucket: &Bucket, line: &str, options: &Options) -> Result<(), Failure> {
    let output = bucket
        .configure(Command::new(&options.program))
        .args(line.split(' '))
        .args(["-b", &server.address()])
        .output()?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into()) }
}

fn connect(server: &Server) -> Connection {
    Connection::open((Ipv4Addr::LOCALHOST, server.port()).into())
}

fn local_start(server: &Server, topic: &str) -> i64 {
    connect(server).ask(&lookup_request(topic, -4), 8).topics[0].partitions[0].offset
}

/// Three brokers run, and the first has the history.
fn history(options: &Options, add: Add<'_>) -> Result<(), Failure> {
    let (bucket, proxy) = Bucket::s3().proxied();
    let settings =
        ["tidemark.remote.cache.bytes=67108864", "tidemark.remote.upload.ms=5000", "tidemark.remote.recovery.ms=-1"];
    let server = start(3, &bucket, &settings, options)?;
    proxy.delay(DELAY);
    Topics::of(&server)?.create(OLD, 1, Durability::Synced, &[])?;
    run(&server, &bucket, "partition move old --to 1", options)?;
    let (mb, began) = (options.mb.unwrap_or(2000), Instant::now());
    let bytes = rig::produce(
        &server,
        OLD,
        &Shape { name: "", value_bytes: VALUE_BYTES, batch_bytes: 1_000_000, partitions: 1, mb },
    )?;
    let end = (bytes / VALUE_BYTES as u64) as i64;
    eventually("the history has left the disk", PATIENCE, || (local_start(&server, OLD) == end).then_some(()));
    add("write and upload", "MB/s", mb as f64 / began.elapsed().as_secs_f64());
    rig::settle(false)?;
    // No footer is in the cache yet, and each round takes another slice.
    for round in 0..options.rounds as i64 {
        let began = Instant::now();
        next_offset(&mut connect(&server), end * round / options.rounds as i64, 10_000)
            .ok_or("the first record is missing")?;
        add("first cold record", "ms", began.elapsed().as_secs_f64() * 1e3);
    }
    for _ in 0..options.rounds {
        let (read_bytes, began) = (bytes.min(1_000_000_000), Instant::now());
        rig::consume(&server, OLD, 1, read_bytes)?;
        let rate = read_bytes as f64 / 1e6 / began.elapsed().as_secs_f64();
        add("one reader", "MB/s", rate);
        add("one reader", "× four plain GETs at once", rate / plain_rate(&bucket)?);
        producers(&server, &proxy, options, add)?;
    }
    many_readers(&server, end, add)?;
    add("first broker", "peak MB of memory", rig::status_mb(&server.pids()[..1], "VmHWM")?);
    let (before, began) = (rig::written_bytes(&server.pids()[1..2])?, Instant::now());
    run(&server, &bucket, "partition move old --to 2", options)?;
    add("move", "s", began.elapsed().as_secs_f64());
    add("move", "MiB written by the new broker", (rig::written_bytes(&server.pids()[1..2])? - before) as f64 / MIB);
    rig::consume(&server, OLD, 1, 100_000_000.min(bytes))
}

/// Fetches once, and returns the offset after the first batch.
fn next_offset(connection: &mut Connection, offset: i64, wait_ms: i32) -> Option<i64> {
    let data = fetched(connection, &fetch_request(OLD, vec![from(offset)]).with_min_bytes(1).with_max_wait_ms(wait_ms));
    Some(BatchHeader::parse(&data.records?).ok()?.next_offset())
}

/// The floor: the MB/s of the same requests without a broker.
fn plain_rate(bucket: &Bucket) -> Result<f64, Failure> {
    const BYTES: u64 = 5_000_000;
    let (store, objects) = (bucket.store(), bucket.objects());
    let ranges = objects
        .iter()
        .flat_map(|(name, size)| (0..size / BYTES).map(move |part| (name, part * BYTES..(part + 1) * BYTES)));
    let (requests, began) =
        (stream::iter(ranges.take(100)).map(|(name, range)| store.get(name, Some(range))), Instant::now());
    let bytes = block_on(requests.buffered(4).try_fold(0, async |sum, body| Ok(sum + body.len())))?;
    Ok(bytes as f64 / 1e6 / began.elapsed().as_secs_f64())
}

/// Measures a producer to a tiered topic with three replicas.
fn producers(server: &Server, proxy: &Proxy, options: &Options, add: Add<'_>) -> Result<(), Failure> {
    let mut alone = None;
    for row in ["producer alone", "producer in an outage", "producer beside a replay"] {
        let (topic, stops) = (rig::fresh_name("live"), AtomicBool::new(!row.ends_with("replay")));
        Topics::of(server)?.create(&topic, 1, Durability::Majority, &[])?;
        rig::settle(false)?;
        proxy.on_request(move |_| row.ends_with("outage").then_some(Fault::Hang));
        let reader = (!stops.load(Relaxed)).then(|| rig::reader(server, OLD, 1, Offset::Beginning)).transpose()?;
        let (acks, _) = thread::scope(|scope| {
            scope.spawn(|| {
                while let Some(reader) = reader.as_ref().filter(|_| !stops.load(Relaxed)) {
                    reader.poll(Duration::from_millis(100));
                }
            });
            let measured = rig::at_fixed_rate(server, &topic, 1000, options.seconds);
            stops.store(true, Relaxed);
            measured
        })?;
        let p99 = acks.quantile(0.99);
        add(row, "p99 ms", p99);
        add(row, "p99 × alone", p99 / *alone.get_or_insert(p99));
    }
    Ok(())
}

/// Each reader takes 8 MB from its own place.
fn many_readers(server: &Server, end: i64, add: Add<'_>) -> Result<(), Failure> {
    let read = |first: i64| {
        let (mut connection, mut offset, mut longest) = (connect(server), first, Duration::ZERO);
        while offset < end.min(first + 800) {
            let began = Instant::now();
            offset = eventually("the reader advances", PATIENCE, || next_offset(&mut connection, offset, 500));
            longest = longest.max(began.elapsed());
        }
        longest
    };
    thread::scope(|scope| {
        let readers = Vec::from_iter((0..READERS).map(|reader| scope.spawn(move || read(end * reader / READERS))));
        let (mut largest, began) = (0, Instant::now());
        while readers.iter().any(|reader| !reader.is_finished()) {
            let files = Vec::from_iter(std::fs::read_dir(server.data().join("remote-cache"))?.flatten());
            largest = largest.max(files.iter().flat_map(|file| file.metadata()).map(|file| file.len()).sum::<u64>());
            thread::sleep(Duration::from_millis(5));
        }
        let waits: Vec<_> = readers
            .into_iter()
            .map(|reader| reader.join())
            .collect::<Result<_, _>>()
            .map_err(|_| "a reader has failed")?;
        add("200 readers", "s until all have 8 MB", began.elapsed().as_secs_f64());
        add("200 readers", "s of the longest wait", waits.into_iter().max().unwrap_or_default().as_secs_f64());
        add("200 readers", "MiB in the cache at most", largest as f64 / MIB);
        Ok(())
    })
}

/// Counts the PUTs of two shortened days, and scales them to 30 days with a recovery point every five minutes.
fn sites(options: &Options, add: Add<'_>) -> Result<(), Failure> {
    const DAYS: usize = 2;
    let ((bucket, proxy), count) = (Bucket::s3().proxied(), options.count.unwrap_or(1000));
    let server = start(1, &bucket, &["tidemark.remote.upload.ms=30000", "tidemark.remote.recovery.ms=5000"], options)?;
    let (names, topics) = (Vec::from_iter((0..count).map(|site| format!("site-{site}.sensors"))), Topics::of(&server)?);
    names.iter().try_for_each(|name| topics.create(name, 2, Durability::Synced, &[]))?;
    let puts = |part: &str| {
        proxy.requests().iter().filter(|one| one.kind == bucket::Kind::Put && one.name.contains(part)).count() as f64
    };
    let mut raw = Raw::connect(&server)?;
    proxy.delay(DELAY);
    proxy.reset();
    for day in 1..=DAYS as i64 {
        for (name, partition) in names.iter().cycle().take(3 * count).flat_map(|name| [(name, 0), (name, 1)]) {
            raw.write(name, partition)
                .and_then(|code| if code == 0 { Ok(()) } else { Err(format!("error {code}").into()) })?;
        }
        for name in &names {
            eventually("the day is uploaded", PATIENCE, || (local_start(&server, name) == 3 * day).then_some(()));
        }
    }
    // Few of these points have new records. On a real day each has, which costs a pack besides the manifest.
    let (per_day, per_point) = ((puts("") - puts("/points/")) / DAYS as f64, puts("/points/") / puts(".manifest"));
    add("sites", "PUTs of slices a day", per_day);
    add("sites", "PUTs for a point", per_point);
    add("sites", "PUTs a month", 30.0 * (per_day + 288.0 * per_point.max(2.0)));
    drop(server);
    let (server, began) = (start(1, &bucket, &[], options)?, Instant::now());
    run(&server, &bucket, &format!("backup restore {}", bucket.url()), options)?;
    add("sites", "s to restore", began.elapsed().as_secs_f64());
    run(&server, &bucket, "consume site-0.sensors", options)
}
