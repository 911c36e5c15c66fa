//! The partitions of a running flow, which the fetcher, the writer and the periodic jobs share.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_client::cluster::TopicMetadata;
use tidemark_system::{Mutex, MutexGuard};
use tokio::{sync::Notify, time::Instant};

use super::{
    batches::OutgoingBatch, continuity::Predecessor, offset_map::OffsetMap, position::Position, state::PartitionKey,
};
use crate::{metrics::PartitionMetrics, report::SOURCE_MISSING, retention::Retention};

/// The partition table with the signals between its users. The lock is never held across an await.
#[derive(Default)]
pub(crate) struct Table {
    partitions: Mutex<BTreeMap<PartitionKey, Partition>>,
    /// Wakes the fetcher: partitions were added, or the queues were emptied.
    pub fetchable: Notify,
    /// Wakes the writer: there are records or positions to write.
    pub writable: Notify,
    /// Requests new metadata of the source.
    pub stale: Notify,
    /// What the filter has to say, and whether a failure of it was logged.
    pub filter_notes: Mutex<(Vec<String>, bool)>,
}

impl Table {
    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<PartitionKey, Partition>> {
        self.partitions.lock()
    }
}

/// One partition that is being copied.
pub(crate) struct Partition {
    pub source: Arc<TopicMetadata>,
    /// The number of the copy's partition, if it differs from the source's. Several partitions may then share it.
    pub target_index: Option<i32>,
    /// The copy's `max.message.bytes`.
    pub batch_bytes_max: usize,
    pub retention: Retention,
    /// The progress including the open transaction.
    pub position: Position,
    /// Whether `position` has to be written with the next commit.
    pub is_dirty: bool,
    /// Whether the target has a committed position. Copying waits for it, so that `verify` recognises the copy.
    pub is_stored: bool,
    /// The source offset up to which the records are committed at the target.
    pub committed_offset: i64,
    /// The source offset after the records in `queue`, and a leader epoch in which the log reached it.
    pub fetch_offset: i64,
    pub fetch_epoch: Option<i32>,
    /// The source lacks the offsets after the queue. They are declared as a gap once the queue is written.
    pub is_before_gap: bool,
    /// The last batch that was fetched.
    pub predecessor: Predecessor,
    pub queue: Vec<OutgoingBatch>,
    /// The committed offset pairs.
    pub offsets: OffsetMap,
    /// The log start offset and the high watermark of the source, and when a fetch last brought them.
    pub source_start: i64,
    pub source_end: i64,
    pub source_end_at: Instant,
    /// The offset of an open transaction that the fetcher waits for, and since when it does.
    pub blocked: Option<(i64, Instant)>,
    /// The timestamp and the mean record size of the last batch that was written.
    pub timestamp_ms: i64,
    pub record_bytes: i64,
    /// The error that keeps the partition from advancing, and the time of the next attempt.
    pub problem: Option<String>,
    pub paused_until: Option<Instant>,
    pub metrics: PartitionMetrics,
}

impl Partition {
    pub fn new(source: Arc<TopicMetadata>, position: Position, metrics: PartitionMetrics) -> Self {
        let mut offsets = OffsetMap::default();
        position.first.into_iter().chain(position.last).for_each(|span| offsets.push(span));
        let mut partition = Self {
            source,
            target_index: None,
            batch_bytes_max: usize::MAX,
            is_dirty: false,
            is_stored: false,
            committed_offset: position.next_offset,
            fetch_offset: 0,
            fetch_epoch: None,
            is_before_gap: false,
            predecessor: Predecessor::default(),
            retention: Retention::default(),
            source_start: 0,
            source_end_at: Instant::now(),
            blocked: None,
            queue: Vec::new(),
            offsets,
            source_end: position.next_offset,
            timestamp_ms: -1,
            record_bytes: 0,
            problem: None,
            paused_until: None,
            metrics,
            position,
        };
        partition.rewind();
        partition
    }

    pub fn lag(&self) -> i64 {
        self.source_end.saturating_sub(self.position.next_offset).max(0)
    }

    /// Sets the metric to the offsets that are not committed at the target yet.
    pub fn publish_lag(&self) {
        self.metrics.set_lag(self.source_end.saturating_sub(self.committed_offset));
    }

    /// Discards the records that were fetched but not written.
    pub fn rewind(&mut self) {
        self.queue.clear();
        (self.fetch_offset, self.fetch_epoch) = (self.position.next_offset, self.position.next_epoch());
        (self.predecessor.fingerprint, self.is_before_gap) = (self.position.fingerprint, false);
    }

    /// Finds the position's oldest record anew if it has none or the source has deleted it.
    pub fn update_oldest(&mut self) {
        let (start, position) = (self.source_start, &mut self.position);
        if position.oldest.is_none_or(|(source, _)| source < start) {
            let known = self.offsets.spans().iter().chain(&position.first).chain(&position.last);
            let kept = known.filter(|span| span.source_end() > start);
            position.oldest =
                kept.map(|span| (span.source.max(start), span.target + (start - span.source).max(0))).min();
        }
    }

    /// Forgets the last error after the partition has advanced. Only a discovery knows whether the topic is back.
    pub fn clear_problem(&mut self) {
        self.problem.take_if(|problem| problem != SOURCE_MISSING);
    }

    /// Suspends fetching. The same problem is logged only once.
    pub fn pause(&mut self, (copy, partition): &PartitionKey, problem: String, pause: Duration) {
        if self.problem.as_deref() == Some(SOURCE_MISSING) && problem != SOURCE_MISSING {
            // The error of a request that was in flight must not hide the cause.
            return;
        }
        if self.problem.as_ref() != Some(&problem) {
            tracing::warn!(copy, partition, problem, "the partition cannot be copied; retrying");
        }
        self.problem = Some(problem);
        self.paused_until = Some(Instant::now() + pause);
    }

    /// Stops copying until an operator decides.
    pub fn stop(&mut self, (copy, partition): &PartitionKey, reason: String) {
        if self.position.stopped.is_none() {
            tracing::error!(
                copy,
                partition,
                reason,
                "copying stopped; delete the copy to start again, or continue with `tidemark mirror seek`"
            );
            self.position.stopped = Some(reason);
            self.is_dirty = true;
        }
    }
}
