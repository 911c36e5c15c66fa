//! Builds and trims a partition's index of keys. Jobs do everything that touches its files, without the log's lock.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use bytes::Bytes;
use tidemark_system::Mutex;
use tokio::time::Instant;

use super::{FetchError, FetchParams, FetchWaiter, Partition};
use crate::{
    log::keys::{Entries, KeyIndex, Lookup, Span, whole_batches},
    os::{cached::when_cached, jobs::Jobs},
    tasks::{self, TaskKind},
};

/// The bytes of a log that are indexed at once. A shorter end of the log is read instead.
pub(super) const STEP_BYTES: usize = if cfg!(test) { 2 << 10 } else { 512 << 10 };
/// For how long after the last such request new records are indexed as they arrive.
const AHEAD_FOR: Duration = Duration::from_secs(7 * 86_400);

pub(super) static JOBS: LazyLock<Jobs> = LazyLock::new(|| Jobs::new("key-index", 2));

/// The time until which a task indexes new records, while one does.
#[derive(Debug, Default)]
pub(super) struct IndexingAhead(Mutex<Option<Instant>>);

impl Partition {
    /// Returns `None` for a volatile log, whose files would take memory.
    pub(super) fn key_index(&self) -> Option<Arc<KeyIndex>> {
        self.replica.with_log(|log| (!self.settings.load().volatile).then(|| log.key_index().clone())).ok()?
    }

    /// Returns the leader epoch of the offset before `end`, or -1 if the log does not have that.
    pub(super) fn epoch_before(&self, end: i64) -> Result<i32, FetchError> {
        Ok(self.replica.with_log(|log| if end <= log.log_end_offset() { log.epoch_at(end - 1) } else { -1 })?)
    }

    /// Returns whether the log has the records from which a file was built, and otherwise removes the file.
    async fn check_span(&self, index: &Arc<KeyIndex>, span: Span) -> Result<bool, FetchError> {
        let (is_valid, index) = (self.epoch_before(span.end)? == span.epoch, index.clone());
        if !is_valid {
            JOBS.run(move || index.remove(&span)).await;
        }
        Ok(is_valid)
    }

    pub(super) async fn look_up_keys(
        &self,
        index: &Arc<KeyIndex>,
        from: i64,
        hashes: &Arc<[u32]>,
    ) -> Result<Lookup, FetchError> {
        loop {
            let (own, hashes) = (index.clone(), hashes.clone());
            match JOBS.run(move || own.look_up(from, &hashes)).await {
                Lookup::Found { span, .. } if !self.check_span(index, span).await? => {}
                lookup => return Ok(lookup),
            }
        }
    }

    /// Indexes a read from `from`, if it is a whole step or reaches the next file at `until`. Returns the offset after it.
    pub(super) async fn index_keys(
        &self,
        index: &Arc<KeyIndex>,
        bytes: Bytes,
        from: i64,
        until: i64,
    ) -> Result<i64, FetchError> {
        let Some((last, _)) = whole_batches(&bytes, from, until.min(self.high_watermark())).last() else {
            return Ok(until);
        };
        let (end, own) = (last.next_offset(), index.clone());
        let epoch = self.epoch_before(end)?;
        if epoch < 0 || (bytes.len() < STEP_BYTES && end < until && end >= self.high_watermark()) {
            return Ok(end);
        }
        let add = move || {
            Entries::of(from, whole_batches(&bytes, from, end)).map_or(Ok(()), |entries| own.add(entries, epoch))?;
            Ok::<_, std::io::Error>(own.due_for_merge(from))
        };
        let mut due = JOBS.run(add).await;
        while let Ok(Some(run)) = due {
            for span in &run {
                self.check_span(index, *span).await?;
            }
            let own = index.clone();
            due = JOBS.run(move || own.merge(&run).map(|()| own.due_for_merge(from))).await;
        }
        if let Err(error) = due {
            tracing::debug!(topic_id = %self.topic_id(), %error, "the key index cannot be written, so the records are read");
        }
        Ok(end)
    }

    /// Indexes the records from an offset on as they arrive, while this broker leads the partition.
    #[doc(hidden)]
    pub fn index_keys_ahead(self: &Arc<Self>, mut offset: i64) {
        if self.indexing_ahead.0.lock().replace(Instant::now() + AHEAD_FOR).is_some() {
            return;
        }
        let partition = Arc::downgrade(self);
        tasks::spawn(TaskKind::KeyIndex, async move {
            while let Some(partition) = partition.upgrade() {
                let until = partition.indexing_ahead.0.lock().filter(|until| *until > Instant::now());
                let (Some(until), Some((lacking, high_watermark))) =
                    (until, partition.index_new_keys(&mut offset).await)
                else {
                    return *partition.indexing_ahead.0.lock() = None;
                };
                let waiter = FetchWaiter::new(lacking);
                partition.watch(&waiter, high_watermark);
                drop(partition);
                waiter.wait(until).await;
            }
        });
    }

    /// Indexes all whole steps. Returns the bytes that the next one lacks at a high watermark.
    async fn index_new_keys(&self, offset: &mut i64) -> Option<(usize, i64)> {
        let index = self.key_index()?;
        loop {
            *offset = self.local_start_offset().max(*offset);
            let params = FetchParams::whole_batch(*offset, STEP_BYTES);
            let fetched = when_cached(|| self.fetch(&params)).await.ok()?;
            // A read also ends early before a segment whose first batch does not fit.
            let ends_early = || {
                self.fetch(&FetchParams { max_bytes: 64 << 20, ..params })
                    .is_ok_and(|all| all.records.bytes >= STEP_BYTES)
            };
            if fetched.records.bytes < STEP_BYTES && !when_cached(ends_early).await {
                return Some((STEP_BYTES - fetched.records.bytes, fetched.high_watermark));
            }
            *offset = match self.look_up_keys(&index, *offset, &Arc::default()).await.ok()? {
                Lookup::Found { end, .. } => end,
                Lookup::Unknown { end } => {
                    self.index_keys(&index, self.read(&params).await.ok()?, *offset, end).await.ok()?
                }
            };
        }
    }

    /// Removes the files that retention or compaction has made useless.
    pub(super) async fn trim_key_index(&self) {
        let used = self.replica.with_log(|log| Some((log.used_key_index()?, log.log_start_offset(), log.size_bytes())));
        if let Ok(Some((index, log_start_offset, log_bytes))) = used {
            JOBS.run(move || index.trim(log_start_offset, log_bytes)).await;
        }
    }
}
