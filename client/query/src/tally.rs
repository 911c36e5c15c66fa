//! Counts what a query could not evaluate, so that an empty result can be told from a mistake.

use crate::{Query, Row};

/// A number of records, and where the first was.
#[derive(Debug, Clone, Default, serde::Serialize, serde::Deserialize)]
pub struct Count {
    /// The number of records.
    pub records: u64,
    /// The place of the first, with a cause if there is one.
    pub first: String,
}

impl Count {
    /// Counts a record.
    pub fn add(&mut self, (topic, partition, offset): (&str, i32, i64), cause: &str) {
        if self.records == 0 {
            let colon = if cause.is_empty() { "" } else { ": " };
            self.first = match offset {
                ..0 => format!("a row of the summary{colon}{cause}"),
                _ => format!("partition {topic}-{partition}, offset {offset}{colon}{cause}"),
            };
        }
        self.records += 1;
    }

    /// Returns a sentence unless the count is zero. `what` continues it after "1 record" or "2 records".
    pub fn note(&self, what: &str) -> Option<String> {
        let (plural, first) = if self.records == 1 { ("", "") } else { ("s", "the first in ") };
        (self.records > 0).then(|| format!("{} record{plural} {what} ({first}{})", self.records, self.first))
    }
}

/// What a query has met.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    /// The records in which a value was not JSON or had the wrong type, where that decided the result.
    pub unreadable: Count,
    /// The records that are in no window, because they have no time.
    pub timeless: Count,
    /// The records whose last elements got no rows.
    pub cut: Count,
    asked: u64,
    found: u64,
}

impl Tally {
    /// Adds a row after its evaluation.
    pub fn add(&mut self, row: &Row<'_>) {
        let (asked, found) = row.paths.get();
        (self.asked, self.found) = (self.asked | asked, self.found | found);
        if row.is_cut.get() {
            self.cut.add((row.topic, row.partition, row.record.offset), "");
        }
        if row.take_unreadable() {
            self.unreadable.add((row.topic, row.partition, row.record.offset), "");
        }
    }

    /// Returns sentences for the person who wrote the query.
    pub fn notes(&self, query: &Query) -> Vec<String> {
        let absent =
            query.names.paths.iter().zip(0..u64::BITS).filter(|(_, bit)| (self.asked & !self.found) >> bit & 1 == 1);
        let absent = absent.map(|(path, _)| format!("{path} was missing in every record in which it was looked up"));
        let unreadable = self.unreadable.note("had a value that is not JSON or has another type, which counts as NULL");
        let timeless = self.timeless.note("had no time, and therefore no window");
        let cut = self.cut.note("gave over 32 MiB of rows with UNNEST, so the last elements were left out");
        [unreadable, timeless, cut].into_iter().flatten().chain(absent).collect()
    }

    /// Returns the counts of all records that could not be evaluated in full.
    pub fn failures(&self) -> [&Count; 3] {
        [&self.unreadable, &self.timeless, &self.cut]
    }
}
