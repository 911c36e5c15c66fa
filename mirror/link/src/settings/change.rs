//! What an operator changes in the documents of a core, and what that means for its sites.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Document, Documents, FROM_ABOVE, SiteSettings, StoredDocument, check_label};
use crate::error::{Result, printable, refused};

/// The size of all documents of a core, with their previous contents.
const DOCUMENTS_BYTES_MAX: usize = 1 << 20;

/// What happens to a document.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SettingsChange {
    /// It gets this content.
    Put(Document),
    /// It returns to its previous content.
    #[default]
    RollBack,
    /// It is removed.
    Remove,
    /// Like `Put`. A core that would show the secrets to its operators does not understand this.
    #[doc(hidden)]
    PutWithSecrets(Document),
    /// It returns to the content of this revision.
    #[doc(hidden)]
    Return(u64),
}

/// The sites that get a change before the others.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub enum FirstSites {
    /// The core chooses this many among those that are online.
    Count(usize),
    /// These sites.
    Named(BTreeSet<String>),
}

/// A change of one document. Start from the default and change fields.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SettingsRequest {
    /// The name of the document.
    pub name: String,
    /// The change.
    pub change: SettingsChange,
    /// The sites that get it first.
    pub first: Option<FirstSites>,
    /// How long they must work with it before it spreads.
    pub wait_ms: u64,
    /// Whether an earlier change that waits for its first sites goes to all.
    pub releases: bool,
    /// Whether the change is made. Otherwise it is only planned.
    pub commits: bool,
}

/// What a request does.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SettingsPlan {
    /// The document before it.
    pub before: StoredDocument,
    /// The document after it.
    pub after: StoredDocument,
    /// The sites that the document selects, or no longer does, as they were before.
    pub sites: BTreeMap<String, SiteSettings>,
}

impl SettingsRequest {
    pub(crate) fn plan(
        &self,
        mut documents: Documents,
        mut sites: BTreeMap<String, SiteSettings>,
    ) -> Result<SettingsPlan> {
        let name = printable(&self.name);
        if name.starts_with(FROM_ABOVE) {
            return Err(refused(format!("the document {name} comes from this site's own core; change it there")));
        } else if check_label("document", &name).is_err() {
            return Err(refused("the name of a document has up to 63 letters, digits, '.', '_' and '-'"));
        }
        let before = documents.0.get(&name).cloned().unwrap_or_default();
        let current = match &self.change {
            SettingsChange::Put(document) | SettingsChange::PutWithSecrets(document) => Some(document.clone()),
            _ if before.revision == 0 => {
                return Err(refused(format!("there is no document {name}; `tidemark edge settings list` shows them")));
            }
            SettingsChange::RollBack | SettingsChange::Return(_) => before.previous.clone(),
            SettingsChange::Remove => None,
        };
        // A content that has reached only the first sites is never returned to.
        let is_new = current != before.current;
        let previous = if is_new && before.first_sites.is_none() { &before.current } else { &before.previous }.clone();
        let is_spreading = is_new || before.first_sites.is_some();
        let versions = [current.as_ref(), before.current.as_ref(), previous.as_ref().filter(|_| is_spreading)];
        sites.retain(|site, own| versions.iter().flatten().any(|document| document.selects(site, &own.labels)));
        let mut after = StoredDocument {
            revision: before.revision + u64::from(is_new),
            current,
            previous,
            first_sites: None,
            wait_ms: 0,
        };
        if let Some(first) = self.first.as_ref().filter(|_| is_spreading && after.current != after.previous) {
            (after.first_sites, after.wait_ms) = (Some(first.choose(&before, &after, &sites)?), self.wait_ms);
        } else if !is_new && !self.releases {
            // A job that applies all files again must not release a change that has failed.
            after = before.clone();
        }
        documents.0.insert(name, after.clone());
        sites.iter().try_for_each(|(site, own)| documents.check(site, &own.labels)).map_err(refused)?;
        if matches!(self.change, SettingsChange::Put(_))
            && serde_json::to_vec(&documents).map_or(0, |json| json.len()) > DOCUMENTS_BYTES_MAX
        {
            return Err(refused(
                "the documents of this core would have over 1 MiB together; remove some, or select more sites with each",
            ));
        }
        Ok(SettingsPlan { before, after, sites })
    }
}

impl FirstSites {
    fn choose(
        &self,
        before: &StoredDocument,
        after: &StoredDocument,
        sites: &BTreeMap<String, SiteSettings>,
    ) -> Result<BTreeSet<String>> {
        let mut able = Vec::new();
        for (site, own) in sites.iter().filter(|(_, own)| own.is_managed) {
            let is_losing = !after.current.as_ref().is_some_and(|one| one.selects(site, &own.labels));
            // A correction goes to the sites that have failed, and a site that only loses the document proves little.
            let rank = (!before.first_sites.as_ref().is_some_and(|first| first.contains(site)), is_losing);
            able.extend(after.changes(site, &own.labels).then_some((rank, site, own.is_online)));
        }
        able.sort_unstable();
        let chosen = match self {
            Self::Count(count) => able
                .iter()
                .filter(|(.., is_online)| *is_online)
                .take(*count)
                .map(|(_, site, _)| (*site).clone())
                .collect(),
            Self::Named(named) => named.clone(),
        };
        match chosen.iter().find(|name| able.iter().all(|(_, site, _)| site != name)) {
            Some(other) => Err(refused(format!(
                "{} cannot go first, because it is no managed site whose settings change",
                printable(other)
            ))),
            None if chosen.is_empty() => {
                Err(refused("no site can go first, because no managed site whose settings change is online"))
            }
            None => Ok(chosen),
        }
    }
}
