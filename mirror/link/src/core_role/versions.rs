//! The earlier versions of each document, and the secrets to which documents refer.
//!
//! A document has only a keyed digest in the place of a secret, so commands and regional sites can show all of it.

use std::collections::{BTreeMap, BTreeSet};

use tidemark_client::{RowChanges, Rows};

use super::{
    Core,
    registry::{SECRET, VERSION},
};
use crate::{
    error::{Result, printable, refused},
    key::digest,
    rows,
    settings::{
        Document, SECRET_KEY_PREFIX, Settings, SettingsChange, SettingsPlan, StoredDocument, Version, references,
    },
};

const VERSIONS_MAX: usize = 20;

fn key(name: &str, revision: u64) -> String {
    format!("{VERSION}{name}/{revision:020}")
}

/// Returns the versions of a document, the newest last. One from before level 3 has no row.
pub(super) fn history(rows: &Rows, name: &str, stored: &StoredDocument) -> Vec<Version> {
    let mut all =
        Vec::from_iter(rows::under::<Version>(rows, &format!("{VERSION}{name}/")).into_iter().map(|(_, one)| one));
    // An earlier document may have had the name.
    all.retain(|one| one.revision <= stored.revision);
    if stored.revision > all.last().map_or(0, |last| last.revision) {
        all.push(Version { revision: stored.revision, document: stored.current.clone(), ..Version::default() });
    }
    if let Some(last) = all.last_mut() {
        last.is_partial = stored.first_sites.is_some();
    }
    all
}

/// Replaces a return to a version by its content, and refuses a rollback that would undo a rollback.
pub(super) fn resolve(
    rows: &Rows,
    name: &str,
    stored: &StoredDocument,
    change: &SettingsChange,
) -> Result<SettingsChange> {
    let all = history(rows, name, stored);
    let with = |document: &Option<Document>| document.clone().map_or(SettingsChange::Remove, SettingsChange::Put);
    let name = printable(name);
    match change {
        SettingsChange::Return(revision) => all.iter().find(|one| one.revision == *revision).map(|one| with(&one.document)).ok_or_else(|| {
            refused(format!("the core does not have revision {revision} of {name}; `tidemark edge settings history {name}` lists them"))
        }),
        SettingsChange::RollBack if all.last().is_some_and(|last| last.is_rollback) => match stored.first_sites {
            Some(_) => Ok(with(&stored.current)),
            None => Err(refused(format!(
                "the last change of {name} was a rollback, and another would bring back what it has removed; choose a version \
                 with --to REVISION, which `tidemark edge settings history {name}` lists"
            ))),
        },
        other => Ok(other.clone()),
    }
}

/// Returns the rows that add a plan's version. `version` says who has made it.
pub(super) fn add(
    rows: &Rows,
    name: &str,
    SettingsPlan { before, after, .. }: &SettingsPlan,
    version: Version,
) -> RowChanges {
    if after.revision == before.revision {
        return Vec::new();
    }
    let mut all = history(rows, name, before);
    all.push(Version { revision: after.revision, document: after.current.clone(), ..version });
    let kept =
        BTreeMap::from_iter(all.iter().rev().take(VERSIONS_MAX).map(|one| rows::put(key(name, one.revision), one)));
    let mut changes = forget(rows, name);
    changes.retain(|(key, _)| !kept.contains_key(key));
    changes.extend(kept.into_iter().filter(|(key, row)| rows.get(key) != row.as_ref()));
    changes
}

/// Returns the deletions of all versions of a document.
pub(super) fn forget(rows: &Rows, name: &str) -> RowChanges {
    let prefix = format!("{VERSION}{name}/");
    rows::range(rows, &prefix).map(|(revision, _)| (format!("{prefix}{revision}"), None)).collect()
}

impl Core {
    /// Replaces the secrets in a document by references, and returns the rows with the sealed secrets.
    pub(super) fn take_secrets(&self, document: &mut Document) -> Result<RowChanges> {
        let (sealer, mut changes) = (self.site.sealer()?, Vec::new());
        for (_, value) in document.settings.values_mut().flatten().filter(|(key, _)| key.starts_with(SECRET_KEY_PREFIX))
        {
            let reference =
                String::from_iter(digest([value, sealer.0.expose()].join("\n").as_bytes()).chars().take(16));
            changes.push(rows::put(format!("{SECRET}{reference}"), &sealer.seal(value.as_bytes())?));
            *value = reference;
        }
        Ok(changes)
    }

    /// Returns the secrets to which a site's settings refer.
    pub(super) fn secrets_for(&self, rows: &Rows, settings: &Settings) -> BTreeMap<String, String> {
        let open = |reference: &String| {
            let sealed: String = rows::get(rows, &format!("{SECRET}{reference}"))?;
            Some((reference.clone(), String::from_utf8(self.site.sealer().ok()?.open(&sealed).ok()?).ok()?))
        };
        references(settings).filter_map(open).collect()
    }

    /// Deletes the secrets to which no document and no version refers.
    pub(super) async fn drop_unused_secrets(&self) -> Result<()> {
        let mut decide = |rows: &Rows| {
            if rows::range(rows, SECRET).next().is_none() {
                return Vec::new();
            }
            let (documents, versions) = (self.documents(rows), rows::under::<Version>(rows, VERSION));
            let stored = documents.0.values().flat_map(|one| [&one.current, &one.previous]);
            let all = stored.chain(versions.iter().map(|(_, one)| &one.document)).flatten();
            let used = BTreeSet::from_iter(all.flat_map(|document| references(&document.settings)).map(String::as_str));
            let unused = rows::range(rows, SECRET).filter(|(reference, _)| !used.contains(reference));
            unused.map(|(reference, _)| (format!("{SECRET}{reference}"), None)).collect()
        };
        Ok(self.registry.update(&mut decide).await?)
    }
}
