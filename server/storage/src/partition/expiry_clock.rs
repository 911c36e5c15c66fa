//! Decides whether the wall clock can be trusted to expire records, tombstones, offsets, producers and transactional
//! ids.
//!
//! An edge clock without a battery starts in 1970 and jumps to the present. A clock with a bad time server can jump
//! years ahead, which would expire everything on every replica.

use std::sync::Arc;

use tidemark_system::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::{clock_history::ClockHistory, partition::Partition, partitions::Partitions};
use crate::{log::Log, os::clock::Clock};

const HOUR_MS: i64 = 3_600_000;
/// The wall clock may gain this much on the monotonic clock between two checks.
const JUMP_MS_MAX: i64 = HOUR_MS;
/// How far the clock may be ahead of the newest record at startup, or after a jump from a time before its own records.
/// This allows for a broker that was switched off for that long.
const GAP_MS_MAX: i64 = 30 * 24 * HOUR_MS;
/// The clock is trusted again after this time without another jump. New records prove nothing, because their timestamps
/// may come from the same clock.
const HOLD_MS: i64 = 24 * HOUR_MS;
/// The interval between two lookups of the newest record.
const CHECK_INTERVAL_MS: i64 = 60_000;

/// The observed history of a wall clock. The caller supplies all times.
#[derive(Debug, Default)]
struct Trust {
    /// Wall and monotonic milliseconds at the last check.
    last: Option<(i64, i64)>,
    /// The newest record that was written while the clock was trusted, and when that was looked up.
    newest: (i64, i64),
    held_since_ms: Option<i64>,
}

impl Trust {
    /// Returns how far the wall clock has jumped ahead since the last check, if that is more than a drift.
    fn jump_ms(&self, wall_ms: i64, monotonic_ms: i64) -> Option<i64> {
        let (wall, monotonic) = self.last?;
        Some(wall_ms.saturating_sub(wall).saturating_sub(monotonic_ms - monotonic)).filter(|ms| *ms > JUMP_MS_MAX)
    }

    /// Whether the clock may let anything expire now.
    fn evaluate(&mut self, wall_ms: i64, monotonic_ms: i64, newest_record_ms: impl FnOnce() -> i64) -> bool {
        let (newest_ms, checked_ms) = self.newest;
        let is_far = |newest_ms: i64| newest_ms >= 0 && wall_ms.saturating_sub(newest_ms) > GAP_MS_MAX;
        let has_jumped = self.jump_ms(wall_ms, monotonic_ms).is_some();
        match self.last.replace((wall_ms, monotonic_ms)) {
            None => {
                self.newest = (newest_record_ms(), monotonic_ms);
                self.held_since_ms = is_far(self.newest.0).then_some(monotonic_ms);
            }
            Some((wall, _)) if has_jumped => {
                let was_behind = wall.saturating_add(JUMP_MS_MAX) < newest_ms;
                if !was_behind || is_far(newest_ms) {
                    self.held_since_ms = Some(monotonic_ms);
                }
            }
            Some(_) => {
                self.held_since_ms = self.held_since_ms.filter(|since| monotonic_ms - since < HOLD_MS);
                if self.held_since_ms.is_none() && monotonic_ms - checked_ms >= CHECK_INTERVAL_MS {
                    self.newest = (newest_record_ms(), monotonic_ms);
                }
            }
        }
        self.held_since_ms.is_none()
    }
}

/// A wall clock that is checked each time it is read.
#[derive(Debug)]
pub(super) struct ExpiryClock {
    clock: Clock,
    began: Instant,
    trust: Mutex<Trust>,
    history: Mutex<ClockHistory>,
}

impl ExpiryClock {
    pub(super) fn new(clock: Clock) -> Self {
        Self { clock, began: Instant::now(), trust: Mutex::default(), history: Mutex::default() }
    }

    pub(super) fn history(&self) -> MutexGuard<'_, ClockHistory> {
        self.history.lock()
    }
}

impl Partitions {
    /// Returns the time for expiry in milliseconds since 1970, or `None` while the clock cannot be trusted. The first
    /// call happens before anything is written.
    pub fn expiry_ms(&self) -> Option<i64> {
        let ExpiryClock { clock, began, trust, .. } = &*self.expiry;
        // The clock is read under the lock, so that the looks are in order.
        let mut trust = trust.lock();
        let now = clock.read();
        let wall_ms = now.machine_ms;
        let monotonic_ms = i64::try_from(began.elapsed().as_millis()).unwrap_or(i64::MAX);
        let newest_of = |partition: &Arc<Partition>| partition.replica.with_log(Log::newest_timestamp).unwrap_or(-1);
        let newest = || self.all().iter().map(newest_of).max().unwrap_or(-1);
        self.note_clock(now, trust.jump_ms(wall_ms, monotonic_ms));
        let before = trust.held_since_ms;
        let trusted = trust.evaluate(wall_ms, monotonic_ms, newest);
        if !trusted && trust.held_since_ms != before {
            let newest_record_ms = trust.newest.0;
            tracing::warn!(
                wall_ms,
                newest_record_ms,
                "the clock jumped ahead, so time-based expiry is suspended for a day"
            );
        }
        // The floor may come from a clock that was ahead, so it counts only against a time that is certainly wrong.
        trusted.then_some(if clock.precedes_build(wall_ms) { now.wall_ms } else { wall_ms })
    }

    /// Stores the time for the next start, if it can be trusted. Unless `is_final`, this happens once an hour.
    pub fn remember_time(&self, is_final: bool) {
        if let Some(now_ms) = self.expiry_ms().filter(|now_ms| self.clock.wall_ms().abs_diff(*now_ms) < 60_000) {
            self.store_trusted_time(now_ms, is_final);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000_000;
    const YEAR_MS: i64 = 365 * 24 * HOUR_MS;

    #[test]
    fn a_forward_clock_jump_suspends_expiry_for_a_day() {
        let mut trust = Trust::default();
        assert!(trust.evaluate(NOW, 0, || NOW - 1000));
        assert!(trust.evaluate(NOW + CHECK_INTERVAL_MS, CHECK_INTERVAL_MS, || NOW));
        let later = NOW + 10 * YEAR_MS;
        for look in 2..24 * 60 {
            assert!(!trust.evaluate(later + look * CHECK_INTERVAL_MS, look * CHECK_INTERVAL_MS, || later), "{look}");
        }
        assert!(trust.evaluate(later + 2 * HOLD_MS, 2 * HOLD_MS, || later));
    }

    #[test]
    fn a_clock_that_was_behind_its_records_may_come_to_the_present() {
        let mut trust = Trust::default();
        assert!(trust.evaluate(0, 0, || NOW), "nothing is old in 1970");
        assert!(trust.evaluate(NOW + GAP_MS_MAX, 1000, || NOW));
        let mut trust = Trust::default();
        assert!(trust.evaluate(0, 0, || NOW));
        assert!(!trust.evaluate(NOW + YEAR_MS, 1000, || NOW), "the clock may not jump far into the future");
    }

    #[test]
    fn a_start_far_behind_the_newest_record_is_suspicious() {
        assert!(!Trust::default().evaluate(NOW, 0, || NOW - GAP_MS_MAX - 1));
        assert!(Trust::default().evaluate(NOW, 0, || NOW - GAP_MS_MAX));
        assert!(Trust::default().evaluate(NOW, 0, || -1));
    }
}
