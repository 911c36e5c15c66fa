//! The partitions of a running flow, which the fetcher, the writer and the periodic jobs share.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tidemark_client::cluster::TopicMetadata;
use tokio::{sync::Notify, time::Instant};

use super::{batches::OutgoingBatch, offset_map::OffsetMap, position::Position, state::PartitionKey};
use crate::{Report, metrics::PartitionMetrics, system};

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
}

impl Table {
    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<PartitionKey, Partition>> {
        self.partitions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the lag metrics and returns a report for each copy.
    pub fn reports(&self) -> BTreeMap<String, Report> {
        let at_ms = system::wall_ms();
        let mut reports = BTreeMap::new();
        for ((copy, index), partition) in self.lock().iter() {
            let report = reports.entry(copy.clone()).or_insert_with(|| Report { at_ms, ..Report::default() });
            let lag = partition.lag();
            partition.metrics.set_lag(lag);
            report.lag_records += lag;
            report.lag_bytes = report.lag_bytes.saturating_add(lag.saturating_mul(partition.record_bytes));
            if lag > 0 && partition.timestamp_ms >= 0 {
                report.lag_ms = report.lag_ms.max(at_ms - partition.timestamp_ms);
            }
            report.gap_offsets += partition.position.gaps().map(|gap| gap.to - gap.from).sum::<i64>();
            if let Some(problem) = &partition.problem {
                report.trouble.get_or_insert_with(|| format!("partition {index}: {problem}"));
            }
        }
        reports
    }
}

/// One partition that is being copied.
pub(crate) struct Partition {
    pub source: Arc<TopicMetadata>,
    /// The copy's `max.message.bytes`.
    pub batch_bytes_max: usize,
    /// The progress including the open transaction.
    pub position: Position,
    /// Whether `position` has to be written with the next commit.
    pub is_dirty: bool,
    /// Whether the target has a committed position. Copying waits for it, so that `verify` recognises the copy.
    pub is_stored: bool,
    /// The source offset up to which the records are committed at the target.
    pub committed_offset: i64,
    /// The source offset after the records in `queue`.
    pub fetch_offset: i64,
    /// The leader epoch and the end offset of the last batch that was fetched.
    pub fetch_epoch: Option<(i32, i64)>,
    pub queue: Vec<OutgoingBatch>,
    /// The committed offset pairs.
    pub offsets: OffsetMap,
    /// The last stable offset of the source.
    pub source_end: i64,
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
            batch_bytes_max: usize::MAX,
            is_dirty: false,
            is_stored: false,
            committed_offset: position.next_offset,
            fetch_offset: 0,
            fetch_epoch: None,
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

    /// Discards the records that were fetched but not written.
    pub fn rewind(&mut self) {
        self.queue.clear();
        self.fetch_offset = self.position.next_offset;
        self.fetch_epoch = self.position.epoch.zip(self.position.last.map(|span| span.source_end()));
    }

    /// Suspends fetching. The same problem is logged only once.
    pub fn pause(&mut self, (copy, partition): &PartitionKey, problem: String, pause: Duration) {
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
