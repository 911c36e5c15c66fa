//! Documents, and the settings that they give to a site.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::key::digest;

/// A regional site keeps the documents of its core under their names with this prefix.
pub(crate) const FROM_ABOVE: &str = "core/";
pub(crate) const PACKAGE_BYTES_MAX: usize = 4 << 20;
/// The core replaces the value of a key with this prefix by a reference.
#[doc(hidden)]
pub const SECRET_KEY_PREFIX: &str = "secret.";
/// Every site has this label without being given it.
const NAME: &str = "name";

/// The labels of a site.
pub type Labels = BTreeMap<String, String>;
/// The values of items such as `topics.sensors`, by their keys.
pub type Settings = BTreeMap<String, BTreeMap<String, String>>;

/// Settings, and the sites that get them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Document {
    /// A site must have one of the values of each label.
    pub select: BTreeMap<String, Vec<String>>,
    /// The settings.
    pub settings: Settings,
}

/// A document in a core.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredDocument {
    /// Counts its changes, for people. Sites compare contents, because a restored core repeats numbers.
    pub revision: u64,
    /// `None` after a removal.
    pub current: Option<Document>,
    /// What a rollback returns to.
    pub previous: Option<Document>,
    /// While this is set, all other sites keep the previous content.
    pub first_sites: Option<BTreeSet<String>>,
    /// How long those sites must work with the change before it spreads.
    pub wait_ms: u64,
}

/// A content that a document has had.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[doc(hidden)]
pub struct Version {
    pub revision: u64,
    pub document: Option<Document>,
    pub at_ms: Option<i64>,
    pub principal: Option<String>,
    pub is_rollback: bool,
    /// Whether it has reached only its first sites.
    pub is_partial: bool,
}

/// Documents by their names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Documents(pub BTreeMap<String, StoredDocument>);

/// What a managed site gets from its core.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Package {
    pub settings: Settings,
    /// For the edges of a regional site.
    pub documents: Documents,
    /// The secrets of its own settings, by their references. An edge seals them when they arrive.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, String>,
}

/// Returns the values that stand for secrets.
pub(crate) fn references(settings: &Settings) -> impl Iterator<Item = &String> {
    settings.values().flatten().filter(|(key, _)| key.starts_with(SECRET_KEY_PREFIX)).map(|(_, value)| value)
}

pub(crate) fn digest_of(content: &impl Serialize) -> String {
    digest(&serde_json::to_vec(content).unwrap_or_default()).chars().take(16).collect()
}

/// Checks the name and the value of a label that a site is given.
///
/// # Errors
/// The text names the rule.
pub fn check_label(name: &str, value: &str) -> Result<(), String> {
    let is_word =
        |text: &str| (1..=63).contains(&text.len()) && text.chars().all(|c| c.is_alphanumeric() || "._-".contains(c));
    match name {
        NAME => Err("every site has the label name by itself".to_owned()),
        _ if is_word(name) && is_word(value) => Ok(()),
        _ => Err("the name and the value of a label have from 1 to 63 letters, digits, '.', '_' and '-'".to_owned()),
    }
}

impl Document {
    /// `site` has the names of the regional sites before its own, each with a slash.
    pub fn selects(&self, site: &str, labels: &Labels) -> bool {
        let own =
            |name: &str| if name == NAME { site.rsplit('/').next() } else { labels.get(name).map(String::as_str) };
        self.select.iter().all(|(name, values)| values.iter().any(|value| own(name) == Some(value)))
    }
}

impl StoredDocument {
    /// Whether the last change gives a site other settings.
    pub(crate) fn changes(&self, site: &str, labels: &Labels) -> bool {
        let [new, old] = [&self.current, &self.previous]
            .map(|document| Some(&document.as_ref().filter(|one| one.selects(site, labels))?.settings));
        new != old
    }

    /// Returns the content that a site with these labels has now.
    pub fn for_site(&self, site: &str, labels: &Labels) -> Option<&Document> {
        let is_reached = self.first_sites.as_ref().is_none_or(|first| first.contains(site));
        if is_reached { &self.current } else { &self.previous }
            .as_ref()
            .filter(|document| document.selects(site, labels))
    }
}

impl Documents {
    /// Returns the documents that select a site.
    pub fn of<'a>(
        &'a self,
        site: &'a str,
        labels: &'a Labels,
    ) -> impl Iterator<Item = (&'a String, &'a Settings)> + Clone {
        self.0.iter().filter_map(move |(name, stored)| Some((name, &stored.for_site(site, labels)?.settings)))
    }

    /// Merges the settings of a site. The error names two documents that disagree.
    pub fn merged(&self, site: &str, labels: &Labels) -> Result<Settings, String> {
        let (all, mut merged) = (self.of(site, labels), Settings::new());
        check_agreement(site, &all.clone().collect::<Vec<_>>())?;
        for (item, values) in all.flat_map(|(_, settings)| settings) {
            merged.entry(item.clone()).or_default().extend(values.clone());
        }
        Ok(merged)
    }

    /// Fails if documents disagree for a site now, or will once their changes have spread.
    pub fn check(&self, site: &str, labels: &Labels) -> Result<(), String> {
        let coming = self.0.iter().filter(|(_, stored)| stored.first_sites.is_some());
        let coming = coming.filter_map(|(name, stored)| {
            Some((name, &stored.current.as_ref().filter(|one| one.selects(site, labels))?.settings))
        });
        check_agreement(site, &self.of(site, labels).chain(coming).collect::<Vec<_>>())
    }

    /// Returns a digest of what the documents with a prefix give to a site. A core and a regional site compare these.
    pub fn digest_for(&self, prefix: &str, site: &str, labels: &Labels) -> String {
        digest_of(
            &self
                .of(site, labels)
                .filter(|(name, _)| name.starts_with(prefix))
                .map(|(_, settings)| settings)
                .collect::<Vec<_>>(),
        )
    }

    /// Returns the documents as a regional site needs them.
    pub fn below(&self, region: &str) -> Self {
        let within = |sites: &BTreeSet<String>| {
            sites.iter().filter_map(|site| Some(site.strip_prefix(region)?.strip_prefix('/')?.to_owned())).collect()
        };
        let passed = |stored: &StoredDocument| StoredDocument {
            current: stored.current.clone(),
            previous: stored.previous.clone().filter(|_| stored.first_sites.is_some()),
            first_sites: stored.first_sites.as_ref().map(within),
            ..*stored
        };
        Self(self.0.iter().map(|(name, stored)| (name.clone(), passed(stored))).collect())
    }
}

/// Two documents may set different keys of a topic, but a route or a bridge is only ever taken whole.
fn check_agreement(site: &str, all: &[(&String, &Settings)]) -> Result<(), String> {
    let pairs = all.iter().enumerate().flat_map(|(at, one)| all[..at].iter().map(move |other| (other, one)));
    for ((first, one), (second, other)) in pairs.filter(|(one, other)| one.0 != other.0) {
        for (item, values, others) in one.iter().filter_map(|(item, values)| Some((item, values, other.get(item)?))) {
            let key = values.keys().find(|key| others.get(*key).is_some_and(|value| *value != values[*key]));
            if key.is_some() || (item.starts_with("routes.") || item.starts_with("bridges.")) && values != others {
                let key = key.map(|key| format!("{key} in ")).unwrap_or_default();
                return Err(format!(
                    "the documents {first} and {second} both select {site}, and disagree about {key}[{item}]"
                ));
            }
        }
    }
    Ok(())
}
