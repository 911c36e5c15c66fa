//! Counts what a query could not evaluate, so that an empty result can be told from a mistake.

use crate::{Query, Row, row::Remark};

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

    pub(crate) fn is_zero(&self) -> bool {
        self.records == 0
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
    /// The records with each [`Remark`].
    remarks: [Count; 6],
    asked: u64,
    found: u64,
}

impl Tally {
    /// Adds a row after its evaluation.
    #[inline]
    pub fn add(&mut self, row: &Row<'_>) {
        let (asked, found) = row.paths.get();
        self.add_paths(asked, found);
        if row.is_cut.get() || row.is_unreadable.get() || row.remarks.get() != 0 {
            self.count(row);
        }
    }

    #[inline]
    pub(crate) fn add_paths(&mut self, asked: u64, found: u64) {
        self.asked |= asked;
        self.found |= found;
    }

    fn count(&mut self, row: &Row<'_>) {
        for (bit, count) in self.remarks.iter_mut().enumerate() {
            if row.remarks.get() >> bit & 1 == 1 {
                count.add((row.topic, row.partition, row.record.offset), "");
            }
        }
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
        let untimed = format!("had no time in {}, so the timestamp counts", query.payload_time().unwrap_or_default());
        let remarks = [
            &untimed,
            "had a number in quotes, which counts as a number; CAST(… AS TEXT) keeps it text",
            "had digits in quotes whose order as text is not that of their numbers; CAST(… AS DOUBLE) compares numbers",
            "came late and showed a reset between two readings that were far apart, so its increase is estimated",
            "had several readings of a metric, of which METRIC gives the last; UNNEST gives all, and so does a topic whose \
             tidemark.payload names the format",
            "had a local time that occurs twice and came late, so it may be an hour off; let the devices send UTC or an offset",
        ];
        let remarks = self.remarks.iter().zip(remarks).map(|(count, what)| count.note(what));
        [unreadable, timeless, cut]
            .into_iter()
            .chain(remarks)
            .flatten()
            .chain(absent)
            .chain(query.note_of_mixed_times())
            .chain(query.names.doubts.clone())
            .collect()
    }

    /// Returns the records whose values are doubtful, with the causes.
    #[doc(hidden)]
    pub fn doubtful(&self) -> [(&Count, &'static str); 4] {
        [
            (Remark::Untimed, ": it lacks the time that its topic names"),
            (Remark::Unquoted, ": it has a number in quotes"),
            (Remark::Repeated, ": it has several readings of a metric"),
            (Remark::Ambiguous, ": its local time occurs twice"),
        ]
        .map(|(remark, cause)| (&self.remarks[remark as usize], cause))
    }

    /// Returns the records whose payloads lack the time that their topic names.
    #[doc(hidden)]
    pub fn untimed(&self) -> &Count {
        &self.remarks[Remark::Untimed as usize]
    }

    /// Returns the counts of all records that could not be evaluated in full.
    pub fn failures(&self) -> [&Count; 3] {
        [&self.unreadable, &self.timeless, &self.cut]
    }
}
