//! The report that a mirror stores at the target for each topic, so that `status` works while the source is
//! unreachable.

use std::time::Duration;

use serde_json::{Value, json};

/// A mirror reports at least every two minutes, so after this time it is not running or cannot reach the target.
pub(crate) const SILENCE: Duration = Duration::from_secs(180);
/// The field to which a reader of reports copies the timestamp of the record.
pub(crate) const STORED_MS: &str = "stored_ms";
pub(crate) const SOURCE_MISSING: &str = "the source topic was deleted, or the mirror may not describe it";

/// Writes milliseconds since 1970 as a time in UTC.
pub fn shown_time(ms: i64) -> String {
    jiff::Timestamp::from_second(ms / 1000).map_or_else(|_| "an unknown time".to_owned(), |time| time.to_string())
}

/// Whether a copy follows its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Condition {
    /// Nothing is known to hold up its records.
    #[default]
    Following,
    /// The mirror runs, but at least one partition cannot advance. [`Report::trouble`] says why.
    Stalled,
    /// The source topic was deleted, or the mirror may not describe it.
    SourceMissing,
    /// The mirror process has exited, and no other has taken over.
    Exited,
    /// The mirror has not reported for three minutes.
    Silent,
}

/// The names of the conditions that a mirror stores.
const CONDITIONS: [(Condition, &str); 4] = [
    (Condition::Following, "following"),
    (Condition::Stalled, "stalled"),
    (Condition::SourceMissing, "source_missing"),
    (Condition::Exited, "exited"),
];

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

/// A report with the fields that earlier releases neither write nor read.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct StoredReport {
    pub report: Report,
    pub condition: Condition,
    pub warning: Option<String>,
    /// With this name, the next process of exact mode notices that the topic was deleted while no mirror ran.
    pub source_topic: Option<String>,
    /// Whether the edge link reports the problems and the losses of the copy.
    pub is_of_link: bool,
    /// Whether the copy continues by itself once its source topic exists.
    pub awaits_source: bool,
    /// Whether a report that was read has these fields.
    pub is_detailed: bool,
    /// When a report that was read was stored. It is the target's time if the state topic has `LogAppendTime`.
    pub stored_ms: i64,
}

impl StoredReport {
    pub fn new(report: Report, condition: Condition, warning: Option<&str>) -> Self {
        Self { report, condition, warning: warning.map(str::to_owned), ..Self::default() }
    }

    /// The report about a copy whose source topic no longer exists.
    pub fn of_missing_source(last: &Report, at_ms: i64) -> Self {
        let report = Report { at_ms, trouble: Some(SOURCE_MISSING.to_owned()), ..*last };
        Self::new(report, Condition::SourceMissing, None)
    }

    /// Whether this report has to be stored after `last`: it differs, or `last` is older than `repeat`.
    pub fn is_due_after(&self, last: &Self, repeat: Duration) -> bool {
        !self.report.is_like(&last.report)
            || (self.condition, &self.warning) != (last.condition, &last.warning)
            || u128::from(self.report.at_ms.abs_diff(last.report.at_ms)) >= repeat.as_millis()
    }

    /// Returns the condition in view of the report's age.
    pub fn condition_at(&self, now_ms: i64) -> Condition {
        let is_old = now_ms.saturating_sub(self.stored_ms) > SILENCE.as_millis() as i64;
        match self.condition {
            Condition::Following | Condition::Stalled if is_old => Condition::Silent,
            condition => condition,
        }
    }

    pub fn to_json(&self) -> Value {
        let mut value = self.report.to_json();
        value["condition"] = json!(CONDITIONS.iter().find(|(one, _)| *one == self.condition).map(|(_, name)| name));
        if let Some(warning) = &self.warning {
            value["warning"] = json!(warning);
        }
        for (name, is_set) in [("link", self.is_of_link), ("awaits_source", self.awaits_source)] {
            if is_set {
                value[name] = true.into();
            }
        }
        if let Some(topic) = &self.source_topic {
            value["topic"] = json!(topic);
        }
        value
    }

    pub fn from_json(value: &Value) -> Option<Self> {
        let report = Report::from_json(value)?;
        let named = CONDITIONS.iter().find(|(_, name)| value["condition"] == *name).map(|(condition, _)| *condition);
        // Earlier releases begin the trouble of a partition in this way.
        let is_stalled = report.trouble.as_ref().is_some_and(|trouble| trouble.starts_with("partition "));
        Some(Self {
            condition: named.unwrap_or(if is_stalled { Condition::Stalled } else { Condition::Following }),
            warning: value["warning"].as_str().map(str::to_owned),
            source_topic: value["topic"].as_str().map(str::to_owned),
            is_of_link: value["link"] == true,
            awaits_source: value["awaits_source"] == true,
            is_detailed: value.get("condition").is_some(),
            stored_ms: value[STORED_MS].as_i64().unwrap_or(report.at_ms),
            report,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 1_800_000_000_000;

    #[test]
    fn reports_read_back() {
        let trouble = Some("no leader".to_owned());
        let report = Report { at_ms: 5, lag_records: 4, lag_bytes: 3, lag_ms: 2, gap_offsets: 1, trouble };
        assert_eq!(Report::from_json(&report.to_json()), Some(report.clone()));
        assert!(report.is_like(&Report { at_ms: 9, lag_ms: 9, ..report.clone() }));
        assert!(!report.is_like(&Report { lag_records: 9, ..report.clone() }));
        assert_eq!(Report::from_json(&json!({ "at_ms": 5 })), None);
    }

    #[test]
    fn the_age_of_a_report_is_taken_from_its_record_and_not_from_the_clock_of_its_mirror() {
        let from_1970 = StoredReport::new(Report::default(), Condition::Stalled, Some("careful"));
        let mut value = from_1970.to_json();
        assert_eq!(Report::from_json(&value), Some(Report::default()));
        assert_eq!(StoredReport::from_json(&value).unwrap().condition_at(NOW_MS), Condition::Silent);
        value[STORED_MS] = NOW_MS.into();
        let read = StoredReport::from_json(&value).unwrap();
        assert_eq!((read.condition_at(NOW_MS), read.warning), (Condition::Stalled, from_1970.warning));
    }
}
