//! Writes queued batches to the target and commits them together with their source positions.

use std::{collections::BTreeMap, time::Duration};

use tidemark_client::{BatchOutcome, BatchProducer, ClientError, KafkaError, PartitionBatches};
use tidemark_record::BatchHeader;
use tokio::time::{Instant, timeout_at};

use super::{
    offset_map::Span,
    state::{PartitionKey, State},
    table::Partition,
};
use crate::{
    Report,
    flow::{run::Stop, session::Session},
    lookup::has_code,
};

/// The pause of a partition whose batch the target rejected.
const REJECTION_PAUSE: Duration = Duration::from_secs(5);
/// Batches that the target finds too large are split in halves down to this size.
const SPLIT_BYTES_MIN: usize = 4096;
/// The shortest and the longest time between two reports of a topic.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const REPORT_AGE_MAX_MS: i64 = 60_000;

/// What is remembered of a batch until its transaction is committed.
struct BatchSummary {
    header: BatchHeader,
    spans: Vec<Span>,
    epoch: i32,
}

struct Writer<'a> {
    session: &'a Session<'a>,
    producer: &'a mut BatchProducer,
    /// The batches of the open transaction.
    uncommitted: Vec<(PartitionKey, Vec<BatchSummary>)>,
    reported: BTreeMap<String, Report>,
    report_due: Instant,
    lease_due: Instant,
}

/// Runs until the first commit after `stop`. After an error, the caller must restart the producer and read the
/// positions again.
pub(crate) async fn run(session: &Session<'_>, producer: &mut BatchProducer, stop: &Stop) -> Result<(), ClientError> {
    let now = Instant::now();
    let (uncommitted, reported) = (Vec::new(), BTreeMap::new());
    let mut writer = Writer { session, producer, uncommitted, reported, report_due: now, lease_due: now };
    let mut commit_due = now;
    while !*stop.borrow() {
        // After a quiet period the commit is overdue, so a single record does not wait for the interval.
        _ = timeout_at(writer.report_due.min(writer.lease_due), session.table.writable.notified()).await;
        writer.write().await?;
        while Instant::now() < commit_due && timeout_at(commit_due, session.table.writable.notified()).await.is_ok() {
            writer.write().await?;
        }
        let began = Instant::now();
        if writer.commit().await? {
            // On a slow link, transactions grow so that commits take at most a fifth of the time.
            let stretched = (began.elapsed() * 4).min(Duration::from_secs(1));
            commit_due = Instant::now() + session.config.commit_interval.max(stretched);
        }
    }
    Ok(())
}

impl Writer<'_> {
    /// Writes everything that is queued, and advances the positions.
    async fn write(&mut self) -> Result<(), ClientError> {
        let (mut writes, mut pending) = (Vec::new(), Vec::new());
        for (key, partition) in self.session.table.lock().iter_mut() {
            // The position also advances over transaction markers and aborted records, which leave the queue empty.
            if partition.fetch_offset != partition.position.next_offset {
                let (summaries, batches): (Vec<_>, Vec<_>) = (partition.queue.drain(..))
                    .map(|one| {
                        (BatchSummary { header: one.batch.header, spans: one.spans, epoch: one.epoch }, one.batch)
                    })
                    .unzip();
                writes.push(PartitionBatches { topic: key.0.clone(), partition: key.1, batches });
                pending.push((key.clone(), partition.fetch_offset, summaries));
            }
        }
        if writes.is_empty() {
            return Ok(());
        }
        self.session.table.fetchable.notify_one();
        let outcomes = self.producer.write(writes).await?;
        let mut partitions = self.session.table.lock();
        for ((key, next_offset, mut batches), outcome) in pending.into_iter().zip(outcomes) {
            let Some(partition) = partitions.get_mut(&key) else { continue };
            let rejected_bytes =
                batches.get(outcome.base_offsets.len()).map_or(0, |batch| batch.header.size_in_bytes());
            advance(partition, &mut batches, &outcome);
            match outcome.rejection {
                None => (partition.position.next_offset, partition.problem) = (next_offset, None),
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
            self.uncommitted.push((key, batches));
        }
        Ok(())
    }

    /// Commits the changed positions and the reports that are due. Returns false if there was nothing to commit.
    async fn commit(&mut self) -> Result<bool, ClientError> {
        let mut change = State { reports: self.due_reports(), ..State::default() };
        for (key, partition) in self.session.table.lock().iter_mut() {
            if std::mem::take(&mut partition.is_dirty) {
                change.positions.insert(key.clone(), partition.position.clone());
            }
        }
        if change.positions.is_empty() && change.reports.is_empty() && Instant::now() < self.lease_due {
            return Ok(false);
        }
        change.commit(self.producer, &self.session.config.state_topic()).await?;
        self.lease_due = Instant::now() + self.session.config.takeover / 4;
        self.reported.extend(change.reports);
        let mut partitions = self.session.table.lock();
        for (key, position) in change.positions {
            let Some(partition) = partitions.get_mut(&key) else { continue };
            partition.committed_offset = position.next_offset;
            if !std::mem::replace(&mut partition.is_stored, true) {
                self.session.table.fetchable.notify_one();
            }
        }
        for (key, batches) in self.uncommitted.drain(..) {
            let Some(partition) = partitions.get_mut(&key) else { continue };
            for BatchSummary { header, spans, .. } in batches {
                spans.into_iter().for_each(|span| partition.offsets.push(span));
                let records = header.records_count.unsigned_abs().into();
                partition.metrics.copied(records, header.size_in_bytes() as u64, header.max_timestamp);
            }
        }
        Ok(true)
    }

    fn due_reports(&mut self) -> BTreeMap<String, Report> {
        if Instant::now() < self.report_due {
            return BTreeMap::new();
        }
        self.report_due = Instant::now() + REPORT_INTERVAL;
        let mut reports = self.session.table.reports();
        reports.retain(|copy, report| {
            let last = self.reported.get(copy);
            last.is_none_or(|last| !report.is_like(last) || (report.at_ms - last.at_ms).abs() >= REPORT_AGE_MAX_MS)
        });
        reports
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
        position.epoch = Some(batch.epoch);
        partition.timestamp_ms = batch.header.max_timestamp;
        partition.record_bytes = i64::from(batch.header.batch_length / batch.header.records_count.max(1));
    }
}
