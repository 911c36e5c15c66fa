//! A certificate directory: `ca/` with the two CAs and the manifest, and one folder for each broker and client.

use std::{
    fs::File,
    path::{Path, PathBuf, absolute},
};

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};

use super::{Manifest, Node, authority::Authority, files, rotation, templates};
use crate::failure::Failure;

pub const DEFAULT_DAYS: u32 = 730;
/// The client that the generated settings make a super user.
pub const ADMIN: &str = "admin";
pub const SERVER_FILE: &str = "server.properties";
pub const CLIENT_FILE: &str = "client.properties";
pub const EXAMPLE_FILE: &str = "client.properties.example";
pub const CA_DIR: &str = "ca";
const MANIFEST_FILE: &str = "cluster.json";

/// An open certificate directory. Other commands wait until it is dropped.
pub struct Store {
    pub dir: PathBuf,
    pub manifest: Manifest,
    /// Signs the certificates of listeners and clients.
    pub(super) ca: Authority,
    /// Signs only the certificates that brokers show each other, so a client can never pose as a broker.
    pub(super) peer_ca: Authority,
    days: u32,
    _lock: File,
}

impl Store {
    /// Fills a new or empty directory. New certificates are valid for `days`.
    pub fn create(dir: &Path, manifest: &Manifest, days: u32) -> Result<Self, Failure> {
        if dir.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
            return Err(Failure::new(format!("{} is not empty", dir.display()))
                .next("name a new directory; `tidemark cert node`, `client` and `renew` work on an existing one"));
        }
        Authority::create(&dir.join(CA_DIR), "ca")?;
        Authority::create(&dir.join(CA_DIR), "peer-ca")?;
        save(dir, manifest)?;
        let mut store = Self::open(dir, days)?;
        // The file has no settings of running brokers.
        store.manifest.nodes.clone_from(&manifest.nodes);
        manifest.nodes.iter().try_for_each(|node| store.write_node(node))?;
        store.add_client(ADMIN, None)?;
        files::write(dir, "ca.pem", &store.trusted("ca")?)?;
        if manifest.nodes.iter().any(|node| node.listener(node.ports.sasl).is_some()) {
            files::write(dir, EXAMPLE_FILE, &templates::password_client(manifest, &store.dir))?;
        }
        Ok(store)
    }

    pub fn open(dir: &Path, days: u32) -> Result<Self, Failure> {
        let ca_dir = dir.join(CA_DIR);
        let _lock = files::lock(&ca_dir).map_err(|cause| {
            Failure::new(format!("cannot open {}: {cause}", ca_dir.display()))
                .next("name the directory that `tidemark cert init` created; it must contain the folder ca")
        })?;
        let path = ca_dir.join(MANIFEST_FILE);
        let manifest = serde_json::from_str(&files::read(&path)?).map_err(|cause| {
            Failure::new(format!("{} is damaged: {cause}", path.display())).next("restore it from a backup")
        })?;
        let [ca, peer_ca] = rotation::signers(&ca_dir)?;
        Ok(Self { dir: dir.canonicalize()?, manifest, ca, peer_ca, days, _lock })
    }

    /// Returns for how many days a new certificate works, which is no longer than its CA does.
    ///
    /// # Errors
    /// A CA has less than a day left.
    pub fn usable_days(&self) -> Result<u32, Failure> {
        match self.ca.days_left.min(self.peer_ca.days_left) {
            ..1 => Err(Failure::new(format!("a CA in {} has expired, or does so within a day", self.dir.display()))
                .next("`tidemark cert rotate --help` shows how to replace the CAs")),
            days_left => Ok(days_left.min(self.days.into()) as u32),
        }
    }

    /// Writes the folder of a broker. It replaces an earlier broker with the same id in the manifest.
    pub fn add_node(&mut self, node: &Node) -> Result<(), Failure> {
        self.manifest.nodes.retain(|other| other.id != node.id);
        self.manifest.nodes.push(node.clone());
        self.write_node(node)?;
        save(&self.dir, &self.manifest)
    }

    pub fn add_client(&mut self, name: &str, install_dir: Option<&Path>) -> Result<(), Failure> {
        let dir = self.dir.join(name);
        self.issue_client(name)?;
        files::write(&dir, "ca.pem", &self.trusted("ca")?)?;
        let settings = templates::certificate_client(&self.manifest, name, &absolute(install_dir.unwrap_or(&dir))?);
        files::write(&dir, CLIENT_FILE, &settings)?;
        self.manifest.clients.push(name.to_owned());
        save(&self.dir, &self.manifest)
    }

    /// Replaces the keys and certificates in a folder. Settings and trusted CAs stay as they are.
    pub fn renew(&self, folder: &str) -> Result<(), Failure> {
        match self.manifest.nodes.iter().find(|node| node.folder == folder) {
            Some(node) => self.issue_node(node),
            None => self.issue_client(folder),
        }
    }

    /// Returns the path that a broker's folder has on the broker's machine.
    pub fn installed(&self, node: &Node) -> PathBuf {
        self.manifest.install_dir.clone().unwrap_or_else(|| self.dir.join(&node.folder))
    }

    fn write_node(&self, node: &Node) -> Result<(), Failure> {
        let dir = self.dir.join(&node.folder);
        self.issue_node(node)?;
        files::write(&dir, "ca.pem", &self.trusted("ca")?)?;
        files::write(&dir, "peer-ca.pem", &self.trusted("peer-ca")?)?;
        if node.current_settings.has_security() {
            return Ok(());
        }
        files::write(&dir, SERVER_FILE, &templates::server(&self.manifest, node, &self.installed(node)))
    }

    fn issue_node(&self, node: &Node) -> Result<(), Failure> {
        let dir = self.dir.join(&node.folder);
        let peer_name = self.manifest.peer_name(node.id)?;
        let peer =
            self.peer_ca.issue(&format!("node-{}", node.id), &[peer_name], &[ServerAuth, ClientAuth], self.days)?;
        files::write(&dir, "peer.pem", &peer)?;
        files::write(&dir, "server.pem", &self.ca.issue(node.host(), &node.hosts, &[ServerAuth], self.days)?)
    }

    fn issue_client(&self, name: &str) -> Result<(), Failure> {
        files::write(&self.dir.join(name), "client.pem", &self.ca.issue(name, &[], &[ClientAuth], self.days)?)
    }
}

fn save(dir: &Path, manifest: &Manifest) -> Result<(), Failure> {
    files::write(&dir.join(CA_DIR), MANIFEST_FILE, &serde_json::to_string_pretty(manifest).map_err(Failure::new)?)
}
