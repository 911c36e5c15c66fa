//! The files of an incremental export, which are its only state.
//!
//! ```text
//! TOPIC/TOPIC_ID/PARTITION-START.parquet    START is where the previous file ends, or 0; the footer says where this one does
//! _tidemark/settings-NUMBER.json            the query, the starts and the columns; the highest number counts
//! ```
//!
//! No file is ever replaced, and each name follows from the files before it. Two exports therefore compete for the same name,
//! and the one that loses continues after the other's file.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, ErrorKind, Write},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use tidemark_client::Position;
use tidemark_server::metadata::check_topic_name;
use tidemark_table::{Part, Shape, next_cursor_of};

use super::output::{Draft, create_directory, failed, parent, sync};
use crate::failure::Failure;

pub(super) const VERSION: u32 = 1;

/// What all exports into a directory must agree on.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Settings {
    pub version: u32,
    /// The options that decide the rows, as they were given.
    pub options: BTreeMap<String, String>,
    /// The time at which the first export began, if it had one.
    pub from_ms: Option<i64>,
    /// The first offset of each partition that the first export saw, by the topic's name and id. Others begin at their earliest.
    pub starts: BTreeMap<String, BTreeMap<i32, i64>>,
    /// The columns, once there were records to say which types they have.
    pub columns: Option<Shape>,
}

pub(super) struct Files {
    root: PathBuf,
    own: PathBuf,
}

impl Files {
    pub fn open(root: &Path) -> Result<Self, Failure> {
        let own = root.join("_tidemark");
        create_directory(&own).map_err(failed(root))?;
        Draft::delete_abandoned(&own);
        Ok(Self { root: root.to_owned(), own })
    }

    pub fn draft(&self) -> Result<Draft, Failure> {
        Draft::create(&self.own).map_err(failed(&self.own))
    }

    /// Returns the number of the newest settings, and these.
    pub fn settings(&self) -> Result<(u64, Option<Settings>), Failure> {
        let number = |name: &String| name.strip_prefix("settings-")?.strip_suffix(".json")?.parse::<u64>().ok();
        let Some(number) = names_in(&self.own)?.iter().filter_map(number).max() else { return Ok((0, None)) };
        let path = self.settings_path(number);
        let settings = serde_json::from_slice::<Settings>(&fs::read(&path).map_err(failed(&path))?).ok();
        let unknown = || Failure::new(format!("{} is damaged, or a later release has written it", path.display()));
        Ok((number, Some(settings.filter(|settings| settings.version == VERSION).ok_or_else(unknown)?)))
    }

    /// Returns false if another export has used the number.
    pub fn add_settings(&self, number: u64, settings: &Settings) -> Result<bool, Failure> {
        let (mut draft, path) = (self.draft()?, self.settings_path(number));
        let written = serde_json::to_vec(settings).map_err(io::Error::other).and_then(|json| draft.write_all(&json));
        written.and_then(|()| draft.publish(&path)).map_err(failed(&path))
    }

    fn settings_path(&self, number: u64) -> PathBuf {
        self.own.join(format!("settings-{number:06}.json"))
    }

    /// Returns the directory of a part's topic. A topic that was created again has another one.
    pub fn directory_of(&self, part: &Part) -> Result<PathBuf, Failure> {
        check_topic_name(&part.topic).map_err(Failure::new)?;
        Ok(self.root.join(name_and_id(part)))
    }
}

pub(super) fn name_and_id(part: &Part) -> String {
    format!("{}/{}", part.topic, part.start.topic_id.unwrap_or_default())
}

/// Whether a topic's directory is missing, although an earlier topic with its name has one.
pub(super) fn is_recreated(directory: &Path) -> bool {
    !directory.exists() && names_in(parent(directory)).is_ok_and(|names| !names.is_empty())
}

pub(super) fn path_of(directory: &Path, partition: i32, start: i64) -> PathBuf {
    directory.join(format!("{partition}-{start:020}.parquet"))
}

/// Returns where each partition with a file continues.
pub(super) fn positions_in(directory: &Path) -> Result<BTreeMap<i32, Position>, Failure> {
    let place = |name: &String| {
        let (partition, start) = name.strip_suffix(".parquet")?.split_once('-')?;
        Some((partition.parse().ok()?, start.parse().ok()?))
    };
    let mut places: Vec<(i32, i64)> = names_in(directory)?.iter().filter_map(place).collect();
    if !places.is_empty() {
        // A file of an export that was killed may not be durable yet, and the next one must not outlive it.
        sync(directory).map_err(failed(directory))?;
    }
    places.sort_unstable();
    let last: BTreeMap<i32, i64> = places.into_iter().collect();
    last.into_iter().map(|(partition, start)| Ok((partition, position_after(directory, partition, start)?))).collect()
}

/// Returns where the file with this start ends.
pub(super) fn position_after(directory: &Path, partition: i32, start: i64) -> Result<Position, Failure> {
    let path = path_of(directory, partition, start);
    let cursor = next_cursor_of(&File::open(&path).map_err(failed(&path))?);
    let position = cursor.and_then(|cursor| {
        cursor.position(partition).filter(|next| next.offset > start).ok_or("it was renamed".to_owned())
    });
    let unusable = |cause| Failure::new(format!("the export cannot continue after {}: {cause}", path.display()));
    position.map_err(|cause| unusable(cause).next("restore the file, or delete it to export its records again"))
}

fn names_in(directory: &Path) -> Result<Vec<String>, Failure> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(failed(directory))?,
    };
    entries.map(|entry| Ok(entry.map_err(failed(directory))?.file_name().to_string_lossy().into_owned())).collect()
}
