//! What the two jobs of a table have found, and the sentences that follow from it.

use std::collections::BTreeMap;

use tidemark_client::wire::route_sources::RouteSources;
use tidemark_export::iceberg::{Positions, Table, Totals};
use tidemark_table::days::DaySchema;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Status {
    /// Both are unknown until the table has been loaded.
    pub totals: Option<Totals>,
    pub positions: Option<Positions>,
    /// Why the last step has failed. The job runner reports this to the check.
    pub failure: Option<String>,
    /// Why partitions cannot be read, and why the upkeep fails.
    pub unread: Option<String>,
    pub upkeep: Option<String>,
    /// For each partition that is behind: an end of its log that the table has not reached, and when the log had it.
    pub waiting: BTreeMap<(String, i32), (i64, Instant)>,
    pub lag: Option<Lag>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Lag {
    /// It is unknown if the end of a log is.
    pub offsets: Option<i64>,
    pub ms: i64,
    pub problem: Option<String>,
}

/// Returns a text such as `a and 2 more`.
pub(super) fn first_of(first: &str, count: usize) -> String {
    if count > 1 { format!("{first} and {} more", count - 1) } else { first.to_owned() }
}

impl Status {
    pub fn show(&mut self, table: &Table) {
        self.totals = Some(table.totals());
        self.positions = Some(table.positions());
    }

    /// Returns what needs attention besides [`Self::failure`]. Each sentence continues "the table NAME".
    pub fn problems(&self, sources: &RouteSources) -> Vec<String> {
        let has_read = |topic: &&String| self.positions.as_ref().is_some_and(|positions| positions.has(topic));
        let withdrawn: Vec<_> = sources.forbidden.keys().filter(has_read).collect();
        let withdrawn = withdrawn.first().map(|first| {
            let topics = first_of(first, withdrawn.len());
            format!("gets no rows from topic {topics}, which its creator may no longer read")
        });
        let upkeep = self.upkeep.as_ref().map(|cause| format!("cannot merge or delete its files: {cause}"));
        let lag = self.lag.as_ref().and_then(|lag| lag.problem.clone());
        [self.unread.clone(), withdrawn, lag, upkeep].into_iter().flatten().collect()
    }

    /// Returns what else is worth knowing.
    pub fn notes(&self, sources: &RouteSources) -> Vec<String> {
        let mut notes = Vec::new();
        if let count @ 1.. = sources.forbidden.len() {
            notes.push(format!("it leaves out {count} of the matching topics, because its creator may not read them"));
        } else if sources.topics.is_empty() {
            notes.push("no topic matches at the moment".to_owned());
        }
        if let Some((name, _)) = sources.topics.iter().find(|(_, topic)| topic.is_compacted) {
            notes.push(format!(
                "topic {name} is compacted, so the table lacks the values that compaction has removed first"
            ));
        }
        let totals = self.totals.clone().unwrap_or_default();
        if totals.fields >= DaySchema::FIELDS_MAX {
            notes.push(format!("it has reached the limit of {} fields, so further ones get no column", totals.fields));
        }
        if totals.misfits > 0 {
            let count = totals.misfits;
            notes.push(format!(
                "{count} of its rows did not fit the columns; the column _raw has the whole value of each"
            ));
        }
        if let Totals { undecoded: count @ 1.., undecoded_example: example, .. } = totals {
            notes.push(format!(
                "{count} of its records could not be decoded and have kept their bytes, such as {example}"
            ));
        }
        notes
    }
}
