//! Lets a change spread once its first sites work with it, and holds it at the first harm.
//!
//! Harm is any problem, and any refusal of a user or a topic, that a first site did not have before. The core does not know the kinds of
//! problems, so it compares their texts without the figures.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use tidemark_client::Rows;
use tidemark_jobs::Next;
use tokio::time::Instant;

use super::{
    Core,
    registry::{DOCUMENT, ROLLOUT},
};
use crate::{
    error::{Result, refused},
    rows,
    settings::{FROM_ABOVE, HELD, SettingsPlan, SettingsState, SiteSettings, StoredDocument, digest_of},
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A site's report can be this much older than its state. A shorter problem only begins the waiting time again.
const HARM_LASTS: Duration = Duration::from_secs(8);
/// A change that has not spread this long after its waiting time fails the check.
const STUCK_AFTER_MS: u64 = 120_000;

/// Such a problem cannot be left over from earlier settings, so it holds a change at once.
const SINCE_CHANGE: &str = "with these settings, ";

/// A change that waits for its first sites.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Rollout {
    revision: u64,
    begun_ms: i64,
    /// The problems that each first site had before.
    known: BTreeMap<String, BTreeSet<String>>,
    /// Those that an earlier attempt has caused. Their texts can change, so any problem then only delays the correction, and
    /// only a refusal holds it.
    lingering: BTreeSet<String>,
    /// The site and its problem. It stays until an operator acts, because a refused device may not try again for hours.
    harm: Option<(String, String)>,
}

/// The problems that a site has last reported.
#[derive(Clone, Default)]
pub(super) struct Outlines {
    all: BTreeSet<String>,
    /// The site has yet to apply its settings, so these may be the harm of a change that was rolled back.
    are_outdated: bool,
}

/// What one broker has seen of a change.
struct Watch {
    document: StoredDocument,
    begun_ms: i64,
    works_since: Option<Instant>,
    harmed_since: Option<Instant>,
}

fn outline(problem: &str) -> String {
    // The digits of a refusal belong to a name.
    let has_figures = !problem.starts_with(SINCE_CHANGE);
    digest_of(&problem.replace(|one: char| has_figures && one.is_ascii_digit(), ""))
}

impl Rollout {
    fn of(rows: &Rows, name: &str, document: &StoredDocument) -> Option<Self> {
        let stored = document.first_sites.as_ref().and_then(|_| rows::get::<Self>(rows, &format!("{ROLLOUT}{name}")));
        stored.filter(|own| own.revision == document.revision)
    }
}

/// Returns for each part of a waiting change whether a plan keeps it.
fn kept_parts(SettingsPlan { before, after, .. }: &SettingsPlan) -> Vec<bool> {
    let [old, held, new] =
        [&before.previous, &before.current, &after.current].map(|one| one.clone().unwrap_or_default());
    let changed = old
        .settings
        .keys()
        .chain(held.settings.keys())
        .filter(|item| old.settings.get(*item) != held.settings.get(*item));
    let of_select = (old.select != held.select).then_some(new.select == held.select);
    changed.map(|item| new.settings.get(item) == held.settings.get(item)).chain(of_select).collect()
}

/// Refuses an edit that would take a part of a held change to all sites on the way. Nobody knows which part does the harm.
pub(super) fn check_release(rows: &Rows, name: &str, plan: &SettingsPlan) -> Result<()> {
    match Rollout::of(rows, name, &plan.before).and_then(|own| own.harm) {
        Some((site, problem)) if plan.after.first_sites.is_none() && kept_parts(plan).contains(&true) => {
            Err(refused(format!(
                "the file still has a part of the change that is held at {site} ({problem}); try a correction with --first, or add --all \
             to give it to all sites"
            )))
        }
        _ => Ok(()),
    }
}

impl Core {
    /// Returns the problems of a site. A regional site reports those of its edges as its own.
    fn problems_of(&self, site: &str) -> Vec<String> {
        let edge = site.split('/').next().unwrap_or(site);
        let last = self.presence(edge);
        let reported = last.iter().flat_map(|last| &last.health).flat_map(|health| health.problems.clone());
        let refusals = last.iter().flat_map(|last| &last.refusals).map(|kind| format!("{SINCE_CHANGE}{kind}"));
        self.warnings(edge, last.as_ref()).into_iter().chain(reported).chain(refusals).collect()
    }

    /// Returns the problems of all sites that a change concerns.
    pub(super) fn outlines(&self, sites: &BTreeMap<String, SiteSettings>) -> BTreeMap<String, Outlines> {
        let of_site = |site, own: &SiteSettings| Outlines {
            all: self.problems_of(site).iter().map(|problem| outline(problem)).collect(),
            are_outdated: own.state == SettingsState::Pending,
        };
        sites.iter().map(|(site, own)| (site.clone(), of_site(site, own))).collect()
    }

    /// Returns the rollout that a plan begins. `now` has the current problems of the sites.
    pub(super) fn begin_rollout(
        &self,
        rows: &Rows,
        name: &str,
        plan: &SettingsPlan,
        now: &BTreeMap<String, Outlines>,
    ) -> Rollout {
        let Rollout { known: mut earlier, harm, .. } = Rollout::of(rows, name, &plan.before).unwrap_or_default();
        let mut rollout = Rollout { revision: plan.after.revision, begun_ms: self.site.now_ms(), ..Rollout::default() };
        for site in plan.after.first_sites.iter().flatten() {
            let Outlines { all: current, are_outdated } = now.get(site).cloned().unwrap_or_default();
            let known = earlier.remove(site).or_else(|| (!are_outdated).then(|| current.clone())).unwrap_or_default();
            rollout.lingering.extend(current.difference(&known).cloned());
            rollout.known.insert(site.clone(), known);
        }
        rollout.harm = harm.filter(|(site, _)| !kept_parts(plan).contains(&false) && rollout.known.contains_key(site));
        rollout
    }

    /// Returns a sentence for each site at which a change is held.
    pub(super) fn harms(&self, rows: &Rows) -> Vec<(String, String)> {
        let documents = self.documents(rows);
        let harm = |(name, document)| {
            let (site, problem) = Rollout::of(rows, name, document)?.harm?;
            Some((site, format!("the change of {name} {HELD}: {problem}")))
        };
        documents.0.iter().map(|(name, document)| (name.as_str(), document)).filter_map(harm).collect()
    }

    /// Returns a sentence for each change that does not get past its first sites.
    pub fn stuck_rollouts(&self) -> Vec<String> {
        let (rows, now_ms) = (self.registry.rows(), self.site.now_ms());
        let documents = self.documents(&rows);
        let stuck = documents.0.iter().filter_map(|(name, document)| {
            let rollout = Rollout::of(&rows, name, document)?;
            let is_late = now_ms.abs_diff(rollout.begun_ms) > document.wait_ms.saturating_add(STUCK_AFTER_MS);
            let sites = Vec::from_iter(rollout.known.into_keys().take(5)).join(", ");
            (is_late || rollout.harm.is_some()).then(|| {
                format!(
                    "the change of the document {name} does not get past its first sites ({sites}); `tidemark edge list` shows \
                     why, and `tidemark edge settings rollback {name} --yes` takes it back"
                )
            })
        });
        stuck.collect()
    }

    /// Never returns. Every broker of the core does this, and a restart begins the waiting time again.
    pub(super) async fn spread_changes(&self) {
        let job = self.site.job("link-rollout", "a change of the settings does not get past its first sites");
        job.woken_by(self.registry.subscribe())
            .pausing(CHECK_INTERVAL)
            .run_with(BTreeMap::new, |watches, _| self.spread(watches).boxed())
            .await;
    }

    async fn spread(&self, watches: &mut BTreeMap<String, Watch>) -> Result<Next> {
        let documents = self.documents(&self.registry.rows());
        watches.retain(|name, watch| documents.0.get(name) == Some(&watch.document));
        let mut result = Ok(());
        for (name, document) in
            documents.0.iter().filter(|(name, one)| one.first_sites.is_some() && !name.starts_with(FROM_ABOVE))
        {
            let rollout = Rollout::of(&self.registry.rows(), name, document);
            let begun_ms = rollout.as_ref().map_or(0, |own| own.begun_ms);
            let new = || Watch { document: document.clone(), begun_ms, works_since: None, harmed_since: None };
            let watch = watches.entry(name.clone()).or_insert_with(new);
            if watch.begun_ms != begun_ms {
                *watch = new();
            }
            result = result.and(self.judge(name, rollout, watch).await);
        }
        result.map(|()| if watches.is_empty() { Next::Woken } else { Next::Now })
    }

    async fn judge(&self, name: &str, rollout: Option<Rollout>, watch: &mut Watch) -> Result<()> {
        let document = &watch.document;
        let has_applied = |site: &&String| {
            self.sites(site.split('/').next()).remove(*site).is_some_and(|own| {
                own.is_online
                    && own.is_managed
                    && document.changes(site, &own.labels)
                    && matches!(own.state, SettingsState::Applied | SettingsState::None)
            })
        };
        let first = Vec::from_iter(document.first_sites.iter().flatten());
        let applied = Vec::from_iter(first.iter().copied().filter(has_applied));
        let mut new = Vec::new();
        for (site, known) in rollout.iter().flat_map(|own| &own.known).filter(|(site, _)| applied.contains(site)) {
            let problems = self.problems_of(site).into_iter();
            new.extend(
                problems.filter(|problem| !known.contains(&outline(problem))).map(|problem| (site.clone(), problem)),
            );
        }
        let works = applied.len() == first.len() && new.is_empty();
        let harm = new.into_iter().find(|(_, problem)| {
            problem.starts_with(SINCE_CHANGE) || rollout.iter().all(|own| own.lingering.is_empty())
        });
        watch.works_since = works.then(|| watch.works_since.unwrap_or_else(Instant::now));
        watch.harmed_since = harm.as_ref().map(|_| watch.harmed_since.unwrap_or_else(Instant::now));

        let key = format!("{ROLLOUT}{name}");
        let is_certain = harm.as_ref().is_some_and(|(_, problem)| problem.starts_with(SINCE_CHANGE));
        let changes = if is_certain || watch.harmed_since.is_some_and(|since| since.elapsed() >= HARM_LASTS) {
            tracing::warn!(document = name, ?harm, "a first site has a new problem, so the change is held");
            vec![rows::put(key, &Rollout { harm, ..rollout.clone().unwrap_or_default() })]
        } else if watch.works_since.is_some_and(|since| since.elapsed().as_millis() >= document.wait_ms.into()) {
            tracing::info!(document = name, "the first sites work with the change, so it goes to all");
            let spread = StoredDocument { first_sites: None, wait_ms: 0, ..document.clone() };
            rollout
                .iter()
                .map(|_| (key.clone(), None))
                .chain([rows::put(format!("{DOCUMENT}{name}"), &spread)])
                .collect()
        } else {
            return Ok(());
        };
        let mut decide = |rows: &Rows| {
            let is_same =
                self.documents(rows).0.get(name) == Some(document) && Rollout::of(rows, name, document) == rollout;
            if is_same { changes.clone() } else { Vec::new() }
        };
        Ok(self.registry.update(&mut decide).await?)
    }
}
