//! The progress of one partition: what was sent, what was acknowledged, and when to retry. This module does no I/O.
//! All offsets are those of the copy, also the bounds of the source.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use tidemark_client::{Environment, Stored, cluster::TopicMetadata, wire::continuation::OffsetMap};
use tokio::time::Instant;

use super::{align::Start, breaks::ScanBudget, error::CopyError, lost_markers::is_emptied_marker, priority::Priority};
use crate::{
    backoff,
    history::{Gap, History, SourceDivergence},
    metrics::PartitionMetrics,
    retention::{Retention, oldest_timestamp},
};

/// A source that ends before the copy this many times in a row (about two minutes) has lost the end of its log.
const BEHIND_MAX: u32 = 10;

/// What a partition is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The partition must be aligned at this time.
    Due(Instant),
    /// The partition can be fetched.
    Ready,
    /// The partition is being aligned or fetched, or its batches are being prepared.
    Busy,
}

/// Identifies a partition's state between two failures. Responses from an earlier generation are ignored. Values are
/// unique in the process, because a topic can be removed and added again while requests are in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Generation(u64);

impl Generation {
    fn next() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

#[derive(Debug)]
pub(super) struct Partition {
    pub stage: Stage,
    pub generation: Generation,
    /// It changes only with an alignment, because appends on two connections could overtake each other.
    pub priority: Priority,
    pub is_aligning: bool,
    pub history: History,
    /// Where the source's records are in the copy, as of the last alignment.
    pub map: OffsetMap,
    /// The source's next records were found in the copy.
    pub has_known_records: bool,
    pub budget: ScanBudget,
    /// How often the source may be found behind the copy before that counts as a loss.
    pub behind_max: u32,
    /// The history has changes that must be stored at the target before more batches are sent.
    pub is_unsaved: bool,
    /// The source's metadata as of the last alignment, or `None` before the first.
    pub source: Option<Arc<TopicMetadata>>,
    pub source_leader: i32,
    pub target_leader: i32,
    /// The last known high watermark of the source.
    pub source_end: i64,
    /// Why the partition is not making progress.
    pub error: Option<String>,
    /// The last known log start offset of the source.
    pub log_start: Option<i64>,
    /// The retention of the copy as of the last alignment.
    pub retention: Retention,
    /// False if the copy is known to have no open transaction after the batches that were sent.
    pub may_have_open_transactions: bool,
    /// The log start offset of the source as of the last alignment.
    source_start: i64,
    /// The offset after the last acknowledged batch.
    copied: i64,
    /// The offset after the last batch that was sent.
    sent: i64,
    /// The copy has all records up to this time; -1 if unknown.
    complete_until_ms: i64,
    /// The average size of the records that were fetched last.
    record_bytes: u64,
    failures: u32,
    /// `error` is an outage, which a successful alignment ends.
    was_unreachable: bool,
    /// Whether a cluster has been unreachable since the last alignment.
    pub has_had_outage: bool,
    /// How many alignments in a row found the source behind the copy.
    behind: u32,
    metrics: PartitionMetrics,
    environment: Environment,
}

/// Whole batches that are ready to be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Batches {
    /// The offset where the copy must end before them.
    pub expected_end: i64,
    pub records: Bytes,
    pub progress: Progress,
    /// The largest timestamp of the batch that expires first.
    pub oldest_timestamp_ms: Option<i64>,
    /// Compaction has removed offsets or markers, and the copy may have open transactions; see `lost_markers`.
    pub may_lack_markers: bool,
}

/// What an append adds to the copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Progress {
    pub bytes: usize,
    pub priority: Priority,
    next_offset: i64,
    count: u64,
    /// The largest timestamp of the last batch.
    timestamp_ms: i64,
}

impl Partition {
    pub fn new(history: History, metrics: PartitionMetrics, environment: Environment, now: Instant) -> Self {
        Self {
            stage: Stage::Due(now),
            generation: Generation::next(),
            priority: Priority::Normal,
            is_aligning: false,
            history,
            is_unsaved: false,
            map: OffsetMap::default(),
            has_known_records: false,
            budget: ScanBudget::default(),
            behind_max: BEHIND_MAX,
            source: None,
            source_leader: -1,
            target_leader: -1,
            source_end: 0,
            error: None,
            log_start: None,
            retention: Retention::default(),
            may_have_open_transactions: false,
            source_start: 0,
            copied: 0,
            sent: 0,
            complete_until_ms: -1,
            record_bytes: 0,
            failures: 0,
            was_unreachable: false,
            has_had_outage: false,
            behind: 0,
            metrics,
            environment,
        }
    }

    /// Continues from an alignment. If the source starts beyond the copy's end, returns the gap and whether it is new.
    pub fn start(&mut self, start: &Start) -> Option<(Gap, bool)> {
        self.history.keep_within(&start.map, start.copied);
        self.history.not_owed_end = self.history.not_owed_end.max(start.not_owed_end);
        (self.map, self.has_known_records, self.is_aligning) = (start.map.clone(), false, false);
        (self.stage, self.behind, self.has_had_outage) = (Stage::Ready, 0, false);
        self.error.take_if(|_| self.was_unreachable);
        self.source.clone_from(&start.source);
        (self.source_leader, self.target_leader) = (start.source_leader, start.target_leader);
        (self.copied, self.sent) = (start.copied, start.copied);
        (self.source_start, self.source_end) = (start.source_start, start.source_end);
        (self.log_start, self.retention) = (Some(start.source_start), start.retention);
        self.may_have_open_transactions = start.copied > 0;
        self.metrics.set_lag(self.lag());
        if start.source_start <= start.copied {
            return None;
        }
        let gap = Gap { from: start.copied, to: start.source_start, found_ms: self.environment.now_ms() };
        let counted_until = self.history.gaps().last().map_or(0, |last| last.to);
        self.metrics.add_gap(gap.to - gap.from.max(counted_until).max(self.history.not_owed_end));
        let is_new = self.history.note_gap(gap);
        self.is_unsaved |= is_new;
        Some((gap, is_new))
    }

    /// Continues after a gap was stored. Abort markers have moved the copy's end to `copied`.
    pub fn continue_after_gap(&mut self, copied: i64) {
        (self.copied, self.sent) = (copied, copied);
        (self.is_unsaved, self.stage) = (false, Stage::Ready);
    }

    /// Returns the offset to fetch. After a gap, that is the log start offset of the source.
    pub fn fetch_offset(&self) -> i64 {
        self.sent.max(self.source_start)
    }

    /// Takes the result of a fetch, and returns the batches to send if there are new ones.
    ///
    /// # Errors
    /// The batches do not continue what was copied.
    pub fn take(&mut self, stored: &Stored) -> Result<Option<Batches>, SourceDivergence> {
        self.source_end = stored.high_watermark;
        self.log_start = self.log_start.max(Some(stored.log_start_offset));
        if self.lag() == 0 {
            (self.failures, self.error) = (0, None);
        }
        let (mut skipped, mut count, mut timestamp_ms) = (0, 0, -1);
        let expected_end = self.sent;
        let (mut is_compacted, mut has_transactions) = (false, false);
        for header in &stored.headers {
            if header.next_offset() <= expected_end {
                skipped += header.size_in_bytes();
                continue;
            }
            if header.base_offset < expected_end {
                return Err(SourceDivergence(format!(
                    "the copy ends at offset {expected_end}, inside the source's batch of offsets {} to {}",
                    header.base_offset,
                    header.last_offset()
                )));
            }
            self.is_unsaved |= self.history.note_epoch(header.partition_leader_epoch, header.base_offset)?;
            count += u64::try_from(header.records_count).unwrap_or(0);
            timestamp_ms = header.max_timestamp;
            is_compacted |= header.base_offset > self.sent || is_emptied_marker(header);
            has_transactions |= header.attributes.is_transactional();
            self.sent = header.next_offset();
        }
        let records = stored.records.slice(skipped..);
        if records.is_empty() {
            return Ok(None);
        }
        self.metrics.fetched(timestamp_ms);
        self.record_bytes = (records.len() as u64).div_ceil(count.max(1));
        let progress =
            Progress { bytes: records.len(), priority: self.priority, next_offset: self.sent, count, timestamp_ms };
        // The check for lost markers finds out whether the earlier transactions are still open.
        let may_lack_markers = is_compacted && std::mem::take(&mut self.may_have_open_transactions);
        self.may_have_open_transactions |= has_transactions;
        let oldest_timestamp_ms =
            oldest_timestamp(stored.headers.iter().filter(|header| header.base_offset >= expected_end));
        Ok(Some(Batches { expected_end, records, progress, oldest_timestamp_ms, may_lack_markers }))
    }

    /// Ignores the requests in flight and aligns the partition again, without counting a failure.
    pub fn realign(&mut self) {
        if !matches!(self.stage, Stage::Due(_)) {
            (self.generation, self.stage) = (Generation::next(), Stage::Due(Instant::now()));
        }
    }

    /// Aligns the partition again, and reports a problem until then, because the copy may be shorter than it was.
    pub fn doubt_copy(&mut self) {
        self.realign();
        if self.error.is_none() {
            (self.error, self.was_unreachable) = (Some("the end of the copy is being checked".to_owned()), true);
        }
    }

    /// Records that the target has committed an append of this generation.
    pub fn acknowledge(&mut self, progress: Progress) {
        self.copied = self.copied.max(progress.next_offset);
        self.complete_until_ms = self.complete_until_ms.max(progress.timestamp_ms);
        (self.failures, self.error) = (0, None);
        self.metrics.copied(progress.count, progress.bytes as u64, progress.timestamp_ms);
        self.metrics.set_lag(self.lag());
    }

    /// Records the high watermark that the source had at `at_ms`.
    pub fn observe_source_end(&mut self, end: i64, at_ms: i64) {
        self.source_end = end;
        self.metrics.set_lag(self.lag());
        if self.lag() == 0 {
            self.complete_until_ms = at_ms;
        }
    }

    /// Schedules the next alignment after an error, or returns the reason why the topic must stop.
    pub fn fail(&mut self, error: &CopyError) -> Result<(), String> {
        self.generation = Generation::next();
        let now = Instant::now();
        match error {
            CopyError::Diverged(reason) => return Err(reason.clone()),
            CopyError::AlreadyCopied => {
                (self.has_known_records, self.stage) = (true, Stage::Due(now + backoff::pause(1, &self.environment)));
                return Ok(());
            }
            CopyError::SourceBehind(problem) if self.behind >= self.behind_max => {
                return Err(format!("the source has lost the end of its log: {problem}"));
            }
            // An earlier outage must not shorten the time that the source gets to catch up.
            CopyError::SourceBehind(_) => {
                self.behind += 1;
                self.failures = self.behind - 1;
            }
            CopyError::Stale if self.failures == 0 => {
                self.failures = 1;
                self.stage = Stage::Due(now);
                return Ok(());
            }
            _ => {}
        }
        self.failures = self.failures.saturating_add(1);
        self.stage = Stage::Due(now + backoff::pause(self.failures, &self.environment));
        (self.error, self.was_unreachable) = (Some(error.to_string()), matches!(error, CopyError::Unreachable(_)));
        self.has_had_outage |= self.was_unreachable;
        Ok(())
    }

    /// Returns the committed end of the copy, or `None` before the first alignment.
    pub fn copied_end(&self) -> Option<i64> {
        self.source.as_ref().map(|_| self.copied)
    }

    /// Returns the same end as an offset of the source.
    pub fn copied_source_end(&self) -> Option<i64> {
        self.copied_end().map(|end| self.map.last_span(end).at_source().end)
    }

    /// Returns the number of offsets that remain to be copied.
    pub fn lag(&self) -> i64 {
        (self.source_end - self.copied.max(self.source_start)).max(0)
    }

    /// Estimates the size of the records that remain to be copied.
    pub fn lag_bytes(&self) -> i64 {
        self.lag().saturating_mul(self.record_bytes as i64)
    }

    /// Returns how far the copy is behind in time, or 0 if that is unknown.
    pub fn lag_ms(&self, now_ms: i64) -> i64 {
        if self.lag() > 0 && self.complete_until_ms >= 0 { (now_ms - self.complete_until_ms).max(0) } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use tidemark_record::{BatchBuilder, BatchHeader, builder};

    use super::*;

    fn batch(base_offset: i64, records: usize, epoch: i32) -> Bytes {
        let mut batch = BatchBuilder::new().base_offset(base_offset);
        (0..records).for_each(|_| batch.append_plain(1000, None, Some(b"v")));
        let whole = batch.build().unwrap();
        let header = BatchHeader { partition_leader_epoch: epoch, ..BatchHeader::parse(&whole).unwrap() };
        builder::sealed(header, &whole[tidemark_record::HEADER_LEN..])
    }

    fn stored(batches: &[Bytes]) -> Stored {
        let headers: Vec<_> = batches.iter().map(|batch| BatchHeader::parse(batch).unwrap()).collect();
        let high_watermark = headers.last().map_or(0, BatchHeader::next_offset);
        Stored { high_watermark, log_start_offset: 0, records: batches.concat().into(), headers }
    }

    fn started(copied: i64, source_start: i64) -> (Partition, Option<(Gap, bool)>) {
        let mut partition =
            Partition::new(History::default(), PartitionMetrics::default(), Environment::default(), Instant::now());
        let start = Start { copied, source_start, source_end: 100, ..Start::default() };
        let gap = partition.start(&start);
        (partition, gap)
    }

    #[test]
    fn batches_follow_the_end_of_the_copy() {
        let (mut partition, gap) = started(5, 0);
        assert_eq!(gap, None);
        let (old, new, later) = (batch(3, 2, 0), batch(5, 3, 0), batch(9, 1, 1));
        let taken = partition.take(&stored(&[old, new.clone(), later.clone()])).unwrap().unwrap();
        assert_eq!((taken.expected_end, taken.progress.next_offset, taken.progress.count), (5, 10, 4));
        assert!(std::mem::take(&mut partition.is_unsaved), "the batch adds new epochs");
        assert_eq!(taken.records, [new, later].concat());
        assert_eq!((partition.sent, partition.copied, partition.lag()), (10, 5, 5));
        assert!(partition.take(&stored(&[batch(10, 1, 1)])).unwrap().is_some() && !partition.is_unsaved);
        assert_eq!(partition.take(&stored(&[])).unwrap(), None);
        assert!(
            partition.take(&stored(&[batch(8, 9, 1)])).is_err(),
            "no batch of its source begins where the copy ends"
        );
    }

    #[test]
    fn a_gap_is_declared_once_even_if_nothing_was_copied_before_it() {
        let (mut partition, gap) = started(5, 8);
        assert_eq!(gap.map(|(gap, is_new)| (gap.from, gap.to, is_new)), Some((5, 8, true)));
        let again = Start { copied: 5, source_start: 8, source_end: 100, ..Start::default() };
        assert!(matches!(partition.start(&again), Some((_, false))), "it may not have been closed");
        assert!(started(0, 8).1.is_some() && started(8, 8).1.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn retries_back_off_and_stop_if_the_source_stays_behind() {
        let (mut partition, _) = started(5, 0);
        partition.fail(&CopyError::Stale).unwrap();
        assert_eq!(partition.stage, Stage::Due(Instant::now()));
        partition.fail(&CopyError::Stale).unwrap();
        assert!(matches!(partition.stage, Stage::Due(due) if due > Instant::now()));
        (0..50).for_each(|_| partition.fail(&CopyError::Unreachable("an outage".to_owned())).unwrap());
        let behind = CopyError::SourceBehind("it ends at 3".to_owned());
        let tries = (0..).take_while(|_| partition.fail(&behind).is_ok()).count();
        assert_eq!(tries, BEHIND_MAX as usize, "the grace period after the outage has also passed");
        assert!(partition.fail(&CopyError::Diverged("gone".to_owned())).is_err());
    }
}
