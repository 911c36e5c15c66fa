//! How many records of which ages a deletion or a restore affects.

use super::own_message::fields;

fields! {
    /// A number of records with the range of their timestamps.
    Amount {
        /// The number of offsets, of which compaction and the markers of transactions leave some without a record.
        records: i64,
        /// The earliest timestamp, or 0 if it is unknown.
        oldest_ms: i64,
        /// The latest timestamp, or 0 if it is unknown.
        newest_ms: i64,
    }
}

impl Copy for Amount {}

impl Amount {
    /// Returns a text such as `300 records (2 hours to 365 days old)`.
    pub fn describe(&self, now_ms: i64) -> String {
        let count = if self.records == 1 { "1 record".to_owned() } else { format!("{} records", self.records) };
        let known = [self.newest_ms, self.oldest_ms].into_iter().filter(|ms| *ms > 0 && self.records > 0);
        let mut ages = Vec::from_iter(known.map(|ms| rough_span(now_ms.saturating_sub(ms))));
        ages.dedup();
        let bound = match (self.oldest_ms, self.newest_ms) {
            (_, ..=0) => "up to ",
            (..=0, _) => "at least ",
            _ => "",
        };
        if ages.is_empty() { count } else { format!("{count} ({bound}{} old)", ages.join(" to ")) }
    }
}

impl std::iter::Sum for Amount {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.filter(|part| part.records > 0).fold(Self::default(), |sum, part| Self {
            records: sum.records.saturating_add(part.records),
            oldest_ms: [sum.oldest_ms, part.oldest_ms].into_iter().filter(|ms| *ms > 0).min().unwrap_or(0),
            newest_ms: sum.newest_ms.max(part.newest_ms),
        })
    }
}

/// Returns a duration in the largest unit of which it has two, such as `36 hours`.
pub fn rough_span(ms: i64) -> String {
    const UNITS: [(i64, &str); 5] = [
        (365 * 86_400_000, "years"),
        (86_400_000, "days"),
        (3_600_000, "hours"),
        (60_000, "minutes"),
        (1000, "seconds"),
    ];
    let (unit_ms, name) = UNITS.into_iter().find(|(unit_ms, _)| ms >= 2 * unit_ms).unwrap_or((1, "ms"));
    format!("{} {name}", ms.max(0) / unit_ms)
}
