//! Appends stamped records unless the partition already has them. `tidemark_record::dedup` has the rules.
//!
//! The leader builds the table from its log when the first stamped record of its epoch arrives, so ordinary produce
//! requests never touch it. Appends hold the read lock until their outcome is known and can share a disk sync. A load
//! takes the write lock and waits until the whole log is committed, so it sees every earlier append.

use std::{
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use tidemark_record::{
    BatchBuilder, BatchHeader, HEADER_LEN, Records,
    dedup::{Gaps, Position, Sequence, Stamp, Table, Verdict, WINDOW_MS},
};
use tokio::{
    sync::{OwnedRwLockReadGuard, RwLock},
    task::yield_now,
    time::timeout,
};

use super::{
    append::{AckLevel, AppendError, AppendOptions, AppendResult},
    conditional::plain_header,
    fetch::{FetchError, FetchParams},
    partition::Partition,
    partitions::Partitions,
    validate::invalid,
};
use crate::tasks::{self, TaskKind};

/// How much of the log a load reads before it lets other tasks run.
const READ_BYTES: usize = 256 * 1024;
/// How long a load waits for the end of the log to be committed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of table entries that a broker keeps after a retention check, at roughly 150 bytes each.
const BROKER_ENTRIES_MAX: usize = 2_000_000;

/// A partition's table. It takes no memory until it is used.
#[derive(Debug, Default)]
pub(super) struct DedupSlot(OnceLock<Arc<RwLock<Mutex<State>>>>);

#[derive(Debug, Default)]
struct State {
    /// The leader epoch in which the table matches the log. `None` if it must be loaded.
    epoch: Option<i32>,
    table: Table,
    used_ms: i64,
}

/// Access to the loaded table of a partition that this broker leads.
#[derive(Debug)]
pub struct Deduplicator {
    partition: Arc<Partition>,
    state: OwnedRwLockReadGuard<Mutex<State>>,
}

impl Partition {
    /// Returns the partition's table, after loading it if necessary. A load continues if the future is dropped.
    ///
    /// # Errors
    /// This broker is not the leader, or the log cannot be read.
    pub async fn deduplicator(self: Arc<Self>) -> Result<Deduplicator, AppendError> {
        let slot = Arc::clone(self.dedup.0.get_or_init(Arc::default));
        loop {
            let state = Arc::clone(&slot).read_owned().await;
            if lock(&state).epoch == Some(self.leading_epoch()?) {
                lock(&state).used_ms = self.clock.wall_ms();
                return Ok(Deduplicator { partition: self, state });
            }
            drop(state);
            let state = Arc::clone(&slot).write_owned().await;
            let (epoch, partition) = (self.leading_epoch()?, Arc::clone(&self));
            if lock(&state).epoch != Some(epoch) {
                let load = tasks::spawn(TaskKind::Dedup, async move {
                    let table = partition.load_table(epoch).await?;
                    *lock(&state) = State { epoch: Some(epoch), table, used_ms: partition.clock.wall_ms() };
                    Ok::<_, AppendError>(())
                });
                load.await.map_err(|_| AppendError::NotLeader)??;
            }
        }
    }

    fn leading_epoch(&self) -> Result<i32, AppendError> {
        let role = self.role();
        if role.leads() { Ok(role.epoch()) } else { Err(AppendError::NotLeader) }
    }

    async fn load_table(&self, epoch: i32) -> Result<Table, AppendError> {
        let (end, now_ms) = (self.log_end_offset(), self.clock.wall_ms());
        timeout(COMMIT_TIMEOUT, self.waiters.committed(end)).await.map_err(|_| AppendError::NotLeader)??;
        let mut params = FetchParams {
            offset: self.replica.with_log(|log| log.first_offset_written_since(now_ms - WINDOW_MS))?,
            max_bytes: READ_BYTES,
            min_one: true,
            read_committed: false,
            current_leader_epoch: epoch,
            follower_may_serve: false,
        };
        let mut table = Table::default();
        while params.offset < end {
            let next_offset = match self.fetch(&params) {
                Ok(fetched) => {
                    let bytes = fetched.records.read_all().map_err(|error| AppendError::Storage(error.to_string()))?;
                    insert_batches(&mut table, &bytes, now_ms).unwrap_or(end)
                }
                Err(FetchError::OffsetOutOfRange { log_start_offset, .. }) => log_start_offset,
                // Consumers cannot read damaged records either, so a retry may write them again.
                Err(FetchError::Storage(cause)) => {
                    self.damaged_until(params.offset).ok_or_else(|| AppendError::Storage(cause.to_string()))?
                }
                Err(_) => return Err(AppendError::NotLeader),
            };
            params.offset = next_offset.max(params.offset + 1);
            yield_now().await;
        }
        Ok(table)
    }
}

/// Inserts the stamps of all complete batches, and returns the offset after the last of them.
fn insert_batches(table: &mut Table, mut bytes: &[u8], now_ms: i64) -> Option<i64> {
    let mut next_offset = None;
    while let Ok(header) = BatchHeader::parse(bytes)
        && let Some((batch, rest)) = bytes.split_at_checked(header.size_in_bytes())
    {
        // Stamped batches have no producer id, so most batches of Kafka producers need not be decompressed.
        if !header.has_producer_id() {
            table.insert_batch(&header, batch, now_ms);
        }
        (next_offset, bytes) = (Some(header.next_offset()), rest);
    }
    next_offset
}

impl Deduplicator {
    /// The last committed record of a producer.
    pub fn last_sequence(&self, id: u128) -> Option<Sequence> {
        lock(&self.state).table.last_sequence(id, self.partition.clock.wall_ms())
    }

    /// Appends the new records of a batch with `acks=all`. The returned future resolves to a verdict for each record
    /// after the commit. The table is updated even if that future is dropped.
    ///
    /// # Errors
    /// A record has no stamp, or the errors of [`Partition::append`].
    pub fn append(
        self,
        batch: &Bytes,
        gaps: Gaps,
    ) -> Result<impl Future<Output = Result<Vec<Verdict>, AppendError>> + use<>, AppendError> {
        let (header, now_ms) = (plain_header(batch)?, self.partition.clock.wall_ms());
        let (mut stamps, mut timestamps) = (Vec::new(), Vec::new());
        for record in Records::new(&batch[HEADER_LEN..], header.records_count) {
            let record = record.map_err(|error| invalid(error.to_string()))?;
            let stamp = Stamp::of(&record).ok_or_else(|| invalid("every record must have a valid stamp"))?;
            stamps.push(Stamp { sent_ms: now_ms, ..stamp });
            timestamps.push(header.base_timestamp.wrapping_add(record.timestamp_delta));
        }
        let verdicts = {
            let mut state = lock(&self.state);
            if state.epoch != Some(self.partition.leading_epoch()?) {
                return Err(AppendError::NotLeader);
            }
            state.table.begin(&stamps, gaps, now_ms)
        };
        let append = verdicts.contains(&None).then(|| {
            self.partition.append(&new_records(&header, batch, &verdicts)?, &AppendOptions::client(AckLevel::All))
        });
        let task = tasks::spawn(TaskKind::Dedup, async move {
            let outcome = match append {
                None => return Ok(verdicts.into_iter().flatten().collect()),
                // After this error only the log can tell whether the batch was written.
                Some(Ok(append)) => append.done().await.inspect_err(|_| lock(&self.state).epoch = None),
                Some(Err(error)) => Err(error),
            };
            self.finish(&stamps, &timestamps, verdicts, outcome)
        });
        Ok(async { task.await.map_err(|_| AppendError::NotLeader)? })
    }

    fn finish(
        &self,
        stamps: &[Stamp],
        timestamps: &[i64],
        mut verdicts: Vec<Option<Verdict>>,
        outcome: Result<AppendResult, AppendError>,
    ) -> Result<Vec<Verdict>, AppendError> {
        let table = &mut lock(&self.state).table;
        let new = verdicts.iter_mut().zip(stamps.iter().zip(timestamps)).filter(|(verdict, _)| verdict.is_none());
        for (delta, (verdict, (stamp, timestamp_ms))) in (0..).zip(new) {
            table.finish(stamp);
            if let Ok(AppendResult { base_offset, log_append_time_ms, .. }) = outcome {
                let timestamp_ms = if log_append_time_ms >= 0 { log_append_time_ms } else { *timestamp_ms };
                let position = Position { offset: base_offset + delta, timestamp_ms };
                table.insert(stamp, position);
                *verdict = Some(Verdict::Written(position));
            }
        }
        outcome.map(|_| verdicts.into_iter().flatten().collect())
    }
}

/// Returns a batch of the records that have no verdict yet.
fn new_records(header: &BatchHeader, batch: &Bytes, verdicts: &[Option<Verdict>]) -> Result<Bytes, AppendError> {
    if verdicts.iter().all(Option::is_none) {
        return Ok(batch.clone());
    }
    let mut builder = BatchBuilder::new();
    let records = Records::new(&batch[HEADER_LEN..], header.records_count).flatten();
    for (record, _) in records.zip(verdicts).filter(|(_, verdict)| verdict.is_none()) {
        let headers: Vec<_> = record.headers().map(|header| (header.name, header.value)).collect();
        let timestamp_ms = header.base_timestamp.wrapping_add(record.timestamp_delta);
        builder.append(timestamp_ms, record.key, record.value, headers.into_iter());
    }
    builder.build().map_err(|error| invalid(error.to_string()))
}

impl Partitions {
    /// Frees outdated tables, and the least recently used ones above [`BROKER_ENTRIES_MAX`]. They can be loaded again.
    pub(super) fn trim_dedup_tables(&self) {
        let partitions = self.all();
        let idle =
            partitions.iter().filter_map(|partition| Some((partition, partition.dedup.0.get()?.try_write().ok()?)));
        let mut idle: Vec<_> = idle.collect();
        idle.sort_by_cached_key(|(_, state)| std::cmp::Reverse(lock(state).used_ms));
        let mut entries = 0;
        for (partition, state) in idle {
            let mut state = lock(&state);
            let is_current =
                state.epoch == partition.leading_epoch().ok() && partition.clock.wall_ms() - state.used_ms <= WINDOW_MS;
            if is_current && entries + state.table.entries() <= BROKER_ENTRIES_MAX {
                entries += state.table.entries();
            } else {
                *state = State::default();
            }
        }
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
