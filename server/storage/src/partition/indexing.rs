//! Builds and trims a partition's indexes. Jobs do everything that touches their files, without the log's lock.

use std::{
    io,
    ops::Range,
    sync::{Arc, LazyLock},
    time::Duration,
};

use bytes::Bytes;
use tidemark_system::Mutex;
use tidemark_wire::payload::ClockId;
use tokio::time::Instant;

use super::{FetchError, FetchParams, FetchWaiter, Partition, payload::TopicClock};
use crate::{
    log::search::{IndexFile, Indexes, Kind, Lookup, Span, keys, latest, times, whole_batches},
    os::{cached::when_cached, jobs::Jobs},
    tasks::{self, TaskKind},
};

/// The bytes of a log that are indexed at once. A shorter end of the log is read instead.
pub(super) const STEP_BYTES: usize = if cfg!(test) { 2 << 10 } else { 512 << 10 };
/// The latest records of a shorter end are indexed too, because their file is merged at once.
const LATEST_BYTES_MIN: usize = STEP_BYTES / 16;
/// For how long after the last such request new records are indexed as they arrive.
const AHEAD_FOR: Duration = Duration::from_secs(7 * 86_400);
/// The size that each index of a tiered log may have, even if its segments are smaller.
const TIERED_BYTES_MIN: u64 = 64 << 20;

pub(super) static JOBS: LazyLock<Jobs> = LazyLock::new(|| Jobs::new("index", 2));

/// The time until which a task indexes the keys or the times of new records, while one does.
#[derive(Debug, Default)]
pub(super) struct IndexingAhead(Mutex<[Option<Instant>; 2]>);

/// One index of a partition.
#[derive(Clone)]
pub(super) struct Index {
    files: Arc<Indexes>,
    pub kind: Kind,
    clock: TopicClock,
}

impl Partition {
    /// Returns `None` for a volatile log, whose files would take memory.
    pub(super) fn index(&self, kind: Kind) -> Option<Index> {
        let files =
            self.replica.with_log(|log| (!self.settings.load().volatile).then(|| log.indexes().clone())).ok()??;
        Some(Index { files, kind, clock: if kind == Kind::Keys { TopicClock::default() } else { self.topic_clock() } })
    }

    /// Whether unused offsets may be the gaps of a mirror, which a reader must see.
    pub(super) fn needs_gaps(&self) -> bool {
        let settings = self.settings.load();
        settings.is_copy || settings.was_copy
    }

    /// Returns the leader epoch of the offset before `end`, or -1 if the log does not have that.
    pub(super) fn epoch_before(&self, end: i64) -> Result<i32, FetchError> {
        Ok(self.replica.with_log(|log| if end <= log.log_end_offset() { log.epoch_at(end - 1) } else { -1 })?)
    }

    /// Returns whether a file was built from the log's records with the topic's clock, and otherwise removes it.
    async fn check_span(&self, index: &Index, span: Span) -> Result<bool, FetchError> {
        let is_valid = self.epoch_before(span.end)? == span.epoch && span.clock == index.clock.id();
        if !is_valid {
            index.remove(span).await;
        }
        Ok(is_valid)
    }

    pub(super) async fn look_up<T: Send + 'static>(
        &self,
        index: &Index,
        from: i64,
        search: impl Fn(&IndexFile, Span) -> io::Result<T> + Clone + Send + 'static,
    ) -> Result<Lookup<T>, FetchError> {
        loop {
            let own = index.clone();
            let search = search.clone();
            match JOBS.run(move || own.files.look_up(own.kind, from, search)).await {
                Lookup::Found(span, _) if !self.check_span(index, span).await? => {}
                lookup => return Ok(lookup),
            }
        }
    }

    /// Indexes a read from the start of `unknown`, if it is a whole step or reaches the next file at the end. Returns the
    /// offset after it, and whether the index has it now.
    pub(super) async fn add_to_index(
        &self,
        index: &Index,
        bytes: Bytes,
        unknown: Range<i64>,
    ) -> Result<(i64, bool), FetchError> {
        let log_end = if index.kind == Kind::Latest { self.last_stable_offset() } else { self.high_watermark() };
        let batches = || whole_batches(&bytes, unknown.start, unknown.end.min(log_end)).map(|(header, _)| header);
        let Some((first, last)) = batches().next().zip(batches().last()) else { return Ok((unknown.end, false)) };
        let offsets = unknown.start.min(first.base_offset)..last.next_offset();
        let end = offsets.end;
        if bytes.len() < if index.kind == Kind::Latest { LATEST_BYTES_MIN } else { STEP_BYTES } && end >= log_end {
            return Ok((end, false));
        }
        let mut aborted = Vec::new();
        if index.kind == Kind::Latest && batches().any(|header| header.attributes.is_transactional()) {
            aborted = when_cached(|| self.aborted_between(offsets.clone())).await?;
        }
        let own = index.clone();
        let range = offsets.clone();
        let needs_gaps = self.needs_gaps();
        let entries = move || match (own.kind, own.clock.0.as_deref()) {
            (Kind::Keys, _) => keys::entries(range.start, whole_batches(&bytes, range.start, end)),
            (Kind::Times, clock) => times::entries(&bytes, range, clock),
            (Kind::Latest, clock) => latest::entries(
                &bytes,
                range,
                clock,
                (&|header| aborted.iter().any(|one| one.includes(header)), needs_gaps),
            ),
        };
        Ok((end, self.store_entries(index, offsets, entries).await?))
    }

    /// Adds a file, and merges it with its neighbours when that is due. Returns false if it cannot be written.
    pub(super) async fn store_entries(
        &self,
        index: &Index,
        offsets: Range<i64>,
        entries: impl FnOnce() -> Vec<u64> + Send + 'static,
    ) -> Result<bool, FetchError> {
        let span = Span::new(index.kind, index.clock.id(), offsets.clone(), self.epoch_before(offsets.end)?);
        if span.epoch < 0 {
            return Ok(false);
        }
        let files = index.files.clone();
        let add = move || {
            files.has_room().then_some(()).ok_or(io::ErrorKind::StorageFull)?;
            files.add(span, &entries()).map(|()| files.due_for_merge(span.kind, span.start))
        };
        let mut due = JOBS.run(add).await;
        while let Ok(Some(run)) = due {
            for span in &run {
                self.check_span(index, *span).await?;
            }
            let files = index.files.clone();
            due = JOBS.run(move || files.merge(&run).map(|()| files.due_for_merge(span.kind, span.start))).await;
        }
        if let Err(error) = &due {
            tracing::debug!(topic_id = %self.topic_id(), %error, "an index cannot be written, so the records are read");
        }
        Ok(due.is_ok())
    }

    /// Indexes the keys from an offset on as they arrive, while this broker leads the partition.
    #[doc(hidden)]
    pub fn index_keys_ahead(self: &Arc<Self>, offset: i64) {
        self.index_ahead(Kind::Keys, offset);
    }

    /// Does the same with the times of a topic that names them, so that not even its first question reads everything.
    pub(super) fn index_times_ahead(self: &Arc<Self>) {
        if self.settings.load().payload.is_some() && self.role().leads() && self.topic_clock().0.is_some() {
            self.index_ahead(Kind::Times, 0);
        }
    }

    fn index_ahead(self: &Arc<Self>, kind: Kind, mut offset: i64) {
        if self.indexing_ahead.0.lock()[kind as usize].replace(Instant::now() + AHEAD_FOR).is_some() {
            return;
        }
        let partition = Arc::downgrade(self);
        let clock = self.topic_clock().id();
        tasks::spawn(TaskKind::KeyIndex, async move {
            while let Some(partition) = partition.upgrade() {
                let until = partition.indexing_ahead.0.lock()[kind as usize].filter(|until| *until > Instant::now());
                let index = partition.index(kind).filter(|index| kind == Kind::Keys || index.clock.id() == clock);
                let next = match index.zip(until) {
                    Some((index, until)) => partition.index_new_records(&index, &mut offset).await.zip(Some(until)),
                    None => None,
                };
                let Some(((lacking, high_watermark), until)) = next else {
                    return partition.indexing_ahead.0.lock()[kind as usize] = None;
                };
                let waiter = FetchWaiter::new(lacking);
                partition.watch(&waiter, high_watermark);
                drop(partition);
                waiter.wait(until).await;
            }
        });
    }

    /// Indexes all whole steps. Returns the bytes that the next one lacks at a high watermark.
    async fn index_new_records(&self, index: &Index, offset: &mut i64) -> Option<(usize, i64)> {
        loop {
            *offset = self.local_start_offset().max(*offset);
            let unknown_end = match self.look_up(index, *offset, |_, _| Ok(())).await.ok()? {
                Lookup::Found(span, ()) => {
                    *offset = span.end;
                    continue;
                }
                Lookup::Unknown { end } => end,
            };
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
            *offset = self.add_to_index(index, self.read(&params).await.ok()?, *offset..unknown_end).await.ok()?.0;
        }
    }

    /// Compaction keeps the record with the highest offset, which need not be the latest by its time.
    pub(super) async fn forget_latest_by_time(&self) {
        if let Ok(Some(files)) = self.replica.with_log(|log| log.used_indexes()) {
            JOBS.run(move || files.remove(Kind::Latest, |span| span.clock != ClockId::TIMESTAMP)).await;
        }
    }

    /// Removes the files that retention or compaction has made useless.
    pub(super) async fn trim_indexes(&self) {
        let used = self.replica.with_log(|log| {
            let bytes_max = log.size_bytes().max(if log.has_manifest() { TIERED_BYTES_MIN } else { 0 });
            Some((log.used_indexes()?, log.log_start_offset(), bytes_max))
        });
        if let Ok(Some((files, log_start_offset, bytes_max))) = used {
            JOBS.run(move || files.trim(log_start_offset, bytes_max)).await;
        }
    }
}

impl Index {
    pub async fn remove(&self, span: Span) {
        let files = self.files.clone();
        JOBS.run(move || files.remove(span.kind, |own| *own == span)).await;
    }
}
