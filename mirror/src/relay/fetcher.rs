//! Fetches committed batches from the source into the partitions' queues, with one request in flight per leader.

use std::{
    collections::{BTreeMap, HashSet},
    convert::Infallible,
    time::Duration,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tidemark_client::{ClientError, FetchLimits, Fetched, Isolation, ReadError, StoredPlace};
use tokio::time::{Instant, sleep};

use super::{batches::prepare, state::PartitionKey, table::Partition};
use crate::flow::session::Session;

/// No fetch begins while the queues hold this much.
const QUEUED_BYTES_MAX: usize = 4 << 20;
/// The pause after a failed fetch.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The partitions of one Fetch request.
#[derive(Default)]
struct Request {
    /// Each partition with the leader epoch and the end offset of its previous batch.
    keys: Vec<(PartitionKey, Option<(i32, i64)>)>,
    places: Vec<StoredPlace>,
}

/// Runs until it is dropped. An error affects only its partition.
pub(crate) async fn run(session: &Session<'_>) -> Infallible {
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
            fetches.push(fetch(session, leader, request));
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
    if queued.sum::<usize>() >= QUEUED_BYTES_MAX {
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
                request.keys.push((key.clone(), partition.fetch_epoch));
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

/// Fetches from one leader, queues the batches, and returns the leader's id.
async fn fetch(session: &Session<'_>, leader: i32, request: Request) -> i32 {
    let config = &session.config.fetch;
    let limits = FetchLimits { isolation: Isolation::ReadCommitted, ..config.limits.clone() };
    let response =
        session.source.consumer.fetch_from_leader(leader, &request.places, &limits, config.partition_bytes_max);
    let results = response.await.unwrap_or_else(|error| vec![Err(error.into()); request.places.len()]);
    // The lag is updated first, because the bandwidth limit may hold the records back for long.
    for ((key, _), result) in request.keys.iter().zip(&results) {
        if let (Some(partition), Ok(fetched)) = (session.table.lock().get_mut(key), result) {
            partition.source_end = fetched.last_stable_offset.max(fetched.next_offset);
        }
    }
    for (((key, previous), place), result) in request.keys.iter().zip(&request.places).zip(results) {
        let mut truncation = Ok(None);
        if let Ok(fetched) = &result {
            truncation = find_truncation(session, fetched, *previous).await;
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
        match (result, truncation.map_err(ReadError::from)) {
            (Ok(fetched), Ok(None)) => enqueue(key, partition, &fetched),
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

/// After a change of the leader epoch, checks that the source still has the previous batch (KIP-320). Returns the
/// offset at which the log was truncated if it has not.
async fn find_truncation(
    session: &Session<'_>,
    fetched: &Fetched,
    previous: Option<(i32, i64)>,
) -> Result<Option<i64>, ClientError> {
    let (Some((epoch, end)), Some(first)) = (previous, fetched.batches().first()) else { return Ok(None) };
    if epoch < 0 || first.header.partition_leader_epoch == epoch {
        return Ok(None);
    }
    let admin = session.source.consumer.admin();
    match admin.end_offsets_of_epochs(&[(&fetched.topic, fetched.partition, epoch)]).await.pop() {
        Some((.., Err(ClientError::UnsupportedVersion { .. }))) | None => Ok(None),
        Some((.., found)) => Ok(found?.map(|found| found.end_offset).filter(|found| *found < end)),
    }
}

fn enqueue(key: &PartitionKey, partition: &mut Partition, fetched: &Fetched) {
    match prepare(fetched.batches(), fetched.offset, partition.batch_bytes_max) {
        Ok(batches) => partition.queue.extend(batches),
        Err(error) => {
            let problem = format!("source: a batch at or after offset {} is corrupt: {error}", fetched.offset);
            return partition.pause(key, problem, RETRY_PAUSE * 20);
        }
    }
    partition.fetch_offset = fetched.next_offset;
    if let Some(last) = fetched.batches().last() {
        partition.fetch_epoch = Some((last.header.partition_leader_epoch, last.header.next_offset()));
        partition.metrics.fetched(last.header.max_timestamp);
    } else if partition.lag() == 0 {
        partition.problem = None;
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
