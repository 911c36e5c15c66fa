//! Counts anomalies and keeps the first cases of each.

use std::collections::BTreeMap;

use super::{anomaly::Anomaly, settings::Settings};

/// Cases kept per anomaly.
pub const CASES_MAX: usize = 8;

/// The description of one case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Case {
    /// The index of the history line that shows the anomaly, if there is one.
    pub index: Option<u64>,
    /// A description of the anomaly.
    pub text: String,
    /// The affected key and offset, if any.
    pub place: Option<(String, i64)>,
    /// The values at the neighbouring offsets.
    pub around: Vec<(i64, Vec<u64>)>,
}

/// All occurrences of one anomaly.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Occurrences {
    /// The number of occurrences.
    pub count: u64,
    /// The number of occurrences that the run's settings forbid.
    pub forbidden: u64,
    /// The first few cases.
    pub cases: Vec<Case>,
}

/// A case before the log around it is known.
#[derive(Debug)]
pub(super) struct PendingCase {
    pub(super) index: Option<u64>,
    pub(super) text: String,
    pub(super) place: Option<(u32, i64)>,
}

#[derive(Debug, Default)]
struct Entry {
    count: u64,
    forbidden: u64,
    sightings: Vec<PendingCase>,
}

#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) settings: Settings,
    entries: BTreeMap<Anomaly, Entry>,
}

impl Tally {
    /// Notes a case; the text is made only for those that are kept.
    pub(super) fn found(
        &mut self,
        anomaly: Anomaly,
        index: Option<u64>,
        place: Option<(u32, i64)>,
        text: impl FnOnce() -> String,
    ) {
        let forbidden = anomaly.is_forbidden(self.settings);
        self.note(anomaly, forbidden, || PendingCase { index, text: text(), place });
    }

    /// Records a case for which the caller decides whether it is forbidden.
    pub(super) fn note(&mut self, anomaly: Anomaly, forbidden: bool, pending_case: impl FnOnce() -> PendingCase) {
        let entry = self.entries.entry(anomaly).or_default();
        entry.count += 1;
        entry.forbidden += u64::from(forbidden);
        if entry.sightings.len() < CASES_MAX {
            entry.sightings.push(pending_case());
        }
    }

    /// All that was found; `describe` adds the log around a place.
    pub(super) fn into_found(self, describe: impl Fn(PendingCase) -> Case) -> BTreeMap<Anomaly, Occurrences> {
        let found = |(anomaly, entry): (Anomaly, Entry)| {
            let cases = entry.sightings.into_iter().map(&describe).collect();
            (anomaly, Occurrences { count: entry.count, forbidden: entry.forbidden, cases })
        };
        self.entries.into_iter().map(found).collect()
    }
}
