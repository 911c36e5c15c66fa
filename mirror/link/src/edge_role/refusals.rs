//! Notes what a site has refused since its settings last changed.
//!
//! A refusal is no problem for the check, because anybody can mistype a password. One that begins with a change is a
//! reason to hold that change.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use crate::settings::Outcome;

const REMEMBERED_FOR: Duration = Duration::from_secs(86_400);

#[derive(Default)]
pub(super) struct Refusals {
    /// The digest of the settings that are in place.
    settings: Option<String>,
    /// Each kind's count, and when that has last risen.
    kinds: BTreeMap<&'static str, (u64, Option<Instant>)>,
}

impl Refusals {
    /// Takes the current counts, and returns the kinds that have occurred lately under the current settings.
    pub fn update(&mut self, outcome: &Outcome, counts: Vec<(&'static str, u64)>) -> Vec<String> {
        if self.settings.as_ref() != Some(&outcome.digest) {
            self.kinds.clear();
            self.settings = (!outcome.applied.is_pending).then(|| outcome.digest.clone());
        }
        for (kind, count) in counts {
            let (known, risen) = self.kinds.entry(kind).or_insert((count, None));
            if std::mem::replace(known, count) < count {
                *risen = Some(Instant::now());
            }
        }
        let recent = self.kinds.iter().filter(|(_, (_, risen))| risen.is_some_and(|at| at.elapsed() < REMEMBERED_FOR));
        recent.map(|(kind, _)| (*kind).to_owned()).collect()
    }
}
