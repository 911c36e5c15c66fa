//! Collects everything that a compaction pass needs, so that the pass can run without the log's lock.

use std::{collections::HashMap, path::PathBuf, sync::Arc};

use super::{
    super::{error::ReadError, index::COMPACTED, log::Log, txn_index::AbortedTransaction},
    config::{CompactionConfig, SettledMark},
    error::CompactionError,
    source::Source,
    thin::ThinningPlan,
};
use crate::os::disk::SharedDisk;

/// The plan for one pass. A truncation of the log invalidates it.
#[derive(Debug)]
pub struct CompactionPlan {
    pub(super) history: Arc<()>,
    pub(super) disk: SharedDisk,
    pub(super) dir: PathBuf,
    pub(super) index_interval_bytes: u32,
    pub(super) segment_bytes: u32,
    /// All segments below the cleanable end, or only those with expired tombstones.
    pub(super) sources: Vec<Source>,
    /// Whether dirty records are read into a map. Otherwise the pass only removes tombstones.
    pub(super) maps: bool,
    /// Records from here on were never compacted.
    pub(super) first_dirty: i64,
    pub(super) last_offsets: HashMap<i64, i64>,
    /// The aborted transactions with records in the source segments.
    pub(super) aborted: Vec<AbortedTransaction>,
    pub(super) now_ms: i64,
    pub(super) delete_retention_ms: i64,
    /// The pass thins the log, and does not look at keys.
    pub(super) thinning: Option<ThinningPlan>,
}

/// How far a plan reaches into its log.
#[derive(Debug)]
pub(crate) struct PlannedRange {
    history: Arc<()>,
    last_segment: Option<i64>,
}

impl PlannedRange {
    /// Whether a later plan has no segment after this range, and the log was not truncated in between.
    pub fn covers(&self, plan: &CompactionPlan) -> bool {
        Arc::ptr_eq(&self.history, &plan.history) && plan.range().last_segment <= self.last_segment
    }
}

impl CompactionPlan {
    pub(crate) fn range(&self) -> PlannedRange {
        PlannedRange { history: self.history.clone(), last_segment: self.sources.last().map(|last| last.base_offset) }
    }

    /// The Raft index that follows the last frame to be compacted.
    pub fn next_index(&self) -> u64 {
        self.sources.last().map_or(0, |last| last.next_index)
    }

    /// The offset at which the planned range ends.
    pub fn end_offset(&self) -> i64 {
        self.sources.last().map_or(0, |last| last.next_offset)
    }

    /// The additional disk space that one output segment may need.
    pub fn space_needed_bytes(&self) -> u64 {
        let largest = self.sources.iter().map(|source| u64::from(source.size)).max().unwrap_or(0);
        let all: u64 = self.sources.iter().map(|source| u64::from(source.size)).sum();
        all.min(largest.max(self.segment_bytes.into()))
    }

    /// Whether the plan is still valid for this log.
    pub fn is_of(&self, log: &Log) -> bool {
        Arc::ptr_eq(&self.history, &log.history)
    }
}

impl Log {
    /// Plans a pass; `None` if nothing is due.
    ///
    /// # Errors
    /// A segment cannot be read, or not be checked.
    pub fn plan_compaction(
        &self,
        config: &CompactionConfig,
        settled: SettledMark,
        now_ms: i64,
    ) -> Result<Option<CompactionPlan>, CompactionError> {
        let state = self.compaction_state(config, settled, now_ms).map_err(unreadable)?;
        if !state.due {
            return Ok(None);
        }
        let cleanable = self.cleanable_count(config, settled, now_ms).map_err(unreadable)?;
        let enough = state.dirty_bytes > 0 && (state.overdue || state.dirty_ratio() > config.min_dirty_ratio);
        let expired = |place: &usize| {
            enough || self.segments[*place].compacted.is_some_and(|compacted| compacted.horizon_ms <= now_ms)
        };
        let count = if enough { cleanable } else { self.compacted_count() };
        let plan = CompactionPlan { maps: enough, ..self.plan_of((0..count).filter(expired), config, now_ms)? };
        Ok(Some(plan).filter(|plan| !plan.sources.is_empty()))
    }

    /// Plans a pass over these segments that has no map.
    pub(super) fn plan_of(
        &self,
        places: impl Iterator<Item = usize>,
        config: &CompactionConfig,
        now_ms: i64,
    ) -> Result<CompactionPlan, CompactionError> {
        let sources = places.map(|place| self.source(place)).collect::<Result<Vec<_>, _>>()?;
        let range = sources.first().zip(sources.last()).map(|(first, last)| (first.base_offset, last.next_offset));
        let aborted = range.map_or(Ok(Vec::new()), |(from, to)| self.aborted_between(from, to));
        Ok(CompactionPlan {
            history: self.history.clone(),
            disk: self.disk.clone(),
            dir: self.dir.clone(),
            index_interval_bytes: self.config.index_interval_bytes,
            segment_bytes: self.config.segment_bytes,
            sources,
            maps: false,
            first_dirty: self.first_dirty_offset(),
            last_offsets: self.producers.last_offsets(),
            aborted: aborted.map_err(unreadable)?,
            now_ms,
            delete_retention_ms: config.delete_retention_ms,
            thinning: None,
        })
    }

    /// The first offset that was never compacted.
    fn first_dirty_offset(&self) -> i64 {
        let last = self.compacted_count().checked_sub(1).and_then(|last| self.segments[last].compacted);
        last.map_or(self.segments[0].base_offset, |last| last.clean_offset)
    }

    fn source(&self, place: usize) -> Result<Source, CompactionError> {
        let (disk, dir, segment) = (&*self.disk, &*self.dir, &self.segments[place]);
        let header = segment.read_header(disk, dir)?;
        let marked = if segment.compacted.is_some() { COMPACTED } else { 0 };
        let last = segment.index.last(disk, &segment.index_path(dir));
        let unchecked = CompactionError::Unchecked { segment: segment.base_offset };
        let last = last.filter(|row| row.position == segment.size && row.internal_len == marked).ok_or(unchecked)?;
        let (next_index, next_offset, last_epoch) = match segment.compacted {
            Some(compacted) => (compacted.next_index, compacted.next_offset, compacted.last_epoch),
            None => {
                let next = &self.segments[place + 1];
                let header = next.read_header(disk, dir)?;
                (header.first_index, next.base_offset, header.previous_epoch)
            }
        };
        Ok(Source {
            base_offset: segment.base_offset,
            size: segment.size,
            crc: last.running_crc,
            path: segment.path(dir),
            header,
            compacted: segment.compacted,
            next_index,
            next_offset,
            last_epoch,
        })
    }
}

pub(super) fn unreadable(error: ReadError) -> CompactionError {
    match error {
        ReadError::Log(error) => error.into(),
        ReadError::Damaged { from, .. }
        | ReadError::Tiered(from)
        | ReadError::OutOfRange { log_start_offset: from, .. } => CompactionError::Damaged { segment: from },
    }
}
