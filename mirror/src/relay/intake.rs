//! Applies what the reader has found at the source: it queues batches, declares gaps, and stops or pauses partitions.

use std::{ops::Range, time::Duration};

use tidemark_client::{BatchEvent, Fetched, MissCause, Missed, ReadError};
use tidemark_query::RecordFilter;
use tokio::time::Instant;

use super::{
    batches::prepare,
    filter::{self, Prepared},
    position::RECREATED,
    session::Session,
    state::PartitionKey,
    table::Partition,
};
use crate::{
    fingerprint::Fingerprint,
    retention::{Arrival, oldest_timestamp},
};

/// The pause after a failed fetch.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Applies the events of one response. Each comes with the leader epoch of the position after it.
pub(super) async fn apply(
    session: &Session<'_>,
    filter: &mut Option<RecordFilter>,
    events: Vec<(BatchEvent, Option<i32>)>,
) {
    let key_of = |event: &BatchEvent| (session.config.selection.copy_of(event.topic()), event.partition());
    let events: Vec<_> = events.into_iter().map(|(event, epoch)| (key_of(&event), event, epoch)).collect();
    // The lag is updated first, because the bandwidth limit may hold the records back for long.
    for (key, event, _) in &events {
        if let (Some(partition), BatchEvent::Batches(fetched)) = (session.table.lock().get_mut(key), event) {
            observe_source(partition, fetched);
        }
    }
    for (key, event, epoch) in events {
        match event {
            BatchEvent::Batches(fetched) => take_batches(session, filter, &key, &fetched, epoch).await,
            BatchEvent::Missed(missed) => {
                change(session, &key, |partition| on_missed(&key, partition, missed, session.now_ms()))
            }
            BatchEvent::Failed { error, .. } => {
                change(session, &key, |partition| fail(session, &key, partition, &error))
            }
            _ => {}
        }
    }
}

/// Changes a partition, and wakes the writer if that has given it work.
fn change(session: &Session<'_>, key: &PartitionKey, apply: impl FnOnce(&mut Partition)) {
    let mut partitions = session.table.lock();
    let Some(partition) = partitions.get_mut(key).filter(|partition| partition.position.stopped.is_none()) else {
        return;
    };
    let offset = partition.fetch_offset;
    apply(partition);
    if partition.is_dirty || partition.fetch_offset != offset {
        session.table.writable.notify_one();
    }
}

async fn take_batches(
    session: &Session<'_>,
    filter: &mut Option<RecordFilter>,
    key: &PartitionKey,
    fetched: &Fetched,
    epoch: Option<i32>,
) {
    // The batches are obsolete if they follow a gap that is not declared yet, or the writer has rewound the partition.
    let is_next = |partition: &Partition| partition.fetch_offset == fetched.offset;
    let known =
        session.table.lock().get(key).filter(|one| is_next(one)).map(|one| (one.predecessor, one.batch_bytes_max));
    let Some((previous, bytes_max)) = known else { return };
    let losses = session.source.consumer.fetch_connections_lost();
    let loss = previous.find_loss(&session.source.consumer, fetched).await;
    let bytes_max = bytes_max.min(session.pacing().batch_bytes_max);
    let mut bytes: usize = fetched.batches().iter().map(|batch| batch.bytes.len()).sum();
    let prepared = match filter {
        Some(filter) => {
            let prepared = filter::prepare(filter, fetched, bytes_max).await;
            bytes = prepared.iter().flat_map(|prepared| &prepared.batches).map(|one| one.batch.bytes.len()).sum();
            note_failures(session, filter);
            prepared
        }
        None => prepare(fetched.batches(), fetched.offset, bytes_max)
            .map(|batches| Prepared { batches, next_offset: fetched.next_offset })
            .map_err(|error| format!("a batch at or after offset {} is corrupt: {error}", fetched.offset)),
    };
    if bytes > 0 {
        session.config.bandwidth.acquire(bytes).await;
    }
    change(session, key, |partition| match (loss, prepared) {
        _ if !is_next(partition) => {}
        (Ok(None), Ok(prepared)) => enqueue(session, key, partition, (fetched, prepared), (epoch, losses)),
        (Ok(None), Err(cause)) => partition.pause(key, format!("source: {cause}"), RETRY_PAUSE * 20),
        (Ok(Some(offset)), _) => partition.stop(key, lost_records(offset)),
        (Err(error), _) => fail(session, key, partition, &error),
    });
}

/// Keeps what the filter could not read for the reports, and logs the first such record.
fn note_failures(session: &Session<'_>, filter: &RecordFilter) {
    let (notes, mut known) = (filter.notes(), session.table.filter_notes.lock());
    if filter.failures() > 0 && !std::mem::replace(&mut known.1, true) {
        tracing::warn!(filter = session.config.name(), "{}", notes.join("; "));
    }
    known.0 = notes;
}

fn on_missed(key: &PartitionKey, partition: &mut Partition, Missed { offsets, cause, .. }: Missed, now_ms: i64) {
    match cause {
        MissCause::Recreated => partition.stop(key, RECREATED.to_owned()),
        MissCause::Truncated => partition.stop(key, lost_records(offsets.start)),
        _ if offsets.start == partition.fetch_offset => skip_gap(key, partition, offsets, now_ms),
        _ => {}
    }
}

fn fail(session: &Session<'_>, key: &PartitionKey, partition: &mut Partition, error: &ReadError) {
    match error {
        ReadError::OffsetOutOfRange { offset, latest, .. } if offset > latest => {
            partition.stop(key, lost_records(*latest))
        }
        error => {
            partition.pause(key, format!("source: {error}"), RETRY_PAUSE);
            session.table.stale.notify_one();
        }
    }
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

fn enqueue(
    session: &Session<'_>,
    key: &PartitionKey,
    partition: &mut Partition,
    (fetched, prepared): (&Fetched, Prepared),
    (epoch, losses): (Option<i32>, u64),
) {
    if !fetched.batches().is_empty() {
        let timestamp_ms = oldest_timestamp(fetched.batches().iter().map(|batch| &batch.header));
        let backlog_bytes = partition.lag().saturating_mul(partition.record_bytes);
        session.warnings().check(
            &key.0,
            partition.retention,
            Arrival::new(timestamp_ms, session.now_ms(), backlog_bytes),
        );
    }
    partition.queue.extend(prepared.batches);
    let is_whole = prepared.next_offset == fetched.next_offset;
    (partition.fetch_offset, partition.fetch_epoch) = (prepared.next_offset, epoch.filter(|_| is_whole));
    if !fetched.is_empty() {
        partition.predecessor.seen_after_losses = Some(losses);
    }
    if let Some(last) = fetched.batches().last() {
        partition.predecessor.fingerprint = is_whole.then(|| Fingerprint::of(&last.header));
        partition.metrics.fetched(last.header.max_timestamp);
    } else if partition.lag() == 0 || partition.blocked.is_some() {
        partition.clear_problem();
    }
}

fn skip_gap(
    key: &PartitionKey,
    partition: &mut Partition,
    Range { start: from, end: earliest }: Range<i64>,
    now_ms: i64,
) {
    // The records before the gap are written first.
    partition.is_before_gap = partition.position.next_offset != from;
    if partition.is_before_gap {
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
    partition.position.skip_to(earliest, now_ms);
    partition.is_dirty = true;
    partition.rewind();
}
