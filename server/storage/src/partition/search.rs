//! Reads only the records with certain keys or times, or the latest ones. It skips what the indexes rule out, and indexes
//! what it has to read.

use std::{ops::Range, time::Duration};

use bytes::Bytes;
use tidemark_record::Record;
use tidemark_wire::{wanted_keys::WantedKeys, wanted_records::WantedRecords};
use tokio::{task::yield_now, time::Instant};

use super::{
    FetchError, FetchParams, Partition,
    indexing::STEP_BYTES,
    plan::{Plan, Step},
};
use crate::{
    log::search::{Kind, Thinned, whole_batches},
    os::cached::when_cached,
    remote::CHUNKS_AHEAD,
};

/// One request reads about this much, or for this long. The reader then asks for the rest.
const READ_BYTES_MAX: usize = 32 * STEP_BYTES;
const READ_TIME_MAX: Duration = Duration::from_millis(200);
/// Unlike that of an ordinary fetch, the response is in memory.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// The read at an offset from an index also takes the small batches after it.
const WINDOW_BYTES: usize = STEP_BYTES / 128;
/// An ordinary read serves a run of this many offsets, because it copies nothing.
const LONG_RUN_OFFSETS: i64 = 20_000;

/// What a reader wants, and what the cluster's level lets the broker do for it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Wanted<'a> {
    pub keys: Option<&'a WantedKeys>,
    pub may_index_keys: bool,
    pub records: Option<&'a WantedRecords>,
    pub read_committed: bool,
}

/// The search of one request, in any number of partitions.
pub struct Search<'a> {
    wanted: Wanted<'a>,
    read_bytes: usize,
    kept_bytes: usize,
    deadline: Instant,
}

/// The search in one partition.
struct Reading<'a> {
    partition: &'a Partition,
    plan: Plan<'a>,
    out: Thinned,
    end: i64,
    /// From the end of the last run in the store to the end of those that follow it directly.
    ahead: Range<i64>,
}

impl<'a> Search<'a> {
    pub fn new(wanted: Wanted<'a>) -> Self {
        Self { wanted, read_bytes: 0, kept_bytes: 0, deadline: Instant::now() + READ_TIME_MAX }
    }

    #[cfg(test)]
    pub fn without_deadline(self) -> Self {
        Self { deadline: self.deadline + Duration::from_secs(3600), ..self }
    }

    /// Whether the request has done its share of work.
    pub fn is_spent(&self) -> bool {
        self.read_bytes >= READ_BYTES_MAX || self.kept_bytes >= KEPT_BYTES_MAX || Instant::now() >= self.deadline
    }

    /// Returns thinned batches from the start of `offsets` on, without aborted ones for a reader of committed records.
    /// It returns none if an ordinary read serves better, or if anything is wrong with the first, which that then reports.
    pub async fn read(&mut self, partition: &Partition, offsets: Range<i64>, bytes_max: usize) -> Bytes {
        let Wanted { keys, may_index_keys, records, .. } = self.wanted;
        let plan = Plan::new(partition, keys.filter(|_| may_index_keys), records);
        if plan.is_empty() && keys.is_none() {
            return Bytes::new();
        }
        let out = Thinned::new(offsets.start, bytes_max.min(KEPT_BYTES_MAX));
        let mut reading = Reading { partition, plan, out, end: offsets.end, ahead: 0..0 };
        let _ = self.fill(&mut reading).await;
        let kept = reading.out.finish();
        self.kept_bytes += kept.len();
        kept
    }

    async fn fill(&mut self, reading: &mut Reading<'_>) -> Result<(), FetchError> {
        let partition = reading.partition;
        let start = reading.out.position;
        let damage = partition.replica.with_log(|log| log.quarantined().iter().find(|(_, to)| *to > start).copied())?;
        reading.end = damage.map_or(reading.end, |(from, _)| reading.end.min(from));
        let mut indexed_from = None;
        while reading.out.position < reading.end && (reading.out.position == start || !self.is_spent()) {
            let from = reading.out.position;
            let (bytes, run) = match reading.plan.next(from).await? {
                Step::Skip(to) => {
                    reading.out.skip_to(to.min(reading.end), partition.epoch_before(to.min(reading.end))?);
                    continue;
                }
                Step::Read(run) if run.start >= reading.end => {
                    reading.out.skip_to(reading.end, partition.epoch_before(reading.end)?);
                    continue;
                }
                Step::Read(run) if run.start == start && self.is_ordinary(reading, &run) => return Ok(()),
                Step::Read(run) => {
                    let bytes_max = if run.end - run.start < 8 { WINDOW_BYTES } else { STEP_BYTES / 4 };
                    (reading.read(run.start, bytes_max, run.end).await?, run)
                }
                Step::Scan(index, until) => {
                    let bytes = reading.read(from, STEP_BYTES, until).await?;
                    let (_, is_stored) = partition.add_to_index(&index, bytes.clone(), from..until).await?;
                    // The new file says which batches are wanted. The keys are compared anyway.
                    if is_stored && index.kind != Kind::Keys && indexed_from.replace(from) != Some(from) {
                        self.read_bytes += bytes.len();
                        if !self.is_spent() {
                            continue;
                        }
                    }
                    (bytes, from..until)
                }
            };
            if !self.add(reading, &bytes, run).await? {
                return Ok(());
            }
        }
        Ok(())
    }

    fn is_ordinary(&self, reading: &Reading<'_>, run: &Range<i64>) -> bool {
        let is_local = run.start >= reading.partition.local_start_offset();
        is_local
            && self.wanted.keys.is_none()
            && reading.plan.latest().is_none()
            && run.end - run.start >= LONG_RUN_OFFSETS
    }

    /// Skips to a read from the start of a run, and adds its batches. Returns whether the search can go on.
    async fn add(&mut self, reading: &mut Reading<'_>, bytes: &[u8], run: Range<i64>) -> Result<bool, FetchError> {
        let Reading { partition, plan, out, end, .. } = reading;
        let keys = self.wanted.keys;
        let latest = plan.latest();
        let thins = keys.is_some() || latest.is_some();
        let mut batches: Vec<_> = whole_batches(bytes, run.start, *end).collect();
        if bytes.len() > WINDOW_BYTES {
            batches.truncate(batches.partition_point(|(header, _)| header.base_offset < run.end).max(1));
        }
        let Some(((first, _), (last, _))) = batches.first().zip(batches.last()) else { return Ok(false) };
        let start = run.start.min(first.base_offset);
        let mut aborted = Vec::new();
        out.skip_to(start, partition.epoch_before(start)?);
        if self.wanted.read_committed && batches.iter().any(|(header, _)| header.attributes.is_transactional()) {
            aborted = when_cached(|| partition.aborted_between(run.start..last.next_offset())).await?;
        }
        self.read_bytes += bytes.len().max(WINDOW_BYTES);
        // A reader shows its progress and checks its limits between records, so a long search gives it one now and then.
        let mut yielded_at = Instant::now();
        let mut owes_record = self.is_spent();
        for (header, batch) in &batches {
            let is_wanted = |record: &Record<'_>| {
                let offset = header.base_offset + i64::from(record.offset_delta);
                std::mem::take(&mut owes_record)
                    || keys.is_none_or(|keys| keys.includes(record))
                        && !latest.is_some_and(|latest| latest.rules_out(offset))
            };
            if !header.is_control() && aborted.iter().any(|one| one.includes(header)) {
                out.skip(header);
            } else if !if thins { out.add(header, batch, is_wanted) } else { out.keep(header, batch) } {
                return Ok(false);
            } else if batch.len() >= WINDOW_BYTES / 8 && yielded_at.elapsed() >= Duration::from_millis(1) {
                // A small batch can be large when it is decompressed.
                yield_now().await;
                yielded_at = Instant::now();
            }
        }
        tokio::task::coop::consume_budget().await;
        Ok(true)
    }
}

impl Reading<'_> {
    /// Reads from an offset. From the store, it downloads ahead only what the search will read right after `until`.
    async fn read(&mut self, offset: i64, bytes_max: usize, mut until: i64) -> Result<Bytes, FetchError> {
        if offset < self.partition.local_start_offset() && until > self.ahead.start.max(offset + 1) {
            self.ahead.start = until;
            let mut plan = self.plan.clone();
            for _ in 0..CHUNKS_AHEAD {
                if until >= self.partition.local_start_offset() {
                    break;
                }
                until = match plan.next(until).await? {
                    Step::Read(next) if next.start == until => next.end,
                    Step::Scan(_, end) => end,
                    _ => break,
                };
            }
            self.ahead.end = until;
        }
        self.partition.read_ahead_until(&FetchParams::whole_batch(offset, bytes_max), until.max(self.ahead.end)).await
    }
}
