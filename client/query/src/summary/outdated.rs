//! The rows of closed windows that must be computed again from the source.

use std::{collections::BTreeMap, ops::Range};

use compact_str::CompactString;
use serde::{Deserialize, Serialize};

use super::{GroupKey, spans::Spans};

/// Beyond this memory, a late record outdates all groups of its window.
const BYTES_MAX: usize = 1 << 20;
const GROUP_BYTES: usize = 256;
const SPANS_OF_GROUP: usize = 8;
const SPANS_MAX: usize = 64;
/// The source is read once for each of up to this many ranges.
const READS_MAX: usize = 4;

/// Routes store this, so its names must stay.
#[doc(hidden)]
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Outdated {
    groups: BTreeMap<CompactString, Late>,
    of_all_groups: Late,
    bytes: usize,
}

/// The windows of some late records.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Late {
    windows: Spans,
    records: u64,
}

impl Outdated {
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.of_all_groups.windows.0.is_empty()
    }

    pub fn contains(&self, key: &GroupKey) -> bool {
        self.of_all_groups.windows.contains(key.start_ms)
            || self.groups.get(&key.group).is_some_and(|late| late.windows.contains(key.start_ms))
    }

    /// Whether any window of a row's group is outdated.
    pub fn has_group(&self, key: &GroupKey) -> bool {
        !self.of_all_groups.windows.0.is_empty() || self.groups.contains_key(&key.group)
    }

    /// Returns a few ranges of time that include all the windows.
    pub fn times(&self) -> Vec<Range<i64>> {
        let mut all = Spans::default();
        self.each().flat_map(|late| &late.windows.0).for_each(|span| all.add(span.clone(), READS_MAX));
        all.0
    }

    pub(super) fn first_ms(&self) -> Option<i64> {
        self.each().filter_map(|late| Some(late.windows.0.first()?.start)).min()
    }

    /// Adds a record that has come late for a window.
    pub(super) fn add(&mut self, key: &GroupKey, end_ms: i64) {
        let has_row = self.of_all_groups.windows.contains(key.start_ms);
        if !has_row && self.bytes < BYTES_MAX && !self.groups.contains_key(&key.group) {
            self.bytes += GROUP_BYTES + key.group.len();
            self.groups.insert(key.group.clone(), Late::default());
        }
        match self.groups.get_mut(&key.group).filter(|_| !has_row) {
            Some(late) => late.add(key.start_ms..end_ms, SPANS_OF_GROUP),
            None => self.add_window(key.start_ms..end_ms),
        }
    }

    pub(super) fn add_window(&mut self, window: Range<i64>) {
        self.of_all_groups.add(window, SPANS_MAX);
    }

    /// Removes the windows before a time, and returns them.
    pub(super) fn take_before(&mut self, ms: i64) -> Self {
        let groups = self.groups.iter_mut().map(|(group, late)| (group.clone(), late.take_before(ms)));
        let groups = groups.filter(|(_, late)| !late.windows.0.is_empty()).collect();
        self.groups.retain(|_, late| !late.windows.0.is_empty());
        self.bytes = self.groups.keys().map(|group| GROUP_BYTES + group.len()).sum();
        Self { groups, of_all_groups: self.of_all_groups.take_before(ms), bytes: 0 }
    }

    /// Returns a number of late records that these windows have at least.
    pub(super) fn records(&self) -> u64 {
        self.each().map(|late| late.records).sum()
    }

    /// Adds the windows up to the end that `later` gives for the end of each range.
    pub(super) fn extend(&mut self, later: impl Fn(i64) -> i64) {
        for late in self.groups.values_mut().chain([&mut self.of_all_groups]) {
            for span in std::mem::take(&mut late.windows).0 {
                late.windows.add(span.start..later(span.end).max(span.end), SPANS_MAX);
            }
        }
    }

    fn each(&self) -> impl Iterator<Item = &Late> {
        self.groups.values().chain([&self.of_all_groups])
    }
}

impl Late {
    fn add(&mut self, window: Range<i64>, spans_max: usize) {
        self.records += 1;
        if !self.windows.contains(window.start) {
            self.windows.add(window, spans_max);
        }
    }

    /// If windows remain, nothing says how their records divide, so each part counts one for each of its ranges.
    fn take_before(&mut self, ms: i64) -> Self {
        let windows = self.windows.take_before(ms);
        let records = match (windows.0.len(), self.windows.0.len()) {
            (0, _) => 0,
            (_, 0) => std::mem::take(&mut self.records),
            (taken, left) => {
                self.records = left as u64;
                taken as u64
            }
        };
        Self { windows, records }
    }
}
