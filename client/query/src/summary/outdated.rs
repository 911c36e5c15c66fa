//! The rows of closed windows that must be computed again from the source.

use std::{collections::BTreeMap, ops::Range};

use compact_str::CompactString;
use serde::{Deserialize, Serialize};

use super::{GroupKey, counters::CounterId, refusals::History, spans::Spans};
use crate::json;

/// Beyond this memory, a late record outdates all groups of its window.
const BYTES_MAX: usize = 1 << 20;
const GROUP_BYTES: usize = 256;
const SPANS_OF_GROUP: usize = 8;
const SPANS_MAX: usize = 64;
/// The source is read once for each of up to this many ranges.
const READS_MAX: usize = 4;
/// Beyond this many rows, the late records of several windows share a count.
const COUNTED_MAX: usize = 4096;

/// Routes store this, so its names must stay.
#[doc(hidden)]
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Outdated {
    groups: BTreeMap<CompactString, Late>,
    of_all_groups: Late,
    bytes: usize,
    /// The number of entries in all [`Late::records`].
    counted: usize,
    /// A late reading of a counter also changes the row of the next one, which lies before this end of a window.
    pub next_readings_until_ms: Option<i64>,
    #[serde(skip)]
    limits: Limits,
    #[serde(skip)]
    histories: BTreeMap<CounterId, History>,
}

/// The windows of some late records.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Late {
    windows: Spans,
    /// The number of records in the windows up to each of these, and after the one before it.
    records: BTreeMap<i64, u64>,
}

/// The last millisecond of the last window that may have had deleted records.
#[derive(Debug, Clone)]
pub(super) struct Limits {
    pub of_all_ms: i64,
    /// The number of the group that is the topic, unless `of_topics` is empty.
    pub topic_group: usize,
    pub of_topics: BTreeMap<String, i64>,
}

impl Default for Limits {
    fn default() -> Self {
        Self { of_all_ms: i64::MIN, topic_group: 0, of_topics: BTreeMap::new() }
    }
}

impl Limits {
    fn of(&self, group: &str) -> i64 {
        let topic = || {
            json::text(
                json::elements(group, self.topic_group + 1)
                    .get(self.topic_group)
                    .filter(|json| json.starts_with('"'))?,
            )
        };
        let own = (!self.of_topics.is_empty()).then(topic).flatten().and_then(|topic| self.of_topics.get(&*topic));
        own.map_or(self.of_all_ms, |ms| self.of_all_ms.max(*ms))
    }
}

impl Outdated {
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.of_all_groups.windows.0.is_empty()
    }

    pub fn contains(&self, key: &GroupKey) -> bool {
        self.of_all_groups.windows.contains(key.start_ms) && self.is_complete_from(key, key.start_ms)
            || self.groups.get(&key.group).is_some_and(|late| late.windows.contains(key.start_ms))
    }

    /// Whether the source has all records for a row's group from a time on.
    pub(super) fn is_complete_from(&self, key: &GroupKey, ms: i64) -> bool {
        ms > self.limits.of(&key.group)
    }

    pub(super) fn has_reading_before(&self, id: CounterId, ms: i64) -> bool {
        self.history_of(id).is_some_and(|history| history.first_ms < ms)
    }

    pub(super) fn history_of(&self, id: CounterId) -> Option<History> {
        self.histories.get(&id).copied()
    }

    /// Returns a number of late records that a row has at least.
    pub(super) fn records_of(&self, key: &GroupKey) -> u64 {
        let is_exact = self.counted < COUNTED_MAX;
        self.groups
            .get(&key.group)
            .and_then(|late| late.records.get(&key.start_ms))
            .filter(|_| is_exact)
            .map_or(1, |count| *count)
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
            Some(late) => late.add(key.start_ms..end_ms, SPANS_OF_GROUP, &mut self.counted),
            None => self.add_window(key.start_ms..end_ms),
        }
    }

    pub(super) fn add_window(&mut self, window: Range<i64>) {
        self.of_all_groups.add(window, SPANS_MAX, &mut self.counted);
    }

    /// Removes the windows up to the limits. Returns the first, and a number of late records that they have at least. The
    /// windows of all groups stay for the other topics, but count if a topic's limit has just passed them, up to `new_ms`.
    pub(super) fn give_up(&mut self, limits: &Limits, new_ms: Option<i64>) -> Option<(i64, u64)> {
        let lost = self.take_before(|group| limits.of(group) + 1, limits.of_all_ms + 1);
        let doubtful = self.of_all_groups.windows.0.first().map(|span| span.start).filter(|ms| Some(*ms) <= new_ms);
        let records = lost.each().map(|late| late.records.values().sum::<u64>().max(late.windows.0.len() as u64));
        Some((lost.first_ms().or(doubtful)?, records.sum::<u64>() + u64::from(doubtful.is_some())))
    }

    /// Returns the rows of the windows before a time.
    pub(super) fn due(&self, limits: Limits, histories: BTreeMap<CounterId, History>, end_ms: i64) -> Self {
        let next_readings_until_ms = self.next_readings_until_ms.map(|ms| ms.min(end_ms));
        Self {
            limits,
            histories,
            next_readings_until_ms,
            counted: self.counted,
            ..self.clone().take_before(|_| end_ms, end_ms)
        }
    }

    /// Removes the rows that [`Self::due`] has returned.
    pub(super) fn finish(&mut self, end_ms: i64) {
        self.take_before(|_| end_ms, end_ms);
        if self.is_empty() {
            self.next_readings_until_ms = None;
        }
    }

    /// Removes the windows before a time for each group and one for those of all groups, and returns them.
    fn take_before(&mut self, of_group: impl Fn(&str) -> i64, of_all_ms: i64) -> Self {
        let groups = self.groups.iter_mut().map(|(group, late)| (group.clone(), late.take_before(of_group(group))));
        let groups = groups.filter(|(_, late)| !late.windows.0.is_empty()).collect();
        let of_all_groups = self.of_all_groups.take_before(of_all_ms);
        self.groups.retain(|_, late| !late.windows.0.is_empty());
        self.bytes = self.groups.keys().map(|group| GROUP_BYTES + group.len()).sum();
        self.counted = self.each().map(|late| late.records.len()).sum();
        Self { groups, of_all_groups, ..Self::default() }
    }

    fn each(&self) -> impl Iterator<Item = &Late> {
        self.groups.values().chain([&self.of_all_groups])
    }
}

impl Late {
    fn add(&mut self, window: Range<i64>, spans_max: usize, counted: &mut usize) {
        match self.records.range_mut(window.start..).next() {
            Some((start, count)) if *start == window.start || *counted >= COUNTED_MAX => *count += 1,
            _ => {
                let earlier = (*counted >= COUNTED_MAX).then(|| self.records.pop_last()).flatten();
                self.records.insert(window.start, 1 + earlier.map_or(0, |(_, count)| count));
                *counted += usize::from(earlier.is_none());
            }
        }
        if !self.windows.contains(window.start) {
            self.windows.add(window, spans_max);
        }
    }

    fn take_before(&mut self, ms: i64) -> Self {
        let records = self.records.extract_if(..ms, |_, _| true).collect();
        Self { windows: self.windows.take_before(ms), records }
    }
}
