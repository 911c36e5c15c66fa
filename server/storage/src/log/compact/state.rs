//! Decides whether a log is due for compaction. This is cheap, because it reads only sizes and a few index rows.

use super::{
    super::{error::ReadError, log::Log, walk::FrameWalk},
    config::{CompactionConfig, SettledMark},
};

/// How much of a log is waiting to be compacted.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct CompactionState {
    /// The size of the cleanable segments that contain dirty records.
    pub dirty_bytes: u64,
    /// The size of the segments that are already compacted.
    pub clean_bytes: u64,
    /// Dirty records have waited longer than they may (`max.compaction.lag.ms`).
    pub overdue: bool,
    /// Some tombstones have expired, which triggers a pass even without dirty records.
    pub expired: bool,
    /// Whether the log needs compaction.
    pub due: bool,
}

impl CompactionState {
    /// The dirty share of the cleanable bytes, or 0 if there are none.
    pub fn dirty_ratio(&self) -> f64 {
        let all = self.dirty_bytes + self.clean_bytes;
        if all == 0 { 0.0 } else { self.dirty_bytes as f64 / all as f64 }
    }
}

impl Log {
    /// Measures the pending work. A log with damaged or missing records is never due.
    ///
    /// # Errors
    /// Fails if a segment's largest timestamp cannot be read.
    pub fn compaction_state(
        &self,
        config: &CompactionConfig,
        settled: SettledMark,
        now_ms: i64,
    ) -> Result<CompactionState, ReadError> {
        let end = self.cleanable_count(config, settled, now_ms)?;
        let first_dirty = self.first_dirty_place();
        let size = |from: usize, to: usize| self.segments.range(from..to).map(|one| u64::from(one.size)).sum::<u64>();
        let clean = first_dirty.min(end);
        let expired = |compacted: super::super::CompactionTrailer| compacted.horizon_ms <= now_ms;
        let mut state = CompactionState {
            dirty_bytes: size(clean, end),
            clean_bytes: size(0, clean),
            expired: self.segments.iter().filter_map(|segment| segment.compacted).any(expired),
            ..CompactionState::default()
        };
        state.overdue = state.dirty_bytes > 0 && self.begins_before(clean, now_ms, config.max_lag_ms)?;
        let enough = state.dirty_bytes > 0 && (state.overdue || state.dirty_ratio() > config.min_dirty_ratio);
        state.due = self.may_rewrite() && (enough || state.expired);
        Ok(state)
    }

    pub(super) fn may_rewrite(&self) -> bool {
        let whole = self.quarantined.iter().all(|(from, _)| *from >= self.active().base_offset);
        // A topic that was tiered must not lose a tombstone whose old value is still served from the store.
        let is_local = self.local_start_offset() == self.log_start_offset && self.first_unsaved_offset().is_none();
        whole && is_local
    }

    /// The number of leading segments that are cleanable: sealed, settled, older than the minimum lag, and below all
    /// open transactions.
    pub(super) fn cleanable_count(
        &self,
        config: &CompactionConfig,
        settled: SettledMark,
        now_ms: i64,
    ) -> Result<usize, ReadError> {
        let stable = self.producers.first_unstable(settled.offset).unwrap_or(settled.offset).min(settled.offset);
        let recent_from = now_ms.saturating_sub(config.min_lag_ms);
        let mut count = self.compacted_count();
        while self.segments.get(count + 1).is_some_and(|next| next.base_offset <= stable) {
            let is_recent = config.min_lag_ms > 0 && self.max_timestamp_of(count)? > recent_from;
            if is_recent || self.is_in_grace(count, config.grace_ms, now_ms) || self.is_addressed(count, settled)? {
                break;
            }
            count += 1;
        }
        Ok(count)
    }

    fn is_in_grace(&self, place: usize, grace_ms: i64, now_ms: i64) -> bool {
        let modified_ms = || self.segments[place].file(&*self.disk, &self.dir).ok()?.modified_ms().ok()?;
        grace_ms > 0 && modified_ms().is_some_and(|ms| ms.abs_diff(now_ms) < grace_ms.unsigned_abs())
    }

    /// Whether Raft may still need a frame in this or an earlier segment by its index.
    fn is_addressed(&self, place: usize, settled: SettledMark) -> Result<bool, ReadError> {
        if settled.next_index >= self.next_index {
            return Ok(false);
        }
        let next = self.segments[place + 1].read_header(&*self.disk, &self.dir)?;
        Ok(next.first_index > settled.next_index)
    }

    /// The first segment with dirty records.
    pub(super) fn first_dirty_place(&self) -> usize {
        let compacted = self.compacted_count();
        let last = compacted.checked_sub(1).and_then(|last| self.segments[last].compacted);
        if last.is_some_and(|last| last.clean_offset < last.next_offset) { compacted - 1 } else { compacted }
    }

    /// Whether the first batch of a segment is older than `age_ms`.
    pub(super) fn begins_before(&self, place: usize, now_ms: i64, age_ms: i64) -> Result<bool, ReadError> {
        if age_ms == i64::MAX {
            return Ok(false);
        }
        let segment = &self.segments[place];
        let file = segment.file(&*self.disk, &self.dir)?;
        let mut walk = FrameWalk::new(file, &segment.path(&self.dir), 0, segment.size.into());
        while let Some(frame) = walk.next_frame()? {
            if !frame.header.is_internal() {
                let oldest = frame.header.max_timestamp;
                return Ok(oldest >= 0 && now_ms.saturating_sub(oldest) > age_ms);
            }
        }
        Ok(false)
    }
}
