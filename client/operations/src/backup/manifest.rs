//! The file that makes a backup complete. Its first line has the format and a digest of the JSON that follows.

use base64::{Engine, prelude::BASE64_STANDARD};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    bucket::{Catalog, Slices},
    data_file::DataFile,
};

pub(super) const FORMAT: &str = "tidemark-backup 1 ";
pub(super) const OTHERS: &str = "`tidemark backup list` shows the backups, and --backup chooses one";
pub(super) const DAMAGED: &str = "is damaged or incomplete";
pub(super) const LATER_FORMAT: &str = "has a format that only a later release reads";

/// The description of one backup.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// The backups of a directory count from 1.
    pub number: u32,
    /// The id of the cluster.
    pub cluster_id: String,
    /// When the cluster was in this state, in milliseconds since 1970.
    pub time_ms: i64,
    pub(super) id: String,
    /// The metadata records in Base64.
    pub(super) metadata: String,
    /// They are sorted by name.
    pub(super) topics: Vec<Topic>,
    pub(super) groups: Vec<Group>,
    /// What was deleted before it could be copied.
    #[serde(default)]
    pub(super) losses: Vec<String>,
    #[serde(default, skip_serializing_if = "Catalog::is_empty")]
    pub(super) catalog: Catalog,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Topic {
    pub name: String,
    pub id: String,
    pub is_volatile: bool,
    pub partitions: Vec<Partition>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Partition {
    pub start: i64,
    pub end: i64,
    pub files: Vec<DataFile>,
    /// Only a recovery point has these.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slices: Option<Slices>,
}

impl Partition {
    /// Returns the offset from which the backup itself holds the batches.
    pub fn copied_start(&self) -> i64 {
        self.slices.as_ref().map_or(self.start, |slices| slices.end.max(self.start))
    }
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Group {
    pub name: String,
    pub is_queue: bool,
    /// The topic, the partition, the offset and its metadata.
    pub offsets: Vec<(String, i32, i64, String)>,
    /// For a queue: its whole state in Base64, in the order of `offsets`. Release 0.1.1 neither writes nor reads this.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub states: Vec<String>,
}

pub(super) fn uuid(text: &str) -> Uuid {
    text.parse().unwrap_or_default()
}

pub(super) fn sha256(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(digest(&SHA256, bytes))
}

impl Manifest {
    pub(super) fn encode(&self) -> String {
        let body = serde_json::to_string(self).unwrap_or_default();
        format!("{FORMAT}{}\n{body}\n", sha256(body.as_bytes()))
    }

    /// The error continues a sentence that begins with the file's name.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, &'static str> {
        let (head, body) = str::from_utf8(bytes)
            .ok()
            .and_then(|text| text.trim_start_matches('\u{feff}').split_once('\n'))
            .ok_or(DAMAGED)?;
        match head.trim_end().strip_suffix(&sha256(body.trim().as_bytes())).ok_or(DAMAGED)? {
            FORMAT => serde_json::from_str(body).map_err(|_| DAMAGED),
            _ => Err(LATER_FORMAT),
        }
    }

    pub(super) fn topic(&self, name: &str, id: &str) -> Option<&Topic> {
        let place = self.topics.binary_search_by(|topic| topic.name.as_str().cmp(name)).ok()?;
        Some(&self.topics[place]).filter(|topic| topic.id == id)
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = (&Topic, i32, &Partition)> {
        let mut all = Vec::new();
        for topic in &self.topics {
            all.extend((0..).zip(&topic.partitions).map(|(index, partition)| (topic, index, partition)));
        }
        all.into_iter()
    }

    /// Returns whether a cluster has written this as a recovery point.
    pub fn is_recovery_point(&self) -> bool {
        self.catalog.is_owner.is_some()
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &DataFile> {
        self.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|partition| &partition.files)
    }

    /// Returns the size of all batches.
    pub fn bytes(&self) -> u64 {
        self.files().map(|file| file.bytes).sum()
    }

    /// Returns the number of partitions whose older records are in slices, which [`Self::bytes`] does not count.
    pub fn tiered_partitions(&self) -> usize {
        self.partitions().filter(|(.., partition)| partition.slices.is_some()).count()
    }

    /// Returns a sentence for each topic that has lost records while the backup ran.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.losses.iter().map(|loss| format!("warning: backup {} lacks {loss}", self.number))
    }

    /// Returns whether the backup has a topic.
    pub fn has_topic(&self, name: &str) -> bool {
        self.topics.iter().any(|topic| topic.name == name)
    }

    /// Returns what can be shown of it.
    pub fn summary(&self) -> Value {
        let groups = self.catalog.encrypted.as_ref().map_or(self.groups.len(), |encrypted| encrypted.groups);
        json!({
            "backup": self.number, "cluster_id": self.cluster_id, "time_ms": self.time_ms,
            "topics": self.topics.len(), "groups": groups, "bytes": self.bytes(),
        })
    }
}
