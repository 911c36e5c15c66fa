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
    /// Each refusal, and about when it has last occurred.
    all: Vec<(Refusal, i64)>,
}

impl Refusals {
    fn add(&mut self, new: Vec<Refusal>, now_ms: i64) {
        self.all.retain(|(_, at_ms)| now_ms.saturating_sub(*at_ms) < REMEMBERED_MS);
        let (mut known, mut times): (Vec<_>, Vec<_>) = self.all.drain(..).unzip();
        for (kind, subject) in new {
            let place = refusals::place(&mut known, &kind, &subject);
            times.resize(known.len(), now_ms);
            if times[place].abs_diff(now_ms) > STORED_AGAIN_MS {
                times[place] = now_ms;
            }
        }
        self.all = known.into_iter().zip(times).collect();
    }
}

impl Edge {
    /// Returns a clause for each refusal under these settings.
    pub(super) fn refusals(&self, outcome: &Outcome) -> Vec<String> {
        let clause = |((kind, subject), _): &(Refusal, i64)| match subject.is_empty() {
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
        let job = job.telling(Audience::Nobody).woken_by(self.managed.outcome.subscribe()).every(INTERVAL);
        job.retrying(INTERVAL, INTERVAL)
            .run_with(|| false, |was_pending, _| self.note_refusals(was_pending).boxed())
            .await;
    }

    /// Refusals count only once a change is complete, because those before may be due to the former settings.
    async fn note_refusals(&self, was_pending: &mut bool) -> Result<()> {
        let Some(outcome) = self.managed.outcome.borrow().clone() else { return Ok(()) };
        let is_changing = std::mem::replace(was_pending, outcome.applied.is_pending) || outcome.applied.is_pending;
        let (stored, new) = (rows::get::<Refusals>(&self.table.rows(), ROW).unwrap_or_default(), refusals::take());
        let own = {
            let mut own = self.managed.refusals.lock();
            let own = own.get_or_insert_with(|| stored.clone());
            if own.settings != outcome.digest {
                *own = Refusals { settings: outcome.digest, all: Vec::new() };
            } else if !is_changing {
                own.add(new, self.site.now_ms());
            }
            own.clone()
        };
        let is_stored = own.all == stored.all && (own.all.is_empty() || own.settings == stored.settings);
        if !is_stored && self.site.host.has_ownership() {
            self.table.update(&mut |_| vec![rows::put(ROW, &own)]).await?;
        }
        Ok(())
    }
}
