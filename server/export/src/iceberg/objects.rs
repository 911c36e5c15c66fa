//! Names the objects of a table, and checks them when it reads them again.
//!
//! ```text
//! metadata/vN.metadata.json       version N; its creation is the commit
//! metadata/version-hint.text      the newest N, for readers of the bare location
//! FOLDER/STEM-vN-DIGITS.ENDING    everything else: it was written for version N, and the digits are a digest of its content
//! ```

use bytes::Bytes;
use tidemark_store::SharedStore;

use crate::{failure::Failure, files::digits_of};

pub(super) const DATA: &str = "data";
pub(super) const MANIFESTS: &str = "manifests";
pub(super) const BIRTHS: &str = "births";
/// Each round lists this folder, so it has only the versions and their states.
pub(super) const METADATA: &str = "metadata";
pub(super) const HINT: &str = "metadata/version-hint.text";

#[derive(Debug, Clone)]
pub(super) struct Objects {
    pub store: SharedStore,
    /// The URL of the store, with which Iceberg's files name the objects.
    pub location: String,
}

pub(super) fn metadata_name(version: u64) -> String {
    format!("{METADATA}/v{version}.metadata.json")
}

/// Takes a name within the folder of the metadata.
pub(super) fn version_of_metadata(name: &str) -> Option<u64> {
    name.strip_prefix('v')?.strip_suffix(".metadata.json")?.parse().ok()
}

/// Returns the version and the digits, unless another program has chosen the name.
pub(super) fn parse(name: &str) -> Option<(u64, &str)> {
    let mut parts = name.rsplit_once('.')?.0.rsplit('-');
    let digits = parts.next().filter(|digits| digits.len() == 24 && u128::from_str_radix(digits, 16).is_ok())?;
    Some((parts.next()?.strip_prefix('v')?.parse().ok()?, digits))
}

impl Objects {
    pub fn new(store: SharedStore) -> Self {
        Self { location: store.url(), store }
    }

    pub fn url_of(&self, name: &str) -> String {
        format!("{}/{name}", self.location)
    }

    /// Stores an object for a version, and returns its URL. `stem` begins with the folder.
    pub async fn add(&self, stem: &str, version: u64, ending: &str, content: Bytes) -> Result<String, Failure> {
        let name = format!("{stem}-v{version}-{}.{ending}", digits_of(&content));
        self.store.put(&name, content).await?;
        Ok(self.url_of(&name))
    }

    /// Reads what [`Self::add`] has stored.
    pub async fn read(&self, url: &str) -> Result<Bytes, Failure> {
        let name = url.strip_prefix(&self.location).and_then(|name| name.strip_prefix('/'));
        let name = name.ok_or_else(|| Failure::new(format!("the table names {url}, which is not one of its files")))?;
        let content = self.store.get(name, None).await?;
        match parse(name) {
            Some((_, digits)) if digits == digits_of(&content) => Ok(content),
            _ => Err(damaged(url, "its content has changed")),
        }
    }
}

pub(super) fn damaged(url: &str, cause: impl std::fmt::Display) -> Failure {
    Failure::new(format!("{url} is damaged: {cause}")).next("restore it from a copy of the table's files")
}
