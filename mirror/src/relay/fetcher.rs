//! Fetches committed batches from the source into the partitions' queues, with one request in flight per leader.

use std::{
    collections::{BTreeMap, HashSet},
    convert::Infallible,
    sync::Mutex,
    time::Duration,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tidemark_client::{FetchLimits, Fetched, Isolation, ReadError, StoredPlace};
use tokio::time::{Instant, sleep};

use super::{batches::prepare, continuity::Predecessor, state::PartitionKey, table::Partition};
use crate::{
    fetch_size::FetchSize,
    fingerprint::Fingerprint,
    flow::session::{Session, lock},
    pace::fetch_wait,
};

/// A bandwidth limit does not make a fetch smaller than this.
const LIMITED_BYTES_MIN: u64 = 64 << 10;
/// The pause after a failed fetch.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The partitions of one Fetch request.
#[derive(Default)]
struct Request {
    /// Each partition with its previous batch.
    keys: Vec<(PartitionKey, Predecessor)>,
    places: Vec<StoredPlace>,
}

/// Runs until it is dropped. An error affects only its partition.
pub(crate) async fn run(session: &Session<'_>) -> Infallible {
    let size = Mutex::new(FetchSize::default());
    let (mut fetches, mut busy) = (FuturesUnordered::new(), HashSet::new());
    let mut round = 0_usize;
    loop {
        for (leader, mut request) in due_requests(session, &busy) {
            // A broker fills the response in request order, so the first partition changes with every request.
            round = round.wrapping_add(1);
            let first = (round.wrapping_mul(0x9e37_79b9) >> 8) % request.keys.len();
            request.keys.rotate_left(first);
            request.places.rotate_left(first);
            busy.insert(leader);
            fetches.push(fetch(session, &size, leader, request));
        }
        tokio::select! {
            Some(leader) = fetches.next() => {
                busy.remove(&leader);
            }
            () = session.table.fetchable.notified() => {}
            () = sleep(RETRY_PAUSE) => {}
        }
    }
}

fn due_requests(session: &Session<'_>, busy: &HashSet<i32>) -> BTreeMap<i32, Request> {
    let (mut partitions, now) = (session.table.lock(), Instant::now());
    let mut requests = BTreeMap::<i32, Request>::new();
    let queued = partitions.values().flat_map(|partition| &partition.queue).map(|queued| queued.batch.bytes.len());
    if queued.sum::<usize>() >= session.pacing().queued_bytes_max() {
        return requests;
    }
    for (key, partition) in partitions.iter_mut() {
        let is_paused = partition.paused_until.is_some_and(|until| until > now);
        if is_paused || !partition.is_stored || partition.position.stopped.is_some() {
            continue;
        }
        match partition.source.partition(key.1).and_then(|metadata| metadata.leader) {
            Some(leader) if busy.contains(&leader) => {}
            Some(leader) => {
                let request = requests.entry(leader).or_default();
                request.keys.push((key.clone(), partition.predecessor));
                let (topic, offset) = (partition.source.clone(), partition.fetch_offset);
                request.places.push(StoredPlace { topic, partition: key.1, offset });
            }
            None => {
                partition.pause(key, "the source partition has no leader".to_owned(), RETRY_PAUSE);
                session.table.stale.notify_one();
            }
        }
    }
    requests
}

/// Sends one Fetch request that is sized to the link.
async fn fetch_sized(
    session: &Session<'_>,
    size: &Mutex<FetchSize>,
    leader: i32,
    places: &[StoredPlace],
) -> Vec<Result<Fetched, ReadError>> {
    let (config, bandwidth) = (&session.config.fetch, &session.config.bandwidth);
    let allowed = bandwidth.get().and_then(|rate| i32::try_from(rate.max(LIMITED_BYTES_MIN)).ok()).unwrap_or(i32::MAX);
    let (bytes_max, partition_bytes_max) =
        lock(size).limits(config.limits.bytes_max.min(allowed), config.partition_bytes_max, places.len());
    let wait_max =
        fetch_wait(config.limits.wait_max, session.source.round_trip, session.config.is_paced && bandwidth.is_idle());
    let partition_bytes_max = partition_bytes_max.min(config.partition_bytes_max);
    let bytes_min = config.limits.bytes_min.min(bytes_max);
    let limits = FetchLimits { isolation: Isolation::ReadCommitted, bytes_min, bytes_max, wait_max, ..config.limits };
    let begun = Instant::now();
    match session.source.consumer.fetch_from_leader(leader, places, &limits, partition_bytes_max).await {
        Ok(results) => {
            let mut batches = results.iter().flatten().flat_map(Fetched::batches).peekable();
            match batches.peek() {
                None if results.iter().flatten().all(Fetched::is_empty) => {}
                None => lock(size).observe_skipped(begun.elapsed()),
                Some(_) => lock(size).observe(batches.map(|batch| batch.bytes.len()), begun.elapsed(), wait_max),
            }
            results
        }
        Err(error) => {
            lock(size).distrust();
            vec![Err(error.into()); places.len()]
        }
    }
}

/// Fetches from one leader, queues the batches, and returns the leader's id.
async fn fetch(session: &Session<'_>, size: &Mutex<FetchSize>, leader: i32, request: Request) -> i32 {
    let results = fetch_sized(session, size, leader, &request.places).await;
    let losses = session.source.consumer.fetch_connections_lost();
    // The lag is updated first, because the bandwidth limit may hold the records back for long.
    for ((key, _), result) in request.keys.iter().zip(&results) {
        if let (Some(partition), Ok(fetched)) = (session.table.lock().get_mut(key), result) {
            observe_source(partition, fetched);
        }
    }
    for (((key, previous), place), result) in request.keys.iter().zip(&request.places).zip(results) {
        let mut loss = Ok(None);
        if let Ok(fetched) = &result {
            loss = previous.find_loss(&session.source.consumer, place, fetched).await;
            let bytes: usize = fetched.batches().iter().map(|batch| batch.bytes.len()).sum();
            if bytes > 0 {
                session.config.bandwidth.acquire(bytes).await;
            }
        }
        let mut partitions = session.table.lock();
        // The response is obsolete if the writer has rewound the partition meanwhile.
        let Some(partition) = partitions.get_mut(key).filter(|partition| partition.fetch_offset == place.offset) else {
            continue;
        };
        match (result, loss) {
            (Ok(fetched), Ok(None)) => enqueue(session, key, partition, &fetched, losses),
            (_, Ok(Some(end))) => partition.stop(key, lost_records(end)),
            (Err(ReadError::OffsetOutOfRange { offset, earliest, .. }), _) if offset < earliest => {
                skip_gap(key, partition, earliest);
            }
            (Err(ReadError::OffsetOutOfRange { offset, latest, .. }), _) if offset > latest => {
                partition.stop(key, lost_records(latest));
            }
            (Err(error), _) | (_, Err(error)) => {
                partition.pause(key, format!("source: {error}"), RETRY_PAUSE);
                session.table.stale.notify_one();
            }
        }
        if partition.is_dirty || partition.fetch_offset != place.offset {
            session.table.writable.notify_one();
        }
    }
    leader
}

fn lost_records(from: i64) -> String {
    format!("the source lost its records from offset {from} on after they were copied")
}

fn observe_source(partition: &mut Partition, fetched: &Fetched) {
    let now = Instant::now();
    (partition.source_end, partition.source_end_at) = (fetched.high_watermark.max(fetched.next_offset), now);
    partition.publish_lag();
    partition.source_start = fetched.log_start_offset;
    let oldest = partition.position.oldest;
    partition.update_oldest();
    partition.is_dirty |= partition.position.oldest != oldest;
    let open_at = Some(fetched.next_offset).filter(|next| (0..=*next).contains(&fetched.last_stable_offset));
    let since = partition.blocked.filter(|(offset, _)| Some(*offset) == open_at).map_or(now, |(_, since)| since);
    partition.blocked = open_at.filter(|offset| *offset < partition.source_end).map(|offset| (offset, since));
}

fn enqueue(session: &Session<'_>, key: &PartitionKey, partition: &mut Partition, fetched: &Fetched, losses: u64) {
    if let Some(first) = fetched.batches().first() {
        let backlog_bytes = partition.lag().saturating_mul(partition.record_bytes);
        session.warnings().check(&key.0, partition.retention, first.header.max_timestamp, backlog_bytes);
    }
    let bytes_max = partition.batch_bytes_max.min(session.pacing().batch_bytes_max);
    match prepare(fetched.batches(), fetched.offset, bytes_max) {
        Ok(batches) => partition.queue.extend(batches),
        Err(error) => {
            let problem = format!("source: a batch at or after offset {} is corrupt: {error}", fetched.offset);
            return partition.pause(key, problem, RETRY_PAUSE * 20);
        }
    }
    partition.fetch_offset = fetched.next_offset;
    if !fetched.is_empty() {
        partition.predecessor.seen_after_losses = Some(losses);
    }
    if let Some(last) = fetched.batches().last() {
        partition.predecessor.epoch = Some((last.header.partition_leader_epoch, last.header.next_offset()));
        partition.predecessor.fingerprint = Some(Fingerprint::of(&last.header));
        partition.metrics.fetched(last.header.max_timestamp);
    } else if partition.lag() == 0 || partition.blocked.is_some() {
        partition.clear_problem();
    }
}

fn skip_gap(key: &PartitionKey, partition: &mut Partition, earliest: i64) {
    let from = partition.fetch_offset;
    if partition.position.next_offset != from {
        // The records before the gap are written first.
        partition.paused_until = Some(Instant::now() + RETRY_PAUSE);
        return;
    }
    tracing::warn!(
        copy = key.0,
        partition = key.1,
        from,
        to = earliest,
        "the source deleted records before they were copied"
    );
    partition.metrics.add_gap(earliest - from);
    partition.position.skip_to(earliest);
    partition.is_dirty = true;
    partition.rewind();
}
