//! Stores the documents and the labels of a core, and lets a change spread once its first sites work with it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt;
use tidemark_client::Rows;
use tidemark_jobs::Next;
use tokio::time::Instant;

use super::{
    Core,
    registry::{DOCUMENT, EdgeRow, LABELS},
};
use crate::{
    error::{Result, refused},
    host::Caller,
    message::Hello,
    rows,
    settings::{
        Documents, FROM_ABOVE, Labels, Package, SettingsPlan, SettingsRequest, SettingsState, StoredDocument,
        check_label,
    },
};

const LABELS_MAX: usize = 32;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The rows of the documents, and what they were parsed into.
pub(super) type Parsed = (Vec<(String, Bytes)>, Arc<Documents>);

pub(super) fn labels_of(rows: &Rows, edge: &str) -> Labels {
    rows::get(rows, &format!("{LABELS}{edge}")).unwrap_or_default()
}

impl Core {
    pub(super) fn documents(&self, rows: &Rows) -> Arc<Documents> {
        let stored: Vec<_> = rows::range(rows, DOCUMENT).map(|(name, row)| (name.to_owned(), row.clone())).collect();
        let mut parsed = self.parsed.lock();
        if stored != parsed.0 {
            *parsed = (stored, Arc::new(Documents(rows::under(rows, DOCUMENT).into_iter().collect())));
        }
        parsed.1.clone()
    }

    pub async fn latest_documents(&self) -> Result<Arc<Documents>> {
        self.registry.catch_up().await?;
        Ok(self.documents(&self.registry.rows()))
    }

    /// Returns what a managed edge must have.
    pub(super) fn package(&self, hello: &Hello) -> Result<Package> {
        let rows = self.registry.rows();
        let documents = self.documents(&rows);
        let settings = documents.merged(&hello.name, &labels_of(&rows, &hello.name)).map_err(refused)?;
        Ok(Package {
            settings,
            documents: if hello.is_core { documents.below(&hello.name) } else { Documents::default() },
        })
    }

    /// An older broker of the core would pass nothing on to its edges.
    fn require_level(&self) -> Result<()> {
        let advice = || refused("labels and settings need feature level 2; run `tidemark cluster upgrade` in the core");
        self.site.host.acknowledgements("").map(drop).ok_or_else(advice)
    }

    /// Returns the row with an edge's labels after a change, in which an empty value removes a label.
    pub(super) fn relabelled(
        &self,
        rows: &Rows,
        edge: &str,
        changes: &Labels,
    ) -> Result<Option<(String, Option<Bytes>)>> {
        let mut labels = labels_of(rows, edge);
        labels.extend(changes.clone());
        labels.retain(|_, value| !value.is_empty());
        labels.iter().try_for_each(|(name, value)| check_label(name, value)).map_err(refused)?;
        self.documents(rows).check(edge, &labels).map_err(refused)?;
        if labels.len() > LABELS_MAX {
            return Err(refused(format!("a site has at most {LABELS_MAX} labels")));
        }
        (!changes.is_empty())
            .then(|| self.require_level().map(|()| rows::put(format!("{LABELS}{edge}"), &labels)))
            .transpose()
    }

    pub async fn label(&self, edge: &str, changes: &Labels, caller: &Caller) -> Result<()> {
        let mut decide =
            |rows: &_| EdgeRow::of(rows, edge).and_then(|_| self.relabelled(rows, edge, changes)).map(Vec::from_iter);
        rows::update(&self.registry, &mut decide).await?;
        self.site.host.audit(caller, "labels of edge changed", edge);
        Ok(())
    }

    pub async fn change_settings(&self, request: &SettingsRequest, caller: &Caller) -> Result<SettingsPlan> {
        self.require_level()?;
        self.catch_up().await?;
        let (sites, mut plan) = (self.sites(None), None::<SettingsPlan>);
        let mut decide = |rows: &Rows| {
            let mut sites = sites.clone();
            for (edge, labels) in rows::under(rows, LABELS) {
                sites.entry(edge).and_modify(|own| own.labels = labels);
            }
            let new = request.plan((*self.documents(rows)).clone(), sites)?;
            // A rollback must not be applied twice.
            if plan.as_ref().is_some_and(|earlier| earlier.before.revision != new.before.revision) {
                return Err(refused(
                    "the document has changed meanwhile; `tidemark edge settings list` shows its state",
                ));
            }
            let row = rows::put(format!("{DOCUMENT}{}", request.name), &plan.insert(new).after);
            // Only the last removal can be taken back, so removed documents take no room for good.
            let documents = self.documents(rows);
            let removed = documents.0.iter().filter(|(name, one)| {
                **name != request.name
                    && !name.starts_with(FROM_ABOVE)
                    && one.current.is_none()
                    && one.first_sites.is_none()
            });
            let forgotten = removed
                .filter(|_| plan.iter().any(|own| own.after.current.is_none()))
                .map(|(name, _)| (format!("{DOCUMENT}{name}"), None));
            Ok(forgotten.chain([row]).filter(|_| request.commits).collect())
        };
        rows::update(&self.registry, &mut decide).await?;
        if request.commits {
            self.site.host.audit(caller, "settings for edges changed", &request.name);
        }
        Ok(plan.unwrap_or_default())
    }

    /// Replaces the documents that this regional site has from its own core.
    pub async fn inherit(&self, Documents(above): &Documents) -> Result<()> {
        if !above.is_empty() {
            self.require_level()?;
        }
        let key = |name: &str| format!("{DOCUMENT}{FROM_ABOVE}{name}");
        let mut decide = |rows: &Rows| {
            let prefix = key("");
            let removed = rows::range(rows, &prefix)
                .filter(|(name, _)| !above.contains_key(*name))
                .map(|(name, _)| (key(name), None));
            removed.chain(above.iter().map(|(name, document)| rows::put(key(name), document))).collect()
        };
        Ok(self.registry.update(&mut decide).await?)
    }

    /// Never returns. Every broker of the core does this, and a restart begins the waiting time again.
    pub(super) async fn spread_changes(&self) {
        let job = self.site.job("link-rollout", "a change of the settings does not get past its first sites");
        job.woken_by(self.registry.subscribe())
            .pausing(CHECK_INTERVAL)
            .run_with(BTreeMap::new, |working, _| self.spread(working).boxed())
            .await;
    }

    /// `working` has the documents with which the first sites work, and since when.
    async fn spread(&self, working: &mut BTreeMap<String, (StoredDocument, Instant)>) -> Result<Next> {
        let documents = self.documents(&self.registry.rows());
        let limited: Vec<_> = documents
            .0
            .iter()
            .filter(|(name, one)| one.first_sites.is_some() && !name.starts_with(FROM_ABOVE))
            .collect();
        working.retain(|name, (known, _)| documents.0.get(name) == Some(known));
        let mut result = Ok(if limited.is_empty() { Next::Woken } else { Next::Now });
        for &(name, document) in &limited {
            let works = |site: &String| {
                let own = self.sites(site.split('/').next()).remove(site);
                own.is_some_and(|own| {
                    own.is_online
                        && own.is_managed
                        && document.changes(site, &own.labels)
                        && matches!(own.state, SettingsState::Applied | SettingsState::None)
                })
            };
            if !document.first_sites.iter().flatten().all(works) {
                working.remove(name);
            } else if working
                .entry(name.clone())
                .or_insert_with(|| (document.clone(), Instant::now()))
                .1
                .elapsed()
                .as_millis()
                >= document.wait_ms.into()
            {
                let row = rows::put(
                    format!("{DOCUMENT}{name}"),
                    &StoredDocument { first_sites: None, wait_ms: 0, ..document.clone() },
                );
                let mut decide = |rows: &Rows| {
                    Vec::from_iter((self.documents(rows).0.get(name) == Some(document)).then(|| row.clone()))
                };
                match self.registry.update(&mut decide).await {
                    Ok(()) => {
                        tracing::info!(document = name, "the first sites work with the change, so it goes to all")
                    }
                    Err(error) => result = Err(error.into()),
                }
            }
        }
        result
    }
}
