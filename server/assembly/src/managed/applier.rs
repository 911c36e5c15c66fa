//! Goes through the items of a site's settings. Each step compares the metadata with what is wanted, and notes what it
//! is about to change before it does, so a round can end anywhere and be repeated by any broker.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidemark_client::Client;
use tidemark_link::settings::{Applied, Applier, Notebook, Settings};
use tidemark_server::{auth::Authorizer, node::LocalLink};

use super::{routes::OwnRoute, users::OwnUser};
use crate::failure::Failure;

pub(crate) struct SiteApplier {
    pub broker: LocalLink,
    pub has_mqtt: bool,
    pub authorizer: Option<std::sync::Arc<Authorizer>>,
}

/// What the settings have changed at a site. It is stored, so its names must stay.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Changed {
    /// The value that each key of an item had before.
    pub former: BTreeMap<String, BTreeMap<String, Option<String>>>,
    /// The items as they were last found in place. A difference from these is somebody else's change.
    pub settled: Settings,
    pub routes: BTreeMap<String, OwnRoute>,
    /// The routes whose names have since got other topics, oldest first.
    pub replaced_routes: Vec<(String, OwnRoute)>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub users: BTreeMap<String, OwnUser>,
    /// What each bridge was stored with, and how it was listed then.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub bridges: BTreeMap<String, serde_json::Value>,
}

pub(super) struct Round<'a> {
    pub site: &'a SiteApplier,
    pub client: &'a Client,
    pub settings: &'a Settings,
    pub changed: Changed,
    pub applied: Applied,
    notebook: &'a dyn Notebook,
}

impl Applier for SiteApplier {
    fn apply<'a>(
        &'a self,
        client: &'a Client,
        settings: &'a Settings,
        notebook: &'a dyn Notebook,
    ) -> BoxFuture<'a, Applied> {
        Box::pin(async move {
            let changed = notebook.read().and_then(|json| serde_json::from_value(json).ok()).unwrap_or_default();
            let mut round = Round { site: self, client, settings, changed, applied: Applied::default(), notebook };
            if let Err(failure) = round.run().await {
                round.applied.failures.push(failure.in_one_line());
            }
            round.applied
        })
    }
}

impl Round<'_> {
    async fn run(&mut self) -> Result<(), Failure> {
        let all = self.settings.keys().chain(self.changed.former.keys()).chain(self.changed.routes.keys());
        let all = all.chain(self.changed.users.keys()).chain(self.changed.bridges.keys());
        let mut items = Vec::from_iter(all.cloned().collect::<BTreeSet<_>>());
        if items.is_empty() {
            return Ok(());
        } else if self.site.broker.image().level() < 2 {
            return Err(Failure::new("settings from the core need feature level 2")
                .next("run `tidemark cluster upgrade` at the site"));
        }
        // Topics come before what uses them, and a route that goes may make way for another.
        items.sort_by_key(|item| (!item.starts_with("topics."), self.settings.contains_key(item)));
        for item in items {
            let result = match item.split_once('.') {
                Some(("routes", name)) => self.route(&item, name).await,
                Some(("users", name)) => self.user(&item, name).await,
                Some(("bridges", name)) => self.bridge(&item, name).await,
                _ => self.values(&item).await,
            };
            match (result, self.settings.get(&item)) {
                (Err(failure), _) => self.applied.failures.push(format!("[{item}] {}", failure.in_one_line())),
                (Ok(false), _) => self.applied.is_pending = true,
                (Ok(true), Some(wanted)) => drop(self.changed.settled.insert(item, wanted.clone())),
                (Ok(true), None) => drop(self.changed.settled.remove(&item)),
            }
        }
        self.save().await
    }

    pub fn secret(&self, reference: &str) -> Result<String, Failure> {
        self.notebook.secret(reference).ok_or_else(|| {
            Failure::new("the site has not got the password, which a core gives only to its own edges")
                .next("apply the file at the regional site")
        })
    }

    pub async fn save(&self) -> Result<(), Failure> {
        let content = serde_json::json!(self.changed);
        if self.notebook.read().as_ref() == Some(&content) {
            Ok(())
        } else {
            self.notebook.write(content).await.map_err(Failure::new)
        }
    }

    /// Precedes each change of an item. It is reported if the item was in place as it is wanted.
    pub async fn begin_change(&mut self, item: &str, what: &str) -> Result<(), Failure> {
        if self.changed.settled.remove(item).is_some_and(|settled| self.settings.get(item) == Some(&settled)) {
            self.applied.notes.push(format!("[{item}] somebody at the site had {what}, and that was put back"));
        }
        self.save().await
    }
}
