//! The report that a mirror stores at the target for each topic, so that `status` works while the source is
//! unreachable.

use serde_json::{Value, json};

/// The progress of a topic's copy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Report {
    /// The time of the report in milliseconds since 1970.
    pub at_ms: i64,
    /// The offsets that remain to be copied, summed over all partitions.
    pub lag_records: i64,
    /// An estimate of their size.
    pub lag_bytes: i64,
    /// How far the slowest partition is behind in time, or 0 without lag.
    pub lag_ms: i64,
    /// The number of offsets that the source deleted before they were copied.
    pub gap_offsets: i64,
    /// The error that the mirror currently has with this topic.
    pub trouble: Option<String>,
}

impl Report {
    /// Returns whether two reports are equal except for their times.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        Self { at_ms: other.at_ms, lag_ms: other.lag_ms, ..self.clone() } == *other
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "at_ms": self.at_ms,
            "lag_records": self.lag_records,
            "lag_bytes": self.lag_bytes,
            "lag_ms": self.lag_ms,
            "gap_offsets": self.gap_offsets,
            "trouble": self.trouble,
        })
    }

    pub(crate) fn from_json(value: &Value) -> Option<Self> {
        let number = |name: &str| value.get(name)?.as_i64();
        Some(Self {
            at_ms: number("at_ms")?,
            lag_records: number("lag_records")?,
            lag_bytes: number("lag_bytes")?,
            lag_ms: number("lag_ms")?,
            gap_offsets: number("gap_offsets")?,
            trouble: value.get("trouble").and_then(Value::as_str).map(str::to_owned),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_read_back() {
        let trouble = Some("no leader".to_owned());
        let report = Report { at_ms: 5, lag_records: 4, lag_bytes: 3, lag_ms: 2, gap_offsets: 1, trouble };
        assert_eq!(Report::from_json(&report.to_json()), Some(report.clone()));
        assert!(report.is_like(&Report { at_ms: 9, lag_ms: 9, ..report.clone() }));
        assert!(!report.is_like(&Report { lag_records: 9, ..report.clone() }));
        assert_eq!(Report::from_json(&json!({ "at_ms": 5 })), None);
    }
}
