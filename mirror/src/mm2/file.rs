//! Reads `mm2.properties`. `pair` reads the keys of each ordered pair of clusters.

use std::{collections::BTreeSet, path::Path};

use super::{
    keys,
    pair::Pair,
    properties::{KeyReport, KeyUse, Properties, list},
    providers,
};
use crate::{FlowConfig, flow::heartbeats::HeartbeatConfig};

/// The number of pairs grows with the square of the clusters.
const CLUSTERS_MAX: usize = 100;
const ALIAS_BYTES_MAX: usize = 200;

/// A properties file of MirrorMaker 2.
#[derive(Debug, Clone)]
pub struct MirrorMakerFile {
    /// The enabled flows. There are none if [`Self::errors`] has any.
    pub flows: Vec<FlowConfig>,
    /// The verdict on every key, in the order of the file. Missing keys come first.
    pub keys: Vec<KeyReport>,
    pub(crate) heartbeats: Vec<HeartbeatConfig>,
}

impl MirrorMakerFile {
    /// Reads a file. If `targets` is not empty, only the flows and heartbeats into these clusters are included.
    ///
    /// # Errors
    /// The file cannot be read or does not have the syntax of Java properties. Problems with keys are in
    /// [`Self::keys`].
    pub fn read(path: &Path, targets: &[String]) -> Result<Self, String> {
        Self::parse(&providers::read_file(path)?, targets).map_err(|error| format!("{}: {error}", path.display()))
    }

    pub(super) fn parse(bytes: &[u8], targets: &[String]) -> Result<Self, String> {
        let mut properties = Properties::new(tidemark_properties::parse(bytes).map_err(|error| error.to_string())?);
        providers::resolve(&mut properties);
        let aliases = aliases(&properties);
        if let Some(target) = targets.iter().find(|target| !aliases.contains(target)) {
            return Err(format!("the key clusters does not list {target}"));
        }
        let (mut flows, mut heartbeats) = (Vec::new(), Vec::new());
        for target in aliases.iter().filter(|alias| targets.is_empty() || targets.contains(alias)) {
            for source in aliases.iter().filter(|source| *source != target) {
                let pair = Pair::new(&properties, source, target);
                heartbeats.extend(pair.heartbeats());
                flows.extend(pair.is_enabled().then(|| pair.flow()));
            }
        }
        if flows.is_empty() && !aliases.is_empty() {
            properties.mark_missing(
                "SOURCE->TARGET.enabled",
                "no flow is enabled; set this key to true for two of the clusters",
            );
        }
        let keys = properties.into_reports(|property| keys::explain(property, &aliases));
        let mut file = Self { flows, keys, heartbeats };
        if file.errors().next().is_some() {
            (file.flows, file.heartbeats) = (Vec::new(), Vec::new());
        }
        Ok(file)
    }

    /// Returns the keys for which the file is refused.
    pub fn errors(&self) -> impl Iterator<Item = &KeyReport> {
        self.keys.iter().filter(|key| key.usage >= KeyUse::Unsupported)
    }
}

fn aliases(properties: &Properties) -> Vec<String> {
    let Some(clusters) = properties.get("clusters") else {
        let reason = match properties.get("connector.class") {
            Some(_) => "this file configures a connector; the mirror reads the file of connect-mirror-maker.sh",
            None => "the key is missing; list the cluster aliases, such as clusters = A, B",
        };
        properties.mark_missing("clusters", reason);
        return Vec::new();
    };
    let aliases: BTreeSet<&str> = list(&clusters.value).collect();
    let is_legal = |next: char| next.is_ascii_alphanumeric() || matches!(next, '.' | '_' | '-');
    let problem = match aliases.iter().find(|alias| alias.len() > ALIAS_BYTES_MAX || !alias.chars().all(is_legal)) {
        Some(alias) => format!("the alias {alias:?} cannot be part of a topic name; separate aliases with commas"),
        None if !(2..=CLUSTERS_MAX).contains(&aliases.len()) => format!("list 2 to {CLUSTERS_MAX} cluster aliases"),
        None => {
            properties.mark(clusters, KeyUse::Used, "the cluster aliases");
            return aliases.into_iter().map(str::to_owned).collect();
        }
    };
    properties.mark(clusters, KeyUse::Invalid, &problem);
    Vec::new()
}
