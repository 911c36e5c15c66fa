//! The state of the settings at every site below a core. A regional site reports that of its own edges, which is stored
//! beside its presence under `REGION/`.

use std::collections::BTreeMap;

use tidemark_client::wire::edge::is_label;

use super::{
    Core,
    documents::labels_of,
    presence::Presence,
    registry::{EDGE, EdgeRow},
};
use crate::{
    error::{Result, refused},
    message::SitesBelow,
    rows,
    settings::{Documents, FROM_ABOVE, Labels, Settings, SettingsState, SiteSettings, digest_of},
};

/// What one regional site may make its core store.
const SITES_MAX: usize = 10_000;
const ROW_BYTES_MAX: usize = 8 << 10;

const KEPT: &str = "its settings differ from the documents of the restored core; apply the current files, and then run `tidemark backup confirm`";

fn of_edge(
    documents: &Documents,
    name: &str,
    labels: Labels,
    last: Option<&Presence>,
    is_restored: bool,
) -> SiteSettings {
    let names: Vec<_> = documents.of(name, &labels).map(|(name, _)| name.clone()).collect();
    let is_managed = last.is_some_and(|last| last.hello.is_managed);
    let (merged, outcome) = (documents.merged(name, &labels), last.and_then(|last| last.settings.as_ref()));
    let current =
        outcome.filter(|outcome| merged.as_ref().is_ok_and(|merged: &Settings| digest_of(merged) == outcome.digest));
    let mut applied = current.map(|outcome| outcome.applied.clone()).unwrap_or_default();
    applied.failures.extend(merged.err());
    applied.failures.extend((is_restored && outcome.is_some() && current.is_none()).then(|| KEPT.to_owned()));
    let state = match () {
        () if !applied.failures.is_empty() => SettingsState::Failed,
        () if is_managed && (current.is_none() || applied.is_pending) => SettingsState::Pending,
        () if names.is_empty() => SettingsState::None,
        () if is_managed => SettingsState::Applied,
        () => last.map_or(SettingsState::Pending, |_| SettingsState::Unmanaged),
    };
    SiteSettings {
        labels,
        is_online: false,
        is_managed,
        state,
        documents: names,
        failures: applied.failures,
        notes: applied.notes,
    }
}

impl Core {
    /// Describes one edge or all, with the sites below them. Revoked edges have only their labels.
    pub(super) fn sites(&self, edge: Option<&str>) -> BTreeMap<String, SiteSettings> {
        let (brokers, rows) = (self.brokers(), self.registry.rows());
        let edges = edge.map_or_else(
            || rows::under(&rows, EDGE),
            |name| Vec::from_iter(EdgeRow::of(&rows, name).map(|row| (name.to_owned(), row))),
        );
        let (documents, edges): (_, Vec<_>) = (
            self.documents(&rows),
            edges.into_iter().map(|(name, row)| (labels_of(&rows, &name), name, row)).collect(),
        );
        let harms = self.harms(&rows);
        drop(rows);
        let mut sites = BTreeMap::new();
        for (labels, name, row) in edges {
            let last = self.presence(&name).filter(|_| row.is_member());
            let is_online = last.as_ref().is_some_and(|last| last.is_online(&brokers));
            let own = match row.is_revoked {
                true => SiteSettings { labels, ..SiteSettings::default() },
                false => SiteSettings {
                    is_online,
                    ..of_edge(&documents, &name, labels, last.as_ref(), self.site.host.has_unconfirmed_restore())
                },
            };
            let is_region = last.is_some_and(|last| last.hello.is_managed && last.hello.is_core);
            let below = if is_region { rows::under(&self.presences.rows(), &format!("{name}/")) } else { Vec::new() };
            for (path, (digest, mut site)) in below as Vec<(String, (String, SiteSettings))> {
                let path = format!("{name}/{path}");
                if digest != documents.digest_for("", &path, &site.labels) {
                    (site.state, site.failures, site.notes) = (SettingsState::Pending, Vec::new(), Vec::new());
                }
                site.documents = documents.of(&path, &site.labels).map(|(name, _)| name.clone()).collect();
                site.is_online &= is_online;
                sites.insert(path, site);
            }
            sites.insert(name, own);
        }
        for (site, harm) in harms {
            if let Some(own) = sites.get_mut(&site) {
                own.state = SettingsState::Failed;
                own.failures.push(harm);
            }
        }
        sites
    }

    /// Returns all sites as this regional site reports them, unless the documents have changed meanwhile.
    pub fn sites_for_own_core(&self) -> Option<BTreeMap<String, (String, SiteSettings)>> {
        let documents = || self.documents(&self.registry.rows());
        let (before, sites) = (self.readiness.now().ok().map(|()| documents())?, self.sites(None));
        let with_digest = |(path, site): (String, SiteSettings)| {
            (path.clone(), (before.digest_for(FROM_ABOVE, &path, &site.labels), site.bounded()))
        };
        (documents() == before).then(|| sites.into_iter().map(with_digest).collect())
    }

    /// Stores a report of a regional site.
    pub(super) async fn take_sites(&self, region: &str, SitesBelow { after, up_to, sites }: SitesBelow) -> Result<()> {
        let prefix = format!("{region}/");
        let is_path = |path: &String| path.len() <= 1024 && path.split('/').all(is_label);
        let new: Vec<_> = sites
            .iter()
            .map(|(path, (digest, site))| rows::put(format!("{prefix}{path}"), &(digest, site.clone().bounded())))
            .collect();
        if !sites.keys().all(is_path) || new.iter().flat_map(|(_, row)| row).any(|row| row.len() > ROW_BYTES_MAX) {
            return Err(refused("the report about the sites is invalid"));
        }
        let mut decide = |rows: &tidemark_client::Rows| {
            let known = rows::range(rows, &prefix).map(|(path, _)| path).filter(|path| !sites.contains_key(*path));
            let (gone, others): (Vec<_>, Vec<_>) =
                known.partition(|path| **path > *after && up_to.as_ref().is_none_or(|last| **path <= **last));
            if others.len() + sites.len() > SITES_MAX {
                return Err(refused(format!("a regional site can report at most {SITES_MAX} sites")));
            }
            let changed = new.iter().filter(|(key, row)| rows.get(key) != row.as_ref()).cloned();
            Ok(gone.into_iter().map(|path| (format!("{prefix}{path}"), None)).chain(changed).collect())
        };
        rows::update(&self.presences, &mut decide).await
    }
}
