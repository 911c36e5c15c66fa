//! Fetches the settings of a managed site, stores them, and has them applied, also while there is no link.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::wire::edge::GOES_UP;
use tidemark_jobs::{Audience, Next};
use tokio::{sync::watch, time::timeout};

use super::{Edge, identity::Membership};
use crate::{
    error::{Result, temporary, within},
    message::{Notice, Request, SitesBelow, encode, receive},
    packed::packed,
    rows,
    settings::{Applied, Applier, Documents, Notebook, Outcome, PACKAGE_BYTES_MAX, Package, SiteSettings, digest_of},
    site::{LOCAL_STEP_MAX, STEP_MAX},
    token::Token,
};

/// The rows with the package and its digest, and with what the applier has changed.
const PACKAGE: &str = "settings";
const NOTEBOOK: &str = "managed";
/// The digest of a package from a token, which may be incomplete.
const OF_TOKEN: &str = "";
/// The shortest and the longest time between two rounds. Any change of the metadata begins one.
const PAUSES: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(5)];
/// How long the mirrors of a new site wait for the settings that say what goes up.
const FIRST_ROUND_MAX: Duration = Duration::from_secs(20);
const SITES_INTERVAL: Duration = Duration::from_secs(2);
const SITES_BYTES_MAX: usize = 32 << 10;

/// The core's role in a regional site.
pub(crate) trait Below: Send + Sync {
    fn inherit<'a>(&'a self, documents: &'a Documents) -> BoxFuture<'a, Result<()>>;
    fn sites(&self) -> Option<BTreeMap<String, (String, SiteSettings)>>;
}

#[derive(Default)]
pub(super) struct Managed {
    /// What the core has last sent to this broker, with its digest. A site whose disk is full cannot store it.
    fetched: watch::Sender<Option<Arc<(String, Package)>>>,
    pub outcome: watch::Sender<Option<Outcome>>,
    /// Whether the core has never been able to say what this site must keep.
    is_in_doubt: AtomicBool,
    /// It is `None` until this broker has read the stored ones.
    pub refusals: tidemark_system::Mutex<Option<super::refusals::Refusals>>,
}

#[deny(clippy::missing_trait_methods)]
impl Notebook for Edge {
    fn read(&self) -> Option<serde_json::Value> {
        rows::get(&self.table.rows(), NOTEBOOK)
    }

    fn write(&self, content: serde_json::Value) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            self.table.update(&mut |_| vec![rows::put(NOTEBOOK, &content)]).await.map_err(|error| error.to_string())
        })
    }

    fn secret(&self, reference: &str) -> Option<String> {
        String::from_utf8(self.site.sealer().ok()?.open(self.package()?.1.secrets.get(reference)?).ok()?).ok()
    }
}

impl Edge {
    pub(super) fn applier_as(&self, membership: Option<&Membership>) -> Option<Arc<dyn Applier>> {
        let host = &self.site.host;
        host.applier().or_else(|| membership.filter(|own| own.is_managed).and_then(|_| host.applier_unless_declined()))
    }

    /// Returns `None` unless the site is managed.
    pub(super) fn applier(&self) -> Option<Arc<dyn Applier>> {
        let identity = self.identity();
        self.applier_as(identity.current.or(identity.pending).as_ref())
    }

    /// Lets a site that has never joined work with the settings in its token.
    pub(super) async fn store_settings_of_token(&self, Token { settings, .. }: &Token) -> Result<()> {
        self.table.catch_up().await?;
        let row = rows::put(PACKAGE, &(OF_TOKEN, Package { settings: settings.clone(), ..Package::default() }));
        let is_due = !settings.is_empty() && self.identity().current.is_none() && self.lacks_settings();
        Ok(self.table.update(&mut |_| Vec::from_iter(is_due.then(|| row.clone()))).await?)
    }

    pub async fn await_settings_of_token(&self) {
        if self.package().is_some_and(|known| known.0 == OF_TOKEN)
            && self.applier().is_some()
            && self.other_holder().is_none()
        {
            drop(timeout(LOCAL_STEP_MAX, self.managed.outcome.subscribe().wait_for(Option::is_some)).await);
        }
    }

    fn lacks_settings(&self) -> bool {
        self.package().is_none_or(|known| known.0 == OF_TOKEN)
    }

    /// The documents are inherited before their package is stored.
    pub(super) fn note_missing_documents(&self) {
        if self.below.is_some() && self.site.lacks_documents.load(Ordering::Relaxed) {
            let stored: Option<(String, Package)> = rows::get(&self.table.rows(), PACKAGE);
            let lacks = self.applier().is_some() && stored.is_none_or(|known| known.0 == OF_TOKEN);
            self.site.lacks_documents.store(lacks, Ordering::Relaxed);
        }
    }

    /// Follows what the core says about the settings.
    pub(super) async fn follow_settings(&self, notice: &Notice) -> Result<()> {
        if let Some(digest) = &notice.package {
            self.fetch_settings(digest, notice.is_restored && !self.lacks_settings()).await?;
        } else if let Some(known) = self.package().filter(|_| notice.lacks_package) {
            self.managed.fetched.send_if_modified(|fetched| fetched.replace(known).is_none());
        } else if !notice.lacks_package {
            // The core is too old to have any.
            self.site.lacks_documents.store(false, Ordering::Relaxed);
        }
        let is_in_doubt = notice.lacks_package && self.lacks_settings();
        if self.managed.is_in_doubt.swap(is_in_doubt, Ordering::Relaxed) != is_in_doubt {
            self.mirrors.lock().iter().for_each(|mirrors| mirrors.wake_for_own_topics(false));
        }
        Ok(())
    }

    pub(super) fn settings_problem(&self) -> Option<String> {
        let problem = "no topic goes up until the core has settings for this site: its documents must agree, and a regional site must have reached its own core";
        self.managed.is_in_doubt.load(Ordering::Relaxed).then(|| problem.to_owned())
    }

    fn package(&self) -> Option<Arc<(String, Package)>> {
        self.managed.fetched.borrow().clone().or_else(|| rows::get(&self.table.rows(), PACKAGE).map(Arc::new))
    }

    /// Another broker of the site may fetch the next package.
    pub(super) fn forget_settings(&self) {
        self.managed.fetched.send_replace(None);
        self.managed.outcome.send_replace(None);
        *self.managed.refusals.lock() = None;
    }

    /// Whether the settings keep a topic at the site. That holds also while they cannot be applied to it.
    pub(super) fn keeps_topic(&self, topic: &str) -> bool {
        let package = self.managed.fetched.borrow();
        let goes_up = |item: &str| Some(package.as_ref()?.1.settings.get(item)?.get(GOES_UP)? != "false");
        // Once the default is in place, the site may let a topic of its own go up.
        let of_all =
            || goes_up("link").filter(|_| self.site.host.setting(None, GOES_UP).is_none_or(|own| own != "false"));
        goes_up(&format!("topics.{topic}")).or_else(of_all) == Some(false)
            || self.managed.is_in_doubt.load(Ordering::Relaxed)
    }

    /// Gets the package with this digest, unless the site has it, or has any and `keeps_own` is set.
    async fn fetch_settings(&self, digest: &str, keeps_own: bool) -> Result<()> {
        if self.applier().is_none() {
            return Ok(());
        } else if let Some(known) = self.package().filter(|known| keeps_own || known.0 == digest) {
            self.managed.fetched.send_if_modified(|fetched| fetched.replace(known).is_none());
        } else {
            let mut wire = packed(self.open(&Request::Package).await?.wire);
            let mut package: (String, Package) =
                within(STEP_MAX * 10, "the core", receive(&mut wire, PACKAGE_BYTES_MAX)).await?;
            for secret in package.1.secrets.values_mut() {
                *secret = self.site.sealer()?.seal(secret.as_bytes())?;
            }
            self.managed.fetched.send_replace(Some(Arc::new(package)));
            self.mirrors.lock().iter().for_each(|mirrors| mirrors.wake_for_own_topics(false));
        }
        let (has_mirrors, mut outcomes) = (self.mirrors.lock().is_some(), self.managed.outcome.subscribe());
        if let Some(digest) = self.package().filter(|_| !has_mirrors).map(|known| digest_of(&known.1.settings)) {
            drop(
                timeout(
                    FIRST_ROUND_MAX,
                    outcomes.wait_for(|outcome| outcome.as_ref().is_some_and(|own| own.digest == digest)),
                )
                .await,
            );
        }
        Ok(())
    }

    /// Waits until the site is managed.
    pub(super) async fn keep_applying(&self) {
        let mut changes = self.table.subscribe();
        if self.applier().is_none() && self.package().is_some_and(|known| !known.1.settings.is_empty()) {
            tracing::warn!(
                "this site has settings from its core, but runs without --managed; they stay, and no longer change"
            );
        }
        // Another broker of the site may store the token.
        while self.applier().is_none() && changes.changed().await.is_ok() {}
        let Some(applier) = self.applier() else { return };
        // The failures reach the core and the check as a part of the outcome.
        let job = self.job("managed-settings", "the settings from the core are not applied").telling(Audience::Nobody);
        let job = job.woken_by(self.managed.fetched.subscribe()).woken_by(self.site.host.changes());
        let job = job.pausing(PAUSES[0]).every(PAUSES[1]).retrying(PAUSES[0], PAUSES[1]);
        tokio::join!(job.run_with(|| None, |last, _| self.apply(&*applier, last).boxed()), self.keep_noting_refusals());
    }

    /// `last` is `None` before the first round on this broker.
    async fn apply(&self, applier: &dyn Applier, last: &mut Option<Outcome>) -> Result<Next> {
        if last.is_none() {
            self.table.catch_up().await?;
        }
        let last = last.get_or_insert_default();
        let Some(package) = self.package() else { return Ok(Next::Woken) };
        let mut applied = match self.store_package(&package).await {
            Ok(()) => applier.apply(&self.site.client, &package.1.settings, self).await,
            Err(error) => {
                Applied { failures: vec![format!("the settings cannot be stored: {error}")], ..Applied::default() }
            }
        };
        let digest = digest_of(&package.1.settings);
        if digest != last.digest {
            last.applied = Applied::default();
        }
        let Applied { failures, notes, .. } = &mut last.applied;
        for news in applied
            .failures
            .iter()
            .chain(&applied.notes)
            .filter(|text| !failures.contains(text) && !notes.contains(text))
        {
            tracing::warn!("the settings from the core: {news}");
        }
        // A note stays until the next change, because a value is put back only once.
        notes.retain(|note| !applied.notes.contains(note));
        applied.notes.append(notes);
        *last = Outcome { digest, applied };
        self.managed.outcome.send_replace(Some(last.clone().bounded()));
        match last.applied.failures.first() {
            _ if last.applied.is_pending => Ok(Next::Now),
            Some(failure) => Err(temporary(failure)),
            None => Ok(Next::Woken),
        }
    }

    async fn store_package(&self, package: &(String, Package)) -> Result<()> {
        if let Some(below) = &self.below {
            below.inherit(&package.1.documents).await?;
        }
        let row = rows::put(PACKAGE, package);
        if self.table.rows().get(PACKAGE) != row.1.as_ref() {
            self.table.update(&mut |_| vec![row.clone()]).await?;
        }
        Ok(())
    }

    /// Tells the core about the edges of this regional site, in the ranges of names that have changed. It never returns.
    pub(super) async fn keep_sending_sites(&self) {
        let Some(below) = self.below.as_ref().filter(|_| self.applier().is_some()) else {
            return std::future::pending().await;
        };
        let job = self.site.job("link-sites", "the state of this site's edges cannot be sent to the core");
        let job = job.every(SITES_INTERVAL).retrying(SITES_INTERVAL, STEP_MAX);
        job.run_with(Vec::new, |sent, _| self.send_sites(&**below, sent).boxed()).await;
    }

    async fn send_sites(&self, below: &dyn Below, sent: &mut Vec<SitesBelow>) -> Result<()> {
        let Some(sites) = self.package().and_then(|_| below.sites()) else { return Ok(()) };
        let known = std::mem::take(sent);
        for range in in_ranges(sites) {
            if !known.contains(&range) {
                self.open(&Request::Sites(range.clone())).await?;
            }
            sent.push(range);
        }
        Ok(())
    }
}

/// The names alone decide where most ranges end, so a change of one site sends only its neighbours again.
fn in_ranges(sites: BTreeMap<String, (String, SiteSettings)>) -> Vec<SitesBelow> {
    let (mut ranges, mut range, mut bytes) = (Vec::new(), SitesBelow::default(), 0);
    for (path, site) in sites {
        bytes += encode(&(&path, &site)).len();
        range.sites.insert(path.clone(), site);
        if bytes > SITES_BYTES_MAX || digest_of(&path).bytes().next().is_some_and(|first| first % 16 == 0) {
            ranges.push(SitesBelow { up_to: Some(path.clone()), ..range });
            (range, bytes) = (SitesBelow { after: path, ..SitesBelow::default() }, 0);
        }
    }
    ranges.push(range);
    ranges
}
