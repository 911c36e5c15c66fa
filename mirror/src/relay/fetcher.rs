//! Reads committed batches from the source into the partitions' queues. The client's reader follows the leaders and
//! reports what cannot be read; this module steers it by the table, and `intake` applies its events.

use std::time::Duration;

use tidemark_client::{BatchEvent, BatchReader, FetchLimits, Fetched, Isolation, Position};
use tokio::time::{Instant, sleep};

use super::{intake, session::Session, table::Partition};
use crate::{fetch_size::FetchSize, pace::fetch_wait};

/// A bandwidth limit does not make a fetch smaller than this.
const LIMITED_BYTES_MIN: u64 = 64 << 10;
/// How often paused partitions are looked at.
const PAUSE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Runs until it is dropped. An error affects only its partition.
pub(crate) async fn run(session: &Session<'_>) -> ! {
    let mut reader = BatchReader::new(session.source.consumer.clone(), FetchLimits::default());
    let (mut size, mut losses) = (FetchSize::default(), 0);
    let mut filter = session.config.filter.as_ref().map(|filter| filter.open(&session.source.consumer));
    loop {
        if std::mem::replace(&mut losses, session.source.consumer.fetch_connections_lost()) != losses {
            size.distrust();
        }
        let partitions = follow_table(session, &mut reader);
        let wait = set_limits(session, &mut reader, &size, partitions);
        let first = tokio::select! {
            event = reader.next() => event,
            () = session.table.fetchable.notified() => continue,
            () = sleep(PAUSE_CHECK_INTERVAL) => continue,
        };
        let (mut events, mut next) = (Vec::new(), Some(first));
        while let Some(event) = next {
            let epoch = reader.position(event.topic(), event.partition()).and_then(|position| position.leader_epoch);
            events.push((event, epoch));
            next = reader.try_next();
        }
        learn(&mut size, &events, reader.last_fetch_time(), wait);
        intake::apply(session, &mut filter, events).await;
    }
}

/// Gives the reader the offsets of the table, and pauses the partitions that must wait. Returns how many are left.
fn follow_table(session: &Session<'_>, reader: &mut BatchReader) -> usize {
    let (partitions, now, mut active) = (session.table.lock(), Instant::now(), 0);
    let queued = partitions.values().flat_map(|partition| &partition.queue).map(|queued| queued.batch.bytes.len());
    let is_full = queued.sum::<usize>() >= session.pacing().queued_bytes_max();
    for ((_, index), partition) in partitions.iter() {
        let Partition { source, fetch_offset, fetch_epoch, position, .. } = partition;
        if reader.position(&source.name, *index).is_none_or(|position| position.offset != *fetch_offset) {
            let position = Position { topic_id: source.id, offset: *fetch_offset, leader_epoch: *fetch_epoch };
            reader.seek(&source.name, *index, position);
        }
        let is_paused = is_full
            || partition.paused_until.is_some_and(|until| until > now)
            || (partition.is_before_gap && position.next_offset != *fetch_offset)
            || !partition.is_stored
            || position.stopped.is_some();
        reader.set_paused(&source.name, *index, is_paused);
        active += usize::from(!is_paused);
    }
    active
}

/// Sizes the next fetches to the link, and returns how long they wait for records.
fn set_limits(session: &Session<'_>, reader: &mut BatchReader, size: &FetchSize, partitions: usize) -> Duration {
    let (config, bandwidth) = (&session.config.fetch, &session.config.bandwidth);
    let allowed = bandwidth.get().and_then(|rate| i32::try_from(rate.max(LIMITED_BYTES_MIN)).ok()).unwrap_or(i32::MAX);
    let (bytes_max, share) = size.limits(config.limits.bytes_max.min(allowed), config.partition_bytes_max, partitions);
    let is_idle = session.config.is_paced && bandwidth.is_idle();
    let wait_max = fetch_wait(config.limits.wait_max, session.source.round_trip, is_idle);
    let bytes_min = config.limits.bytes_min.min(bytes_max);
    let limits = FetchLimits { isolation: Isolation::ReadCommitted, bytes_min, bytes_max, wait_max, ..config.limits };
    reader.set_limits(limits, share.min(config.partition_bytes_max));
    wait_max
}

fn learn(size: &mut FetchSize, events: &[(BatchEvent, Option<i32>)], took: Duration, wait: Duration) {
    let fetched =
        events.iter().filter_map(|(event, _)| if let BatchEvent::Batches(one) = event { Some(one) } else { None });
    let mut batches = fetched.clone().flat_map(Fetched::batches).peekable();
    match batches.peek() {
        None if fetched.clone().all(Fetched::is_empty) => {}
        None => size.observe_skipped(took),
        Some(_) => size.observe(batches.map(|batch| batch.bytes.len()), took, wait),
    }
}
