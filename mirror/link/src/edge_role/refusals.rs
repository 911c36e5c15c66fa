//! Remembers what a site has refused since its settings last changed, also across a restart.
//!
//! A refusal is no problem for the check, because anybody can mistype a password. One that begins with a change is a
//! reason to hold that change.

use std::time::Duration;

use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use tidemark_jobs::Audience;
use tidemark_system::refusals::{self, Refusal};

use super::Edge;
use crate::{error::Result, rows, settings::Outcome};

const ROW: &str = "refusals";
const INTERVAL: Duration = Duration::from_secs(1);
const REMEMBERED_MS: i64 = 86_400_000;
/// A refusal that repeats is stored again only after this time.
const STORED_AGAIN_MS: u64 = 3_600_000;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Refusals {
    /// The digest of the settings that are in place.
    settings: String,
    /// The kind and the subject of each refusal, and about when it has last occurred.
    all: Vec<(String, String, i64)>,
}

impl Refusals {
    /// Dates the process's latest refusals, forgets its old ones, and returns those that last.
    fn current(settings: String, now_ms: i64) -> Self {
        let all = &mut refusals::all().0;
        for one in all.iter_mut() {
            if std::mem::take(&mut one.is_fresh) && one.at_ms.abs_diff(now_ms) > STORED_AGAIN_MS {
                one.at_ms = now_ms;
            }
        }
        all.retain(|one| now_ms.saturating_sub(one.at_ms) < REMEMBERED_MS);
        let open = all.iter().filter(|one| !one.is_over);
        Self { settings, all: open.map(|one| (one.kind.clone(), one.subject.clone(), one.at_ms)).collect() }
    }

    /// Replaces the process's refusals with these.
    fn restore(&self) {
        let restored = |(kind, subject, at_ms)| Refusal { kind, subject, at_ms, ..Refusal::default() };
        refusals::all().0 = self.all.iter().cloned().map(restored).collect();
    }
}

impl Edge {
    /// Returns a clause for each refusal under these settings.
    pub(super) fn refusals(&self, outcome: &Outcome) -> Vec<String> {
        let clause = |(kind, subject, _): &(String, String, i64)| match subject.is_empty() {
            true => format!("{kind} others"),
            false => format!("{kind} \"{subject}\""),
        };
        let own = self.managed.refusals.lock();
        own.iter().filter(|own| own.settings == outcome.digest).flat_map(|own| &own.all).map(clause).collect()
    }

    /// Never returns.
    pub(super) async fn keep_noting_refusals(&self) {
        refusals::keep();
        // A disk that takes no row has reports of its own.
        let job = self.job("managed-refusals", "a restart would forget what the site has refused");
        let job = job.telling(Audience::Nobody).woken_by(self.managed.outcome.subscribe());
        let job = job.every(INTERVAL).retrying(INTERVAL, INTERVAL);
        job.run_with(|| true, |was_pending, _| self.note_refusals(was_pending).boxed()).await;
    }

    async fn note_refusals(&self, was_pending: &mut bool) -> Result<()> {
        let Some(Outcome { digest, applied }) = self.managed.outcome.borrow().clone() else { return Ok(()) };
        let stored: Refusals = rows::get(&self.table.rows(), ROW).unwrap_or_default();
        let last = self.managed.refusals.lock().clone().unwrap_or_else(|| stored.clone());
        // What is refused before a change is complete may be due to the former settings.
        let is_changing = std::mem::replace(was_pending, applied.is_pending) || applied.is_pending;
        if last.settings != digest || is_changing {
            refusals::note_change();
        }
        if last.settings != digest {
            Refusals::default().restore();
        } else if is_changing {
            last.restore();
        }
        let own = Refusals::current(digest, self.site.now_ms());
        *self.managed.refusals.lock() = Some(own.clone());
        let is_stored = own.all == stored.all && (own.all.is_empty() || own.settings == stored.settings);
        if !is_stored && self.site.host.has_ownership() {
            self.table.update(&mut |_| vec![rows::put(ROW, &own)]).await?;
        }
        Ok(())
    }
}
