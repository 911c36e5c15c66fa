//! Decides where a table may be, and with which settings the broker reaches that place.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use tidemark_server::config::Config;
use tidemark_store::{SharedStore, StoreConfig};

use crate::{Network, failure::Failure};

pub(super) struct Locations {
    network: Arc<dyn Network>,
    /// Its URL is that of the tiered topics, or empty.
    access: StoreConfig,
    data: PathBuf,
}

impl Locations {
    pub fn new(config: &Config, network: Arc<dyn Network>) -> Self {
        Self { network, access: config.store_access.clone(), data: config.storage.dir.clone() }
    }

    /// The settings `tidemark.remote.*` count unless they are those of another cloud.
    pub fn config(&self, location: &str) -> StoreConfig {
        let scheme = |url: &str| url.split_once("://").map(|(scheme, _)| scheme.to_owned());
        let is_foreign = scheme(&self.access.url).is_some_and(|own| own != "file" && Some(own) != scheme(location));
        StoreConfig {
            url: location.to_owned(),
            ..if is_foreign { StoreConfig::default() } else { self.access.clone() }
        }
    }

    pub fn open(&self, location: &str) -> Result<SharedStore, Failure> {
        Ok(self.network.open_store(&self.config(location))?)
    }

    pub fn check(&self, location: &str) -> Result<(), Failure> {
        let (scheme, path) = location.split_once("://").unwrap_or_default();
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-=".contains(&byte);
        let parts = || path.strip_prefix('/').filter(|_| scheme == "file").unwrap_or(path).split('/');
        let tiered = self.access.url.trim_end_matches('/');
        let is_within = |inner: &str, outer: &str| format!("{inner}/").starts_with(&format!("{outer}/"));
        let data = std::path::absolute(&self.data).unwrap_or_else(|_| self.data.clone());
        let cause = if !["s3", "gs", "file"].contains(&scheme) || path.is_empty() {
            "the location must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or file:///PATH".to_owned()
        } else if !path.bytes().all(is_plain) || parts().any(|part| matches!(part, "" | "." | "..")) {
            "the location may have only letters, digits, '.', '_', '-' and '=' between single slashes, and no part '..', \
             because readers disagree about all else"
                .to_owned()
        } else if !tiered.is_empty() && (is_within(location, tiered) || is_within(tiered, location)) {
            format!("the location overlaps {tiered}, which has the tiered topics; choose a folder beside that")
        } else if scheme == "file" && Path::new(path).starts_with(&data) {
            "the location lies in the broker's data directory; choose a folder outside it".to_owned()
        } else {
            return Ok(());
        };
        Err(Failure::new(cause))
    }
}
