//! `meta.properties` records the owner and format of a data directory. It has Kafka's keys and some `tidemark.*` keys.

use std::{ops::RangeInclusive, path::Path};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

use uuid::Uuid;

use super::whole_file;
use crate::{
    metadata::{Format, Release, first_release},
    os::{
        disk::{OpenMode, SharedDisk},
        random::Random,
    },
    raft::error::StorageError,
};

const FILE: &str = "meta.properties";
/// The formats of the directory as a whole: its layout, journal and segments. 1 was never released. 3 adds the level of
/// `tidemark.version`, and so keeps out the releases that would not look at it.
const FORMATS: RangeInclusive<u32> = 2..=3;

/// The contents of `meta.properties`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetaProperties {
    /// The cluster id in Kafka's format (22 characters of base64url). Empty until the cluster is formed.
    pub cluster_id: String,
    /// The broker that owns the directory.
    pub node_id: i32,
    /// The id of this directory, as 22 characters of base64url.
    pub directory_id: String,
    /// The initial voters of the metadata quorum with their directory ids. Empty for a standalone broker.
    pub quorum: Vec<(i32, String)>,
    /// The incarnation of the local metadata replica: 0 for an initial voter, and higher after a lost disk.
    pub incarnation: u32,
    /// How often an operator recovered the cluster after it had lost a majority.
    pub recovery: u32,
    /// While a cluster recovery is unfinished, the value that `recovery` will have afterwards.
    pub recovering: Option<u32>,
    /// The highest level of `tidemark.version` that the broker has seen. The directory may hold its formats.
    pub level: i16,
}

/// Separates the cluster id from the recovery count in a cluster name.
const RECOVERY_MARK: char = '#';

/// Generates a random id in Kafka's format.
pub fn random_id(random: &Random) -> String {
    URL_SAFE_NO_PAD.encode(random.uuid().as_bytes())
}

/// Generates the incarnation for a replacement metadata replica. It is never 0, which initial voters use.
pub fn random_incarnation(random: &Random) -> u32 {
    (random.u64() as u32).max(1)
}

impl MetaProperties {
    /// Reads the properties of an existing directory.
    ///
    /// # Errors
    /// Fails on an I/O error or if the file is invalid.
    pub fn of(disk: &SharedDisk, dir: &Path) -> Result<Self, StorageError> {
        Self::read(disk, &dir.join(FILE))
    }

    /// Whether `dir` contains a `meta.properties` file.
    pub fn are_in(disk: &SharedDisk, dir: &Path) -> bool {
        disk.exists(&dir.join(FILE))
    }

    /// The cluster name that brokers use among themselves. It includes the recovery count, so a directory from before a
    /// recovery belongs to a different cluster.
    pub fn cluster_name(&self) -> String {
        match self.recovery {
            0 => self.cluster_id.clone(),
            times => format!("{}{RECOVERY_MARK}{times}", self.cluster_id),
        }
    }

    /// Whether `name` is the same cluster after a recovery that did not include this directory.
    pub fn was_left_out_of(&self, name: &str) -> bool {
        let mut other = self.clone();
        other.set_cluster_name(name);
        other.cluster_id == self.cluster_id && other.recovery > self.recovery
    }

    /// Sets the cluster id and the recovery count from a cluster name.
    pub(in crate::raft) fn set_cluster_name(&mut self, name: &str) {
        let parts = name.split_once(RECOVERY_MARK).and_then(|(id, times)| Some((id, times.parse().ok()?)));
        let (id, recovery) = parts.unwrap_or((name, 0));
        (self.cluster_id, self.recovery) = (id.to_owned(), recovery);
    }

    /// The directory id as a UUID.
    ///
    /// # Errors
    /// Fails if the id is malformed.
    pub fn directory_uuid(&self) -> Result<Uuid, StorageError> {
        let bytes = URL_SAFE_NO_PAD.decode(&self.directory_id).ok();
        bytes.and_then(|bytes| Uuid::from_slice(&bytes).ok()).ok_or_else(|| StorageError::Properties {
            path: FILE.into(),
            what: format!("directory.id={} is not a valid id", self.directory_id),
        })
    }

    /// Reads the file, or creates it for a standalone broker or for one that is waiting to join a cluster.
    ///
    /// # Errors
    /// Fails on an I/O error, for another node's directory, for a newer format, or if a key is missing.
    pub(in crate::raft) fn load_or_create(
        disk: &SharedDisk,
        dir: &Path,
        (node_id, standalone): (i32, bool),
        random: &Random,
    ) -> Result<Self, StorageError> {
        let path = dir.join(FILE);
        if !disk.exists(&path) {
            let cluster_id = if standalone { random_id(random) } else { String::new() };
            let directory_id = random_id(random);
            let (quorum, incarnation, recovery, recovering) = (Vec::new(), 0, 0, None);
            let fresh = Self { cluster_id, node_id, directory_id, quorum, incarnation, recovery, recovering, level: 0 };
            fresh.write(disk, dir)?;
            return Ok(fresh);
        }
        let found = Self::read(disk, &path)?;
        if found.node_id != node_id {
            return Err(StorageError::OtherNode { path, found: found.node_id, expected: node_id });
        }
        Ok(found)
    }

    fn read(disk: &SharedDisk, path: &Path) -> Result<Self, StorageError> {
        let file = StorageError::at(path, disk.open(path, OpenMode::Read))?;
        let len = StorageError::at(path, file.size())?.min(64 * 1024);
        let mut bytes = vec![0; len as usize];
        StorageError::at(path, file.read_exact_at(&mut bytes, 0))?;
        let damaged = |what: String| StorageError::Properties { path: path.to_path_buf(), what };
        let text = String::from_utf8(bytes).map_err(|_| damaged("it is not text".into()))?;
        let value = |key: &str| {
            let line = text.lines().find_map(|line| line.trim().strip_prefix(key)?.trim_start().strip_prefix('='));
            line.map(|value| value.trim().to_owned()).ok_or_else(|| damaged(format!("it has no {key}")))
        };
        let format: u32 =
            value("tidemark.format")?.parse().map_err(|_| damaged("tidemark.format is not a number".into()))?;
        let level = value("tidemark.version").map_or(Ok(0), |level| level.parse());
        let level = level.map_err(|_| damaged("tidemark.version is not a number".into()))?;
        if level > Release::OWN.level_max {
            let needed = value("tidemark.release.min")?;
            return Err(StorageError::NewerLevel { path: path.to_path_buf(), level, needed });
        }
        if format < *FORMATS.start() {
            return Err(StorageError::OlderFormat { path: path.to_path_buf(), found: format, known: *FORMATS.start() });
        }
        if format > *FORMATS.end() {
            return Err(StorageError::NewerFormat { path: path.to_path_buf(), found: format, known: *FORMATS.end() });
        }
        let node_id = value("node.id")?.parse().map_err(|_| damaged("node.id is not a number".into()))?;
        // A standalone broker does not have this key.
        let quorum = value("tidemark.quorum").unwrap_or_default();
        let quorum =
            parse_quorum(&quorum).ok_or_else(|| damaged("tidemark.quorum is not a list of ID:DIRECTORY".into()))?;
        let number = |key: &str| match value(key) {
            Ok(text) => text.parse().map_err(|_| damaged(format!("{key} is not a number"))),
            Err(_) => Ok(0),
        };
        let (incarnation, recovery) = (number("tidemark.incarnation")?, number("tidemark.recovery")?);
        let recovering = Some(number("tidemark.recovering")?).filter(|times| *times > 0);
        let (cluster_id, directory_id) = (value("cluster.id")?, value("directory.id")?);
        Ok(Self { cluster_id, node_id, directory_id, quorum, incarnation, recovery, recovering, level })
    }

    pub(in crate::raft) fn write(&self, disk: &SharedDisk, dir: &Path) -> Result<(), StorageError> {
        let mut text = format!(
            "version=1\ncluster.id={}\nnode.id={}\ndirectory.id={}\ntidemark.format={}\n",
            self.cluster_id,
            self.node_id,
            self.directory_id,
            Format::Directory.newest_at(self.level)
        );
        if let Some(release) = first_release(self.level).filter(|_| self.level > 0) {
            text.push_str(&format!("tidemark.version={}\ntidemark.release.min={release}\n", self.level));
        }
        if !self.quorum.is_empty() || self.incarnation > 0 {
            let quorum = self.quorum.iter().map(|(id, directory)| format!("{id}:{directory}"));
            let (quorum, incarnation) = (quorum.collect::<Vec<_>>().join(","), self.incarnation);
            text.push_str(&format!("tidemark.quorum={quorum}\ntidemark.incarnation={incarnation}\n"));
        }
        if self.recovery > 0 {
            text.push_str(&format!("tidemark.recovery={}\n", self.recovery));
        }
        if let Some(times) = self.recovering {
            text.push_str(&format!("tidemark.recovering={times}\n"));
        }
        whole_file::replace(disk, &dir.join(FILE), text.as_bytes())
    }
}

/// `1:directory,2:directory,…`
fn parse_quorum(text: &str) -> Option<Vec<(i32, String)>> {
    let one = |one: &str| {
        let (id, directory) = one.split_once(':')?;
        Some((id.parse().ok()?, directory.to_owned()))
    };
    text.split(',').filter(|one| !one.is_empty()).map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_format_has_a_first_level() {
        Format::Directory.assert_lists(|format| FORMATS.contains(&format.into()));
    }
}
