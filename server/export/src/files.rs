//! The files of an incremental export, which are its only state. `local` and `stored` read and write them.
//!
//! ```text
//! TOPIC/TOPIC_ID/PARTITION-START.parquet    START is where the previous file ends, or 0; the footer says where this one does
//! _tidemark/settings-NUMBER.json            the query, the starts and the columns; the highest number counts
//! _tidemark/births-DIGEST.cbor.gz           the Sparkplug births of a topic, which the settings name
//! ```
//!
//! No file is ever replaced, and each name follows from the files before it. Two exports therefore compete for the same name,
//! and the one that loses continues after the other's file.

use std::{
    collections::BTreeMap,
    io::Write,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use tidemark_client::{Cursor, Position};
use tidemark_storage::metadata::check_topic_name;
use tidemark_table::{Part, Shape};

use crate::failure::Failure;

pub(super) const VERSION: u32 = 1;
pub(super) const OWN_FOLDER: &str = "_tidemark";

/// What all exports into a directory must agree on.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Settings {
    pub version: u32,
    /// The options that decide the rows, as they were given.
    pub options: BTreeMap<String, String>,
    /// The time at which the first export began, if it had one.
    pub from_ms: Option<i64>,
    /// The first offset of each partition that the first export saw, by the topic's name and id. Others begin at their earliest.
    pub starts: BTreeMap<String, BTreeMap<i32, i64>>,
    /// The columns, once there were records to say which types they have.
    pub columns: Option<Shape>,
    /// The file with the Sparkplug births of each topic, by its name and id.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub births: BTreeMap<String, String>,
}

impl Settings {
    pub fn name(number: u64) -> String {
        format!("{OWN_FOLDER}/settings-{number:06}.json")
    }

    /// Returns the number in the name of a file of [`OWN_FOLDER`].
    pub fn number(name: &str) -> Option<u64> {
        name.strip_prefix("settings-")?.strip_suffix(".json")?.parse().ok()
    }

    pub fn parse(json: &[u8], path: &Path) -> Result<Self, Failure> {
        let unknown = || Failure::new(format!("{} is damaged, or a later release has written it", path.display()));
        serde_json::from_slice::<Self>(json).ok().filter(|settings| settings.version == VERSION).ok_or_else(unknown)
    }

    pub fn to_json(&self) -> Result<Vec<u8>, Failure> {
        serde_json::to_vec(self).map_err(Failure::new)
    }
}

/// Where the files are kept. Names and folders are relative to the export's output.
#[allow(async_fn_in_trait, reason = "only our own crates implement it")]
pub trait Files {
    /// A file that has no name yet.
    type Draft: Write;

    /// Returns the path or the URL of a name.
    fn path(&self, name: &str) -> PathBuf;

    fn draft(&self) -> Result<Self::Draft, Failure>;

    /// Returns the number of the newest settings, and these.
    async fn settings(&mut self) -> Result<(u64, Option<Settings>), Failure>;

    /// Returns false if another export has used the number.
    async fn add_settings(&mut self, number: u64, settings: &Settings) -> Result<bool, Failure>;

    async fn read(&self, name: &str) -> Result<Vec<u8>, Failure>;

    /// Adds a file whose name follows from its content, unless that exists.
    async fn add(&self, name: &str, content: Vec<u8>) -> Result<(), Failure>;

    /// Returns where each partition with a file continues. `parts` are the topic's records since the first export began.
    async fn positions(&self, folder: &str, parts: &[Part]) -> Result<BTreeMap<i32, Position>, Failure>;

    /// Whether a topic's folder is missing, although an earlier topic with its name has one.
    async fn is_recreated(&self, folder: &str) -> Result<bool, Failure>;

    /// Gives a file with the records up to `end` its name, unless that is taken.
    async fn publish(&self, draft: Self::Draft, place: Place<'_>, end: Position) -> Result<Published, Failure>;
}

/// Whose file has got a name.
pub enum Published {
    Own,
    /// The file of another export, which ends here.
    Other(Position),
}

/// What the name of a file with records consists of.
#[derive(Clone, Copy)]
pub struct Place<'a> {
    pub folder: &'a str,
    pub partition: i32,
    pub start: i64,
}

impl Place<'_> {
    pub fn name(self) -> String {
        format!("{}/{}-{:020}.parquet", self.folder, self.partition, self.start)
    }

    /// Returns where the file ends, given the cursor in its footer.
    pub fn end(self, cursor: Result<Cursor, String>, path: &Path) -> Result<Position, Failure> {
        let position = cursor.and_then(|cursor| {
            cursor.position(self.partition).filter(|next| next.offset > self.start).ok_or("it was renamed".to_owned())
        });
        let unusable = |cause| Failure::new(format!("the export cannot continue after {}: {cause}", path.display()));
        position.map_err(|cause| unusable(cause).next("restore the file, or delete it to export its records again"))
    }
}

pub(super) fn partition_and_start(name: &str) -> Option<(i32, i64)> {
    let (partition, start) = name.strip_suffix(".parquet")?.split_once('-')?;
    Some((partition.parse().ok()?, start.parse().ok()?))
}

/// Returns the folder of a part's topic. A topic that was created again has another one.
pub(super) fn folder_of(part: &Part) -> Result<String, Failure> {
    check_topic_name(&part.topic).map_err(Failure::new)?;
    Ok(name_and_id(part))
}

pub(super) fn name_and_id(part: &Part) -> String {
    format!("{}/{}", part.topic, part.start.topic_id.unwrap_or_default())
}

/// Returns the digits by which a file is named after its content.
pub(crate) fn digits_of(content: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, content);
    digest.as_ref()[..12].iter().map(|byte| format!("{byte:02x}")).collect()
}
