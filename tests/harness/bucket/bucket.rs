//! An empty store for one test.

use std::{collections::BTreeMap, net::SocketAddr, path::Path, process::Command, sync::Arc};

use tempfile::TempDir;
use tidemark_store::{SharedStore, StoreConfig};
use tidemark_system::Random;

use super::{
    Proxy,
    seaweed::{self, BUCKET, KEY_ID, REGION, SECRET},
};
use crate::block_on;

/// A URL that no other test uses. Clones have the same objects.
#[derive(Debug, Clone)]
pub struct Bucket {
    url: String,
    place: Place,
}

#[derive(Debug, Clone)]
enum Place {
    Directory(Arc<TempDir>),
    Server(SocketAddr),
}

impl Default for Bucket {
    fn default() -> Self {
        Self::new()
    }
}

impl Bucket {
    /// Returns [`Self::s3`] if `TIDEMARK_TEST_WEED` is set, and otherwise [`Self::file`].
    pub fn new() -> Self {
        if seaweed::program().is_some() { Self::s3() } else { Self::file() }
    }

    /// Returns a temporary directory.
    pub fn file() -> Self {
        let directory = tempfile::tempdir().unwrap();
        Self { url: format!("file://{}", directory.path().display()), place: Place::Directory(Arc::new(directory)) }
    }

    /// Returns a prefix in the SeaweedFS that all tests of this process share.
    ///
    /// # Panics
    /// If `TIDEMARK_TEST_WEED` does not name its program.
    pub fn s3() -> Self {
        Self::at(seaweed::address())
    }

    /// Returns a prefix on a server that the test has set up.
    pub fn at(server: SocketAddr) -> Self {
        Self { url: format!("s3://{BUCKET}/{:016x}", Random::os().u64()), place: Place::Server(server) }
    }

    /// Starts a proxy, and returns this store as it is reached through the proxy. `self` stays direct.
    ///
    /// # Panics
    /// If this store is a directory.
    pub fn proxied(&self) -> (Self, Proxy) {
        let Place::Server(server) = self.place else { panic!("a proxy needs Bucket::s3") };
        let proxy = Proxy::start(server, self.store());
        (Self { url: self.url.clone(), place: Place::Server(proxy.address()) }, proxy)
    }

    /// Returns the URL, without a slash at its end.
    pub fn url(&self) -> String {
        self.url.clone()
    }

    /// Returns the directory of a `file://` store.
    pub fn path(&self) -> Option<&Path> {
        if let Place::Directory(directory) = &self.place { Some(directory.path()) } else { None }
    }

    /// Returns the complete settings, with dummy keys.
    pub fn config(&self) -> StoreConfig {
        let config = StoreConfig { url: self.url(), ..StoreConfig::default() };
        let Place::Server(server) = self.place else { return config };
        StoreConfig {
            endpoint: Some(format!("http://{server}")),
            region: Some(REGION.to_owned()),
            access_key_id: Some(KEY_ID.to_owned()),
            secret_access_key: Some(SECRET.to_owned()),
            ..config
        }
    }

    /// Returns the variables for a child process. They override a developer's own.
    pub fn env(&self) -> Vec<(&'static str, String)> {
        let Some(endpoint) = self.config().endpoint else { return Vec::new() };
        let variables = [
            ("AWS_ENDPOINT_URL", endpoint.as_str()),
            ("AWS_ENDPOINT_URL_S3", &endpoint),
            ("AWS_REGION", REGION),
            ("AWS_ACCESS_KEY_ID", KEY_ID),
            ("AWS_SECRET_ACCESS_KEY", SECRET),
            ("AWS_SESSION_TOKEN", ""),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ];
        variables.map(|(name, value)| (name, value.to_owned())).into()
    }

    /// Gives a command [`Self::env`] as its only `AWS_…` variables.
    pub fn configure(&self, mut command: Command) -> Command {
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("AWS_")) {
            command.env_remove(name);
        }
        command.envs(self.env());
        command
    }

    /// Opens the store.
    pub fn store(&self) -> SharedStore {
        tidemark_store::open(&self.config()).unwrap()
    }

    /// Returns the sizes of the objects in all folders, by their names. It must be called outside of a runtime.
    pub fn objects(&self) -> BTreeMap<String, u64> {
        let (store, mut prefixes, mut objects) = (self.store(), vec![String::new()], BTreeMap::new());
        while let Some(prefix) = prefixes.pop() {
            let listing = block_on(store.list(prefix.trim_end_matches('/'))).unwrap();
            prefixes.extend(listing.folders.iter().map(|folder| format!("{prefix}{folder}/")));
            objects.extend(listing.objects.iter().map(|object| (format!("{prefix}{}", object.name), object.bytes)));
        }
        objects
    }
}
