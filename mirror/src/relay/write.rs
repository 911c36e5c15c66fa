//! One write of the writer: which queued batches it takes, and what its results mean for the partitions.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemark_client::{BatchOutcome, KafkaError, PartitionBatches};
use tidemark_record::BatchHeader;

use super::{
    batches::Origin,
    offset_map::Span,
    pacing::SPLIT_BYTES_MIN,
    position::Position,
    state::PartitionKey,
    table::{Partition, Table},
};
use crate::lookup::has_code;

/// About the size of a stored position.
pub(super) const POSITION_BYTES: usize = 500;
/// The pause of a partition whose batch the target rejected.
const REJECTION_PAUSE: Duration = Duration::from_secs(5);

/// What is remembered of a batch until its transaction is committed.
pub(super) struct BatchSummary {
    header: BatchHeader,
    spans: Vec<Span>,
    origin: Origin,
}

/// A partition in a write, with its next source offset and that offset's epoch if the write empties its queue.
pub(super) type Pending = (PartitionKey, Option<(i64, Option<i32>)>, Vec<BatchSummary>);

/// The number of queued batches that a write takes from each partition. Only the writer removes batches from a queue
/// that has any, so the plan stays valid.
#[derive(Default)]
pub(super) struct Plan {
    counts: Vec<(PartitionKey, usize)>,
    /// The size of the batches and of their partitions' positions, and that of the largest batch.
    pub bytes: usize,
    pub batch_bytes: usize,
    /// Where the next write begins among the partitions.
    pub next_round: usize,
}

/// The position also advances over transaction markers and aborted records, which leave the queue empty.
fn is_behind_fetcher(partition: &Partition) -> bool {
    partition.fetch_offset != partition.position.next_offset || !partition.queue.is_empty()
}

pub(super) fn has_work(table: &Table) -> bool {
    table.lock().values().any(is_behind_fetcher)
}

/// Estimates the size of the positions that the next commit has so far.
pub(super) fn dirty_bytes(table: &Table) -> usize {
    table.lock().values().filter(|partition| partition.is_dirty).count() * POSITION_BYTES
}

/// Chooses batches up to `bytes_max`, but at least one. The partitions take turns, beginning with the one at `round`.
pub(super) fn plan(table: &Table, bytes_max: usize, round: usize) -> Option<Plan> {
    let (partitions, mut plan) = (table.lock(), Plan::default());
    let all = || partitions.iter().enumerate();
    let mut targets = BTreeSet::new();
    for (index, (key, partition)) in all().skip(round).chain(all().take(round)) {
        if !is_behind_fetcher(partition) {
            continue;
        } else if partition.target_index.is_some_and(|target| !partition.queue.is_empty() && !targets.insert(target)) {
            // A write has each partition of the target once.
            plan.next_round = index;
            break;
        }
        let mut count = 0;
        for size in partition.queue.iter().map(|queued| queued.batch.bytes.len()) {
            if plan.batch_bytes > 0 && plan.bytes + size > bytes_max {
                break;
            }
            (plan.bytes, plan.batch_bytes, count) = (plan.bytes + size, plan.batch_bytes.max(size), count + 1);
        }
        if count == 0 && !partition.queue.is_empty() {
            plan.next_round = index;
            break;
        }
        plan.counts.push((key.clone(), count));
        (plan.bytes, plan.next_round) = (plan.bytes + POSITION_BYTES, index + 1);
        if count < partition.queue.len() || plan.bytes >= bytes_max {
            break;
        }
    }
    (!plan.counts.is_empty()).then_some(plan)
}

impl Plan {
    /// Removes the batches from the queues.
    pub fn take(&self, table: &Table) -> (Vec<PartitionBatches>, Vec<Pending>) {
        let (mut partitions, mut writes, mut pending) = (table.lock(), Vec::new(), Vec::new());
        for (key, count) in &self.counts {
            let Some(partition) = partitions.get_mut(key) else { continue };
            let (summaries, batches) = (partition.queue.drain(..partition.queue.len().min(*count)))
                .map(|one| (BatchSummary { header: one.batch.header, spans: one.spans, origin: one.origin }, one.batch))
                .unzip();
            writes.push(PartitionBatches {
                topic: key.0.clone(),
                partition: partition.target_index.unwrap_or(key.1),
                batches,
            });
            pending.push((
                key.clone(),
                partition.queue.is_empty().then_some((partition.fetch_offset, partition.fetch_epoch)),
                summaries,
            ));
        }
        (writes, pending)
    }
}

/// The batches of the open transaction.
#[derive(Default)]
pub(super) struct Uncommitted(Vec<(PartitionKey, Vec<BatchSummary>)>);

impl Uncommitted {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Forgets the writes if they have only moved positions, and returns whether that is so.
    pub fn clear_if_without_batches(&mut self) -> bool {
        self.0.retain(|(_, batches)| !batches.is_empty());
        self.0.is_empty()
    }

    /// Adds the results of a write, and advances the positions.
    pub fn add(&mut self, table: &Table, pending: Vec<Pending>, outcomes: Vec<BatchOutcome>) {
        let mut partitions = table.lock();
        for ((key, next, mut batches), outcome) in pending.into_iter().zip(outcomes) {
            let Some(partition) = partitions.get_mut(&key) else { continue };
            let rejected_bytes =
                batches.get(outcome.base_offsets.len()).map_or(0, |batch| batch.header.size_in_bytes());
            advance(partition, &mut batches, &outcome);
            match outcome.rejection {
                None => {
                    let position = &mut partition.position;
                    (position.next_offset, position.epoch) = next.unwrap_or((position.next_offset, position.epoch));
                    partition.clear_problem();
                }
                Some(error) => {
                    if has_code(&error, KafkaError::MESSAGE_TOO_LARGE) {
                        // The limit is lower than assumed, for example because the target recompresses batches.
                        partition.batch_bytes_max =
                            (rejected_bytes / 2).max(SPLIT_BYTES_MIN).min(partition.batch_bytes_max);
                    }
                    partition.rewind();
                    partition.pause(&key, format!("target: {error}"), REJECTION_PAUSE);
                }
            }
            self.0.push((key, batches));
        }
    }

    /// Records that the batches were committed with these positions.
    pub fn on_committed(&mut self, table: &Table, positions: &BTreeMap<PartitionKey, Position>) {
        let mut partitions = table.lock();
        for (key, position) in positions {
            let Some(partition) = partitions.get_mut(key) else { continue };
            partition.committed_offset = position.next_offset;
            partition.publish_lag();
            if !std::mem::replace(&mut partition.is_stored, true) {
                table.fetchable.notify_one();
            }
        }
        for (key, batches) in self.0.drain(..) {
            let Some(partition) = partitions.get_mut(&key) else { continue };
            for BatchSummary { header, spans, .. } in batches {
                spans.into_iter().for_each(|span| partition.offsets.push(span));
                let records = header.records_count.unsigned_abs().into();
                partition.metrics.copied(records, header.size_in_bytes() as u64, header.max_timestamp);
            }
        }
    }
}

/// Keeps the batches that were written, gives their spans the real target offsets, and moves the position past them.
fn advance(partition: &mut Partition, batches: &mut Vec<BatchSummary>, outcome: &BatchOutcome) {
    batches.truncate(outcome.base_offsets.len());
    partition.is_dirty = true;
    let position = &mut partition.position;
    for (batch, base_offset) in batches.iter_mut().zip(&outcome.base_offsets) {
        for span in &mut batch.spans {
            span.target = span.target.saturating_add(*base_offset);
            position.first.get_or_insert(*span);
            (position.last, position.next_offset) = (Some(*span), span.source_end());
        }
        (position.epoch, position.fingerprint) = (Some(batch.origin.epoch), Some(batch.origin.fingerprint));
        partition.timestamp_ms = batch.header.max_timestamp;
        partition.record_bytes = i64::from(batch.header.batch_length / batch.header.records_count.max(1));
    }
}
