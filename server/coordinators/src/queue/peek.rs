//! Shows waiting or dead records without acquiring them. The reader evaluates its selector itself, and then names the offsets.

use std::sync::Arc;

use futures_util::future::select_all;
use tidemark_wire::{
    queue_admin::DeadKind,
    queue_links::{PeekCursor, PeekRecordsRequest},
    share::FetchedPartition,
};
use tokio::time::Instant;

use super::{QueueError, SharePartition, acquire::READ_OFFSETS_MAX, dead};
use crate::{
    os::cached::when_cached,
    partition::{FetchError, FetchWaiter},
};

/// A response takes no further batch beyond this size.
const BYTES_MAX: usize = 256 << 10;

type Peeked = Result<Option<(PeekCursor, FetchedPartition)>, QueueError>;

/// Waits until a partition has records beyond its cursor. `queues` has one for each cursor of the request.
pub async fn peek(queues: &[Arc<SharePartition>], request: &PeekRecordsRequest, deadline: Instant) -> Peeked {
    peek_at(queues, request, None, deadline).await
}

/// Like [`peek`], for the dead records of a kind or else the waiting ones.
#[doc(hidden)]
pub async fn peek_at(
    queues: &[Arc<SharePartition>],
    request: &PeekRecordsRequest,
    dead: Option<DeadKind>,
    deadline: Instant,
) -> Peeked {
    while !queues.is_empty() {
        let returned = select_all(queues.iter().map(|queue| Box::pin(queue.wakes_peeks.notified())));
        let seen: Vec<_> = queues.iter().map(|queue| queue.partition.high_watermark()).collect();
        for (queue, cursor) in queues.iter().zip(&request.cursors) {
            if let Some(found) = when_cached(|| queue.peek(cursor, request, dead)).await? {
                return Ok(Some(found));
            }
        }
        if Instant::now() >= deadline {
            break;
        }
        let waiter = FetchWaiter::new(if dead.is_some() { usize::MAX } else { 1 });
        queues.iter().zip(&seen).for_each(|(queue, seen)| queue.partition.watch(&waiter, *seen));
        tokio::select! {
            biased;
            _ = returned => {}
            // A failed partition fires every waiter at once.
            _ = waiter.wait(deadline) => if queues.iter().map(|queue| queue.partition.high_watermark()).eq(seen) {
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        }
    }
    Ok(None)
}

impl SharePartition {
    fn peek(&self, cursor: &PeekCursor, request: &PeekRecordsRequest, dead: Option<DeadKind>) -> Peeked {
        self.with(|guarded, at| {
            let (states, end_offset) = (&mut guarded.states, self.end_offset(at));
            states.follow_log_start(self.partition.log_start_offset());
            let returns = if dead.is_some() { &states.dead.returns } else { &states.returns };
            let from = if request.browses { cursor.offset } else { returns.rewind(cursor.epoch, cursor.offset) };
            let first = match dead {
                Some(_) => states.dead.available(from..end_offset, dead).next(),
                None => states.waiting(from..end_offset, request.browses).next().map(|range| range.first_offset),
            };
            let Some(start) = first.filter(|_| !self.partition.awaits_takeover()) else { return Ok(None) };
            let mut cursor = PeekCursor { epoch: returns.epoch, offset: start, ..*cursor };
            let (mut found, mut records) =
                (FetchedPartition { partition: cursor.partition, ..Default::default() }, Vec::new());
            if request.max_records <= 0 {
                return Ok(Some((cursor, found)));
            }
            let end = end_offset.min(start + READ_OFFSETS_MAX.min(request.max_records.into()));
            let batches = match self.partition.list_batches(start..end, true) {
                // Retention has just moved the log start.
                Err(FetchError::OffsetOutOfRange { log_start_offset, .. }) if start < log_start_offset => {
                    return Ok(Some((cursor, found)));
                }
                listed => listed?,
            };
            cursor.offset = end_offset;
            for batch in batches {
                let (before, offsets) =
                    (found.acquired.len(), start.max(batch.header.base_offset)..batch.header.next_offset());
                cursor.offset = offsets.end;
                if dead.is_some() {
                    let mut ranges = Vec::new();
                    states.dead.available(offsets, dead).for_each(|offset| dead::note(&mut ranges, offset));
                    found.acquired.extend(ranges);
                } else if !batch.is_aborted && !batch.header.is_control() {
                    found.acquired.extend(states.waiting(offsets, request.browses));
                }
                if found.acquired.len() > before {
                    records.extend_from_slice(&batch.slice.read()?);
                }
                if records.len() >= BYTES_MAX {
                    break;
                }
            }
            Ok(Some((cursor, FetchedPartition { records: records.into(), ..found })))
        })?
    }
}
