//! Counts the records that are older than the time at which their range starts. Such a range seeks as Kafka's consumers
//! do, and includes every later offset, unless it also ends at a time.

use tidemark_client::{Bound, TopicReaderConfig};
use tidemark_query::Count;

/// The records of a range whose timestamps lie before its start.
#[derive(Debug, Clone, Default)]
pub struct OlderRecords {
    from_ms: i64,
    count: Count,
}

impl OlderRecords {
    /// Begins to count for a range.
    pub fn of(range: &TopicReaderConfig) -> Self {
        Self { from_ms: if let Bound::Timestamp(ms) = range.from { ms } else { 0 }, count: Count::default() }
    }

    /// Counts a record if it is older. `place` has its topic, partition and offset.
    #[inline]
    pub fn check(&mut self, place: (&str, i32, i64), timestamp_ms: i64) {
        if (0..self.from_ms).contains(&timestamp_ms) {
            self.count.add(place, "");
        }
    }

    /// Returns the number of records.
    pub fn records(&self) -> u64 {
        self.count.records
    }

    /// Returns a sentence unless there are none.
    pub fn note(&self) -> Option<String> {
        let note = self.count.note("had a timestamp before the start of the range")?;
        Some(format!("{note}; such records are included unless the range ends at a time, as with `--to now`"))
    }
}
