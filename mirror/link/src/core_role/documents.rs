//! Stores the documents and the labels of a core.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use tidemark_client::{RowChanges, Rows};

use super::{
    Core,
    registry::{DOCUMENT, EdgeRow, LABELS, ROLLOUT},
    rollouts, versions,
};
use crate::{
    error::{Result, refused, temporary},
    host::Caller,
    message::Hello,
    rows,
    settings::{
        Documents, FROM_ABOVE, Labels, Package, Settings, SettingsChange, SettingsPlan, SettingsRequest, Version,
        check_label,
    },
};

const LABELS_MAX: usize = 32;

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

    pub(super) fn settings_of(&self, rows: &Rows, edge: &str) -> Result<Settings> {
        self.documents(rows).merged(edge, &labels_of(rows, edge)).map_err(refused)
    }

    /// Returns what a managed edge must have.
    pub(super) fn package(&self, hello: &Hello) -> Result<Package> {
        if self.site.lacks_documents.load(Ordering::Relaxed) {
            return Err(temporary("the regional site does not have the documents of its own core yet"));
        }
        let rows = self.registry.rows();
        let documents = self.documents(&rows);
        let settings = self.settings_of(&rows, &hello.name)?;
        Ok(Package {
            secrets: self.secrets_for(&rows, &settings),
            settings,
            documents: if hello.is_core { documents.below(&hello.name) } else { Documents::default() },
        })
    }

    /// An older broker of the core would pass nothing on to its edges.
    fn require_level(&self) -> Result<()> {
        let advice = || refused("labels and settings need feature level 2; run `tidemark cluster upgrade` in the core");
        self.site.host.acknowledgements("").map(drop).ok_or_else(advice)
    }

    pub(super) fn require_ownership(&self, what: &str) -> Result<()> {
        let advice = || refused(format!("{what} need feature level 3; run `tidemark cluster upgrade` in the core"));
        self.site.host.has_ownership().then_some(()).ok_or_else(advice)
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

    pub async fn change_settings(&self, mut request: SettingsRequest, caller: &Caller) -> Result<SettingsPlan> {
        self.require_level()?;
        self.catch_up().await?;
        let mut secrets = Vec::new();
        if let SettingsChange::Put(document) | SettingsChange::PutWithSecrets(document) = &mut request.change {
            secrets = self.take_secrets(document)?;
            request.change = SettingsChange::Put(document.clone());
        }
        if !secrets.is_empty() {
            self.require_ownership("passwords in documents")?;
        }
        let (name, sites, mut plan) = (&request.name, self.sites(None), None::<SettingsPlan>);
        let problems = if request.first.is_some() { self.outlines(&sites) } else { BTreeMap::new() };
        let version = Version {
            at_ms: Some(self.site.now_ms()),
            principal: Some(caller.principal.clone()),
            is_rollback: matches!(request.change, SettingsChange::RollBack | SettingsChange::Return(_)),
            ..Version::default()
        };
        let mut decide = |rows: &Rows| {
            let (mut sites, documents) = (sites.clone(), self.documents(rows));
            for (edge, labels) in rows::under(rows, LABELS) {
                sites.entry(edge).and_modify(|own| own.labels = labels);
            }
            let stored = documents.0.get(name).cloned().unwrap_or_default();
            let change = versions::resolve(rows, name, &stored, &request.change)?;
            let new = SettingsRequest { change, ..request.clone() }.plan((*documents).clone(), sites)?;
            // A rollback must not be applied twice.
            if plan.as_ref().is_some_and(|earlier| earlier.before.revision != new.before.revision) {
                return Err(refused(
                    "the document has changed meanwhile; `tidemark edge settings list` shows its state",
                ));
            }
            let plan = plan.insert(new);
            if !request.releases {
                rollouts::check_release(rows, name, plan)?;
            }
            let is_selected = |site: &str, labels| plan.after.current.iter().any(|own| own.selects(site, labels));
            let mut below =
                plan.sites.iter().filter(|(site, own)| site.contains('/') && is_selected(site, &own.labels));
            if let Some((site, _)) = below.next().filter(|_| !secrets.is_empty()) {
                return Err(refused(format!(
                    "passwords do not pass a regional site, so they would not reach {site}; apply the file there"
                )));
            }
            let mut changes = secrets.clone();
            if plan.after.current.is_none() {
                changes.extend(self.forget_removed(rows, name));
            }
            if self.site.host.has_ownership() && plan.after != plan.before {
                changes.extend(versions::add(rows, name, plan, version.clone()));
                let key = format!("{ROLLOUT}{name}");
                changes.push(match plan.after.first_sites {
                    Some(_) => rows::put(key, &self.begin_rollout(rows, name, plan, &problems)),
                    None => (key, None),
                });
            }
            changes.push(rows::put(format!("{DOCUMENT}{name}"), &plan.after));
            Ok(if request.commits { changes } else { Vec::new() })
        };
        rows::update(&self.registry, &mut decide).await?;
        if request.commits {
            self.site.host.audit(caller, "settings for edges changed", name);
            self.drop_unused_secrets().await?;
        }
        Ok(plan.unwrap_or_default())
    }

    /// Only the last removal can be taken back, so removed documents take no room for good.
    fn forget_removed(&self, rows: &Rows, kept: &str) -> RowChanges {
        let documents = self.documents(rows);
        let removed = documents.0.iter().filter(|(name, one)| {
            *name != kept && !name.starts_with(FROM_ABOVE) && one.current.is_none() && one.first_sites.is_none()
        });
        removed
            .flat_map(|(name, _)| [versions::forget(rows, name), vec![(format!("{DOCUMENT}{name}"), None)]].concat())
            .collect()
    }

    /// Returns the versions of a document, the newest last.
    pub async fn history(&self, name: &str) -> Result<Vec<Version>> {
        let documents = self.latest_documents().await?;
        Ok(documents
            .0
            .get(name)
            .map(|stored| versions::history(&self.registry.rows(), name, stored))
            .unwrap_or_default())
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
}
