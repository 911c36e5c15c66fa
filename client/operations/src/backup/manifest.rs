//! The file that makes a backup complete. Its first line has the format and a digest of the JSON that follows.

use std::ops::Range;

use base64::{Engine, prelude::BASE64_STANDARD};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    bucket::{Catalog, Slices},
    data_file::DataFile,
    periods::Periods,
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
    /// What was deleted before it could be copied, or could not be read.
    #[serde(default)]
    pub(super) losses: Vec<String>,
    /// The topics that are missing because a restore was filling them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) being_restored: Vec<String>,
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
    /// The offsets that the backup lacks because the broker could not read them, in ascending order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreadable: Vec<Range<i64>>,
    /// With such offsets, the last file's `last_crc` is here. Release 0.2.0 then copies the partition again, instead of
    /// building a backup on it that seems complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withheld_crc: Option<u32>,
    /// Recovery points and encrypted backups have none.
    #[serde(default, skip_serializing_if = "Periods::is_empty")]
    pub periods: Periods,
}

impl Partition {
    /// Returns the offset from which the backup itself holds the batches.
    pub fn copied_start(&self) -> i64 {
        self.slices.as_ref().map_or(self.start, |slices| slices.end.max(self.start))
    }

    /// Returns the offset at which copying continues.
    pub fn copied_end(&self) -> i64 {
        let of_files = self.files.last().map_or(self.copied_start(), |last| last.end);
        self.unreadable.last().map_or(of_files, |last| last.end.max(of_files))
    }

    /// Begins with what an earlier backup has of this partition.
    pub fn take_over(&mut self, earlier: &Self) {
        self.files.clone_from(&earlier.files);
        self.unreadable.clone_from(&earlier.unreadable);
        self.periods.clone_from(&earlier.periods);
        if let Some((last, crc)) = self.files.last_mut().filter(|last| last.last_crc == 0).zip(earlier.withheld_crc) {
            last.last_crc = crc;
        }
    }

    /// Forgets the files that end below the start or above `end_max`, and all that is noted about offsets outside of the others.
    pub fn keep_until(&mut self, end_max: i64) {
        let start = self.copied_start();
        self.files.retain(|file| file.end > start && file.end <= end_max);
        let end = self.files.last().map_or(start, |last| last.end);
        self.unreadable.retain(|gap| gap.end > start && gap.end <= end);
        if let Some(first) = self.unreadable.first_mut() {
            first.start = first.start.max(start);
        }
        self.periods.keep_within(&(start..end));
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

    /// Returns a sentence for each topic that has lost records while the backup ran, and for each unreadable range.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.losses.iter().map(|loss| format!("warning: backup {} lacks {loss}", self.number))
    }

    /// Returns whether the brokers could read all records for this backup. [`Self::warnings`] names the others.
    #[doc(hidden)]
    pub fn is_complete(&self) -> bool {
        self.gaps().next().is_none()
    }

    /// Describes each range of offsets that could not be read.
    #[doc(hidden)]
    pub fn gaps(&self) -> impl Iterator<Item = String> {
        self.unreadable().map(|(topic, index, gap)| {
            format!(
                "offsets {} to {} of partition {topic}-{index}, which the broker could not read",
                gap.start,
                gap.end - 1
            )
        })
    }

    fn unreadable(&self) -> impl Iterator<Item = (&str, i32, &Range<i64>)> {
        self.partitions()
            .flat_map(|(topic, index, one)| one.unreadable.iter().map(move |gap| (&*topic.name, index, gap)))
    }

    /// Makes the gaps known to every release that reads the manifest.
    pub(super) fn declare_gaps(&mut self) {
        self.losses.extend(Vec::from_iter(self.gaps()));
        for partition in self.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            if let Some(last) = partition.files.last_mut().filter(|_| !partition.unreadable.is_empty()) {
                partition.withheld_crc = Some(std::mem::take(&mut last.last_crc));
            }
        }
    }

    /// Returns whether the backup has a topic.
    pub fn has_topic(&self, name: &str) -> bool {
        self.topics.iter().any(|topic| topic.name == name)
    }

    /// Returns what can be shown of it.
    pub fn summary(&self) -> Value {
        let groups = self.catalog.encrypted.as_ref().map_or(self.groups.len(), |encrypted| encrypted.groups);
        let mut summary = json!({
            "backup": self.number, "cluster_id": self.cluster_id, "time_ms": self.time_ms,
            "topics": self.topics.len(), "groups": groups, "bytes": self.bytes(),
        });
        if !self.is_complete() {
            let gaps = self.unreadable().map(
                |(topic, index, gap)| json!({"topic": topic, "partition": index, "start": gap.start, "end": gap.end}),
            );
            summary["unreadable"] = gaps.collect();
        }
        summary
    }
}
