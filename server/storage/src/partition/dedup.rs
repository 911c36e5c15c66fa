//! Appends stamped records unless the partition already has them. `tidemark_record::dedup` has the rules.
//!
//! The leader builds the table from its log when the first stamped record of its epoch arrives, so ordinary produce
//! requests never touch it. Appends hold the read lock until their outcome is known and can share a disk sync. A load
//! takes the write lock and waits until the whole log is committed, so it sees every earlier append.
//! `dedup_load` reads the log.

use std::sync::{Arc, OnceLock, atomic::Ordering::Relaxed};

use bytes::Bytes;
use tidemark_record::{
    BatchBuilder, BatchHeader, HEADER_LEN, Records,
    dedup::{Gaps, Position, STAMP_HEADER, Search, Sequence, Stamp, Table, Verdict, WINDOW_MS},
};
use tidemark_system::memory::{self, Pool};
use tidemark_system::{Mutex, MutexGuard};
use tokio::{
    sync::{OwnedRwLockReadGuard, RwLock},
    time::Instant,
};

use super::{
    append::{AckLevel, AppendError, AppendOptions, AppendResult},
    conditional::plain_header,
    partition::Partition,
    partitions::Partitions,
    validate::invalid,
};
use crate::tasks::{self, TaskKind};

/// A stamp whose time is this far behind the broker's clock is stored with the broker's time, so that a load finds it.
const SENDER_LAG_MS_MAX: i64 = 3_600_000;
/// The approximate memory of one entry of a table.
const ENTRY_BYTES: usize = 150;

/// A partition's table. It takes no memory until it is used.
#[derive(Debug, Default)]
pub(super) struct DedupSlot(OnceLock<Arc<RwLock<Mutex<State>>>>);

#[derive(Debug, Default)]
struct State {
    /// The leader epoch in which the table matches the log. `None` if it must be loaded.
    epoch: Option<i32>,
    table: Table,
    /// The load has read only the end of the log.
    is_partial: bool,
    /// The wall clock at the load, and the moment of it.
    loaded: Option<(i64, Instant)>,
    used_ms: i64,
}

impl State {
    /// The table's time counts on from its load, so that it forgets nothing when the wall clock is set.
    fn now_ms(&self) -> i64 {
        self.loaded.map_or(0, |(wall_ms, at)| wall_ms.saturating_add(at.elapsed().as_millis().try_into().unwrap_or(0)))
    }
}

/// Access to the loaded table of a partition that this broker leads.
#[derive(Debug)]
pub struct Deduplicator {
    partition: Arc<Partition>,
    state: OwnedRwLockReadGuard<Mutex<State>>,
    now_ms: i64,
}

impl Partition {
    /// Returns the partition's table, after loading it if necessary. A load continues if the future is dropped.
    ///
    /// # Errors
    /// This broker is not the leader, or the log cannot be read.
    pub async fn deduplicator(self: Arc<Self>) -> Result<Deduplicator, AppendError> {
        self.deduplicator_for(false).await
    }

    /// With `only_fences`, the table need not know more than the last records, which loads much faster.
    #[doc(hidden)]
    pub async fn deduplicator_for(self: Arc<Self>, only_fences: bool) -> Result<Deduplicator, AppendError> {
        let is_loaded = |state: &State, epoch| state.epoch == Some(epoch) && (only_fences || !state.is_partial);
        let slot = Arc::clone(self.dedup.0.get_or_init(Arc::default));
        loop {
            let state = Arc::clone(&slot).read_owned().await;
            if is_loaded(&state.lock(), self.leading_epoch()?) {
                let now_ms = state.lock().now_ms();
                state.lock().used_ms = now_ms;
                return Ok(Deduplicator { partition: self, state, now_ms });
            }
            drop(state);
            let state = Arc::clone(&slot).write_owned().await;
            let (epoch, partition) = (self.leading_epoch()?, Arc::clone(&self));
            if !is_loaded(&state.lock(), epoch) {
                let load = tasks::spawn(TaskKind::Dedup, async move {
                    let loaded @ (now_ms, _) = (partition.clock.wall_ms(), Instant::now());
                    let table = partition.load_table(epoch, now_ms, only_fences).await?;
                    *state.lock() = State {
                        epoch: Some(epoch),
                        table,
                        is_partial: only_fences,
                        loaded: Some(loaded),
                        used_ms: now_ms,
                    };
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
}

impl Deduplicator {
    /// The last committed record of a producer.
    pub fn last_sequence(&self, id: u128) -> Option<Sequence> {
        self.state.lock().table.last_sequence(id, self.now_ms)
    }

    /// See [`Table::skip`].
    pub fn skip(&self, id: u128, epoch: i64, next: i64) {
        self.state.lock().table.skip(id, epoch, next);
    }

    /// Returns [`Table::compare`] for each stamp.
    ///
    /// # Errors
    /// This broker is not the leader, or the log cannot be read.
    pub async fn compare(&self, stamps: &[Stamp]) -> Result<Vec<Option<Verdict>>, AppendError> {
        let search = self.search(stamps).await?;
        let state = self.current_state()?;
        Ok(stamps.iter().map(|stamp| state.table.compare(&search, stamp, self.now_ms)).collect())
    }

    /// Reads the records from the log that the table has evicted. It completes at once if there are none.
    async fn search(&self, stamps: &[Stamp]) -> Result<Search, AppendError> {
        let mut search = self.state.lock().table.search(stamps, self.now_ms);
        self.partition.complete_search(&mut search, self.partition.leading_epoch()?).await?;
        Ok(search)
    }

    fn current_state(&self) -> Result<MutexGuard<'_, State>, AppendError> {
        let state = self.state.lock();
        if state.epoch == Some(self.partition.leading_epoch()?) { Ok(state) } else { Err(AppendError::NotLeader) }
    }

    /// Appends the new records of a batch with `acks=all`. The returned future resolves to a verdict for each record
    /// after the commit. The table is updated even if that future is dropped.
    ///
    /// # Errors
    /// A record has no stamp, or the errors of [`Partition::append`].
    pub async fn append(
        self,
        batch: Bytes,
        gaps: Gaps,
    ) -> Result<impl Future<Output = Result<Vec<Verdict>, AppendError>> + use<>, AppendError> {
        let (header, wall_ms) = (plain_header(&batch)?, self.partition.clock.wall_ms());
        let (mut stamps, mut timestamps, mut corrected_ms) = (Vec::new(), Vec::new(), None);
        for record in Records::new(&batch[HEADER_LEN..], header.records_count) {
            let record = record.map_err(|error| invalid(error.to_string()))?;
            let stamp = Stamp::of(&record).ok_or_else(|| invalid("every record must have a valid stamp"))?;
            corrected_ms =
                corrected_ms.or((wall_ms.saturating_sub(stamp.sent_ms) > SENDER_LAG_MS_MAX).then_some(wall_ms));
            stamps.push(Stamp { sent_ms: self.now_ms, ..stamp });
            timestamps.push(header.base_timestamp.wrapping_add(record.timestamp_delta));
        }
        let search = self.search(&stamps).await?;
        let verdicts = self.current_state()?.table.begin_after(&search, &stamps, gaps, self.now_ms);
        let append = verdicts.contains(&None).then(|| {
            let records = new_records(&header, &batch, &verdicts, corrected_ms)?;
            self.partition.append(&records, &AppendOptions::client(AckLevel::All))
        });
        let task = tasks::spawn(TaskKind::Dedup, async move {
            let outcome = match append {
                None => return Ok(verdicts.into_iter().flatten().collect()),
                // After this error only the log can tell whether the batch was written.
                Some(Ok(append)) => append.done().await.inspect_err(|_| self.state.lock().epoch = None),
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
        let table = &mut self.state.lock().table;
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

/// Returns a batch of the records that have no verdict yet. `corrected_ms` replaces the time in their stamps.
fn new_records(
    header: &BatchHeader,
    batch: &Bytes,
    verdicts: &[Option<Verdict>],
    corrected_ms: Option<i64>,
) -> Result<Bytes, AppendError> {
    if verdicts.iter().all(Option::is_none) && corrected_ms.is_none() {
        return Ok(batch.clone());
    }
    let mut builder = BatchBuilder::new();
    let records = Records::new(&batch[HEADER_LEN..], header.records_count).flatten();
    for (record, _) in records.zip(verdicts).filter(|(_, verdict)| verdict.is_none()) {
        let mut corrected = Vec::new();
        let mut headers: Vec<_> = record.headers().map(|header| (header.name, header.value)).collect();
        if let (Some(sent_ms), Some(stamp)) = (corrected_ms, Stamp::of(&record)) {
            Stamp { sent_ms, ..stamp }.encode(&mut corrected);
            let own = headers.iter_mut().filter(|(name, _)| *name == STAMP_HEADER.as_bytes());
            own.for_each(|(_, value)| *value = Some(&corrected));
        }
        let timestamp_ms = header.base_timestamp.wrapping_add(record.timestamp_delta);
        builder.append(timestamp_ms, record.key, record.value, headers.into_iter());
    }
    builder.build().map_err(|error| invalid(error.to_string()))
}

impl Partitions {
    /// Counts stamps that a table is about to get, and trims the tables before they outgrow their pool.
    #[doc(hidden)]
    pub fn note_stamps(&self, count: usize) {
        let step = (memory::share(Pool::Duplicates) / ENTRY_BYTES / 4) as u64;
        if self.new_stamps.fetch_add(count as u64, Relaxed) >= step && self.new_stamps.swap(0, Relaxed) >= step {
            self.trim_dedup_tables();
        }
    }

    /// Frees outdated tables, and the least recently used ones above their share of the memory. They can be loaded again.
    pub(super) fn trim_dedup_tables(&self) {
        let partitions = self.all();
        let idle =
            partitions.iter().filter_map(|partition| Some((partition, partition.dedup.0.get()?.try_write().ok()?)));
        let mut idle: Vec<_> = idle.collect();
        idle.sort_by_cached_key(|(_, state)| {
            let state = state.lock();
            state.now_ms() - state.used_ms
        });
        let mut entries = 0;
        for (partition, state) in idle {
            let mut state = state.lock();
            let is_current =
                state.epoch == partition.leading_epoch().ok() && state.now_ms() - state.used_ms <= WINDOW_MS;
            // The table that was used last stays in any case, or each of its batches would load it again.
            let fits = entries == 0 || entries + state.table.entries() <= memory::share(Pool::Duplicates) / ENTRY_BYTES;
            if is_current && fits {
                entries += state.table.entries();
            } else {
                *state = State::default();
            }
        }
    }
}
