//! Remembers which times the records below some offsets had. Once retention has passed such an offset, a row for those times
//! could only be computed from a part of its records.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The most marks of a partition. They lie closer together among the newer records.
const MARKS_MAX: usize = 16;
const DISTANCE_MIN_MS: i64 = 1000;
/// The most topics that are remembered after they were deleted.
const GONE_MAX: usize = 1024;

/// The marks of each topic and partition. Routes store this, so its names must stay.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Marks {
    topics: BTreeMap<String, BTreeMap<i32, Partition>>,
    /// For each topic, the latest time that a deleted record may have had.
    pub deleted: BTreeMap<String, i64>,
    /// The same for the topics that have found no room there.
    pub deleted_elsewhere_ms: Option<i64>,
    /// The latest of all these times, and of those that have become known since it was last taken.
    deleted_anywhere_ms: Option<i64>,
    pub newly_deleted_ms: Option<i64>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Partition {
    first_offset: i64,
    /// An offset, and the latest time of the records below it.
    marks: Vec<(i64, i64)>,
    latest_ms: i64,
}

impl Marks {
    pub fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.deleted_anywhere_ms.is_none()
    }

    /// Returns the latest time that a deleted record of a topic, or of any, may have had.
    pub fn deleted_ms(&self, topic: Option<&str>) -> Option<i64> {
        topic.map_or(self.deleted_anywhere_ms, |topic| self.deleted.get(topic).copied().max(self.deleted_elsewhere_ms))
    }

    /// Whether it has had records of several topics.
    pub fn has_many_topics(&self) -> bool {
        let mut all = self.topics.keys().chain(self.deleted.keys());
        all.next().is_some_and(|first| all.any(|other| other != first))
    }

    pub fn add(&mut self, (topic, partition, offset): (&str, i32, i64), time_ms: i64) {
        let Some(own) = self.topics.get_mut(topic).and_then(|all| all.get_mut(&partition)) else {
            let first = Partition { first_offset: offset, marks: Vec::new(), latest_ms: time_ms };
            self.topics.entry(topic.to_owned()).or_default().insert(partition, first);
            return;
        };
        if time_ms > own.latest_ms
            && own.marks.last().is_none_or(|(_, ms)| own.latest_ms.saturating_sub(*ms) >= DISTANCE_MIN_MS)
        {
            own.marks.push((offset, own.latest_ms));
            own.thin();
        }
        own.latest_ms = own.latest_ms.max(time_ms);
    }

    /// Returns each partition that has had a record, with the offset of the first.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, i32, i64)> {
        let of_topic = self.topics.iter();
        of_topic
            .flat_map(|(topic, all)| all.iter().map(move |(partition, own)| (&**topic, *partition, own.first_offset)))
    }

    /// Notes that a partition has no records below an offset any more.
    pub fn note_start(&mut self, (topic, partition, start): (&str, i32, i64)) {
        let own = self.topics.get_mut(topic).and_then(|all| all.get_mut(&partition));
        if let Some(own) = own.filter(|own| own.first_offset < start) {
            own.marks.retain(|(offset, _)| *offset >= start);
            own.first_offset = start;
            let ms = own.marks.first().map_or(own.latest_ms, |(_, ms)| *ms);
            self.note_deleted(topic, ms);
        }
    }

    /// Notes that the topics for which `is_gone` holds have lost all their records.
    pub fn forget(&mut self, is_gone: impl Fn(&str) -> bool) {
        for (topic, all) in Vec::from_iter(self.topics.extract_if(.., |topic, _| is_gone(topic))) {
            all.into_values().for_each(|own| self.note_deleted(&topic, own.latest_ms));
        }
        while self.deleted.len() > self.topics.len() + GONE_MAX
            && let Some((topic, _)) = self.deleted.iter().min_by_key(|(_, ms)| **ms)
        {
            self.deleted_elsewhere_ms = self.deleted_elsewhere_ms.max(self.deleted.remove(&topic.clone()));
        }
    }

    fn note_deleted(&mut self, topic: &str, ms: i64) {
        let known = self.deleted.entry(topic.to_owned()).or_insert(ms);
        *known = ms.max(*known);
        self.deleted_anywhere_ms = self.deleted_anywhere_ms.max(Some(ms));
        self.newly_deleted_ms = self.newly_deleted_ms.max(Some(ms));
    }
}

impl Partition {
    /// Drops the mark whose neighbours are nearest for their age.
    fn thin(&mut self) {
        let cost = |[(_, before), _, (_, after)]: &[(i64, i64); 3]| {
            (*after as f64 - *before as f64) / (self.latest_ms as f64 - *after as f64 + DISTANCE_MIN_MS as f64)
        };
        if self.marks.len() > MARKS_MAX
            && let Some((_, place)) =
                self.marks.array_windows().map(cost).zip(1..).min_by(|one, other| one.0.total_cmp(&other.0))
        {
            self.marks.remove(place);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bound_is_never_too_early_and_leaves_a_good_part_of_the_rest() {
        const COUNT: i64 = 200_000;
        for start in [1, 1000, COUNT / 2, COUNT - 10_000, COUNT - 100] {
            let mut marks = Marks::default();
            (0..COUNT).for_each(|offset| marks.add(("t", 0, offset), offset * 10_000));
            marks.note_start(("t", 0, start));
            let bound = marks.deleted_ms(Some("t")).unwrap() / 10_000;
            assert!((start - 1..COUNT - (COUNT - start) / 5).contains(&bound), "{start}: {bound}");
        }
    }
}
