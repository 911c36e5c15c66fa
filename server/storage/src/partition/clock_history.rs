//! Keeps retention from deleting records that only look old because the machine's clock was behind at their append.
//!
//! The broker stores the latest trusted time, which is the floor of its clock after a restart. When the clock is
//! corrected, it notes the offsets that were appended before, and retention counts their age from the correction.
//! `expiry_clock` guards against the opposite fault, a clock that is ahead.

use std::collections::HashMap;

use super::{partition::Partition, partitions::Partitions};
use crate::{
    log::Log,
    os::{blocking::off_runtime, clock::Reading},
    raft::{CLOCK_FILE, Misdated, ReplicaKey, StoredClock},
};

/// How often the trusted time is stored.
const STORE_INTERVAL_MS: i64 = 3_600_000;
/// How long misdated offsets are remembered for a topic without a limit in time, in case it gets one.
const REMEMBERED_MS: i64 = 30 * 24 * 3_600_000;

/// What the broker knows about its machine's clock.
#[derive(Debug, Default)]
pub(super) struct ClockHistory {
    trusted_ms: i64,
    /// Where each log that was not empty ended at the start of the broker, or at the last correction.
    ends: HashMap<ReplicaKey, i64>,
    is_behind: bool,
    misdated: Vec<Misdated>,
    /// Whether the file lacks a change.
    is_dirty: bool,
}

/// The times by which retention judges the segments of one partition.
#[derive(Debug, Default)]
pub(super) struct SegmentTimes {
    misdated: Vec<Misdated>,
    /// While the clock is behind: the first offset that was appended since.
    behind_from: Option<i64>,
}

impl SegmentTimes {
    /// Returns the time from which the age of a segment counts. `is_impossible` tells a time that no right clock shows.
    pub fn of(&self, offsets: std::ops::Range<i64>, timestamp_ms: i64, is_impossible: impl Fn(i64) -> bool) -> i64 {
        if self.behind_from.is_some_and(|first| first < offsets.end) && is_impossible(timestamp_ms) {
            // A client on this machine has stamped the records, so their age is unknown until the clock is set.
            return i64::MAX;
        }
        let overlapping =
            self.misdated.iter().filter(|own| own.first_offset < offsets.end && offsets.start < own.next_offset);
        overlapping
            .map(|own| timestamp_ms.saturating_add(own.behind_ms).min(own.corrected_ms))
            .fold(timestamp_ms, i64::max)
    }

    /// Returns the first offset that may have been appended since `time_ms`, although its times are earlier.
    pub fn first_misdated_since(&self, time_ms: i64) -> Option<i64> {
        let recent = self.misdated.iter().filter(|own| own.corrected_ms >= time_ms);
        recent.map(|own| own.first_offset).chain(self.behind_from).min()
    }
}

impl Partition {
    /// Returns the times for the segments of the partition.
    pub(super) fn segment_times(&self) -> SegmentTimes {
        let (history, key) = (self.expiry.history(), self.key());
        SegmentTimes {
            misdated: history.misdated.iter().filter(|own| own.key == key).copied().collect(),
            behind_from: history.is_behind.then(|| history.ends.get(&key).copied().unwrap_or(0)),
        }
    }
}

impl Partitions {
    /// Gives the clock its floor. This precedes every append.
    pub(super) fn recall_clock(&self) {
        let StoredClock { trusted_ms, behind_since, misdated } = self.storage.stored_clock();
        let replicas = self.storage.replicas();
        let newest_ms = replicas.iter().filter_map(|(_, replica)| replica.with_log(Log::newest_timestamp).ok()).max();
        // Records show how far the time had come since it was stored, but clients choose their timestamps.
        let estimate_ms = newest_ms.unwrap_or(0).min(trusted_ms.saturating_add(STORE_INTERVAL_MS));
        self.clock.set_floor_and_estimate(trusted_ms, estimate_ms);
        let is_behind = behind_since.is_some();
        let ends = behind_since.map_or_else(|| self.log_ends(), HashMap::from_iter);
        *self.expiry.history() = ClockHistory { trusted_ms, ends, is_behind, misdated, is_dirty: false };
    }

    fn log_ends(&self) -> HashMap<ReplicaKey, i64> {
        let ends = self.storage.replicas().into_iter();
        let ends = ends.filter_map(|(key, replica)| Some((key, replica.with_log(Log::log_end_offset).ok()?)));
        ends.filter(|(_, end)| *end > 0).collect()
    }

    /// Takes note of a look at the clock. `jump_ms` is how far the machine's time has jumped ahead since the last one.
    pub(super) fn note_clock(&self, now: Reading, jump_ms: Option<i64>) {
        let mut history = self.expiry.history();
        if now.is_behind() && !history.is_behind {
            tracing::warn!(
                machine_ms = now.machine_ms,
                estimate_ms = now.wall_ms,
                "{}",
                self.describe_wrong_clock(now)
            );
            (history.is_behind, history.is_dirty) = (true, true);
        } else if let Some(behind_ms) = history.is_behind.then_some(i64::MAX).or(jump_ms).filter(|_| !now.is_behind()) {
            let before = std::mem::replace(&mut history.ends, self.log_ends());
            let appended = history.ends.iter().map(|(key, end)| Misdated {
                key: *key,
                first_offset: before.get(key).copied().unwrap_or(0),
                next_offset: *end,
                behind_ms,
                corrected_ms: now.wall_ms,
            });
            let appended: Vec<_> = appended.filter(|own| own.first_offset < own.next_offset).collect();
            history.misdated.extend(appended);
            tracing::info!(now_ms = now.wall_ms, "the clock was set; retention allows for the time that it was behind");
            (history.is_behind, history.is_dirty) = (false, true);
        }
        self.store_history(&mut history);
    }

    /// Stores a time that has certainly passed, if the last one is old or `is_final`, and forgets what no longer counts.
    pub(super) fn store_trusted_time(&self, now_ms: i64, is_final: bool) {
        let mut history = self.expiry.history();
        if !is_final && history.trusted_ms.abs_diff(now_ms) < STORE_INTERVAL_MS.unsigned_abs() {
            return;
        }
        history.misdated.retain_mut(|own| {
            // A correction into the future has been taken back.
            own.corrected_ms = own.corrected_ms.min(now_ms);
            self.get(own.key.0, own.key.1).is_some_and(|partition| {
                let kept_ms = partition.settings.load().log.retention_ms.max(REMEMBERED_MS);
                partition.log_start_offset() < own.next_offset && now_ms - own.corrected_ms <= kept_ms
            })
        });
        (history.trusted_ms, history.is_dirty) = (now_ms, true);
        self.store_history(&mut history);
    }

    fn store_history(&self, history: &mut ClockHistory) {
        if !history.is_dirty {
            return;
        }
        let behind_since = history.is_behind.then(|| history.ends.iter().map(|(key, end)| (*key, *end)).collect());
        let stored = StoredClock { trusted_ms: history.trusted_ms, behind_since, misdated: history.misdated.clone() };
        match off_runtime(|| self.storage.store_clock(&stored)) {
            Ok(()) => history.is_dirty = false,
            Err(error) => tracing::debug!(%error, "cannot store the time; the next look at the clock tries again"),
        }
    }

    /// Explains a clock that is behind.
    pub(super) fn describe_wrong_clock(&self, now: Reading) -> String {
        let hours = now.wall_ms.saturating_sub(now.machine_ms) / 3_600_000;
        let amount = if hours < 48 { format!("{hours} hours") } else { format!("{} days", hours / 24) };
        let other =
            format!("; if the clock is right, delete {CLOCK_FILE} from the data directory of the stopped broker");
        format!(
            "the machine's clock is at least {amount} behind, so the broker stamps records with an estimate; set the clock{}",
            if self.clock.precedes_build(now.machine_ms) { "" } else { &other }
        )
    }
}
