//! What the writer stores with each version of a table, as JSON. It commits together with the rows.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use tidemark_client::{
    Position,
    wire::{route_sources::RouteSources, topic_pattern},
};
use tidemark_table::days::DaySchema;
use uuid::Uuid;

/// The format of the state.
pub(super) const FORMAT: u32 = 1;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    pub format: u32,
    /// The id of the cluster that writes the table.
    pub cluster: String,
    /// Each definition that has written the table. Only the last may go on.
    pub writers: Vec<Uuid>,
    pub schema: DaySchema,
    /// The number of rows with a value in `_raw`.
    pub misfits: u64,
    /// The number of records that could not be decoded, and the place of one with the cause.
    pub undecoded: u64,
    pub undecoded_example: String,
    pub positions: Positions,
    /// The deletions of topics up to this time are accounted for.
    pub deletions_seen_ms: i64,
    /// The files of the first mark's snapshot and all later files are kept.
    pub marks: Vec<Mark>,
}

/// How far the table has each topic that it has ever read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Positions(pub(super) Arc<BTreeMap<String, Topic>>);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Topic {
    pub id: Uuid,
    pub partitions: BTreeMap<i32, Place>,
    /// The epoch of the last restore that the positions allow for, or 0.
    pub restored_epoch: i32,
    /// The URL of its Sparkplug births.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub births: Option<String>,
    /// Whether its deletion has been reported.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_deleted: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Place {
    /// The next offset to read, and a leader epoch in which the log has reached it.
    pub offset: i64,
    pub epoch: Option<i32>,
    /// No row with this topic's name and this partition has this offset or a higher one.
    pub rows_end: i64,
    /// The same for the rows of earlier topics with this name.
    pub earlier_end: i64,
    /// The number of offsets that were lost before they were read.
    pub missed: i64,
    /// The offsets and the checksums of some records that the table has, oldest first. See `anchors.rs`.
    pub anchors: Vec<(i64, u32)>,
}

/// A snapshot from which on the sweep keeps files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mark {
    pub version: u64,
    pub at_ms: i64,
    pub manifest_list: String,
}

impl Topic {
    pub fn position(&self, partition: i32) -> Position {
        let place = self.partitions.get(&partition);
        Position {
            topic_id: Some(self.id),
            offset: place.map_or(0, |place| place.offset),
            leader_epoch: place.and_then(|place| place.epoch),
        }
    }
}

impl Positions {
    /// Returns the next offset that the table reads in a partition of the topic with this id.
    pub fn offset(&self, topic: &str, id: Uuid, partition: i32) -> i64 {
        self.0.get(topic).filter(|topic| topic.id == id).map_or(0, |topic| topic.position(partition).offset)
    }

    /// Whether the table knows of the topic with this id.
    pub fn knows(&self, topic: &str, id: Uuid) -> bool {
        self.0.get(topic).is_some_and(|topic| topic.id == id)
    }

    /// Whether a topic of the pattern has gone, and the table has not noted that yet.
    pub fn has_gone_topic(&self, pattern: &str, present: &RouteSources) -> bool {
        self.gone(pattern, present).next().is_some()
    }

    pub(super) fn gone<'a>(
        &'a self,
        pattern: &'a str,
        present: &'a RouteSources,
    ) -> impl Iterator<Item = (&'a String, &'a Topic)> {
        self.0.iter().filter(|(name, known)| {
            let is_there = present.topics.get(*name).is_some_and(|topic| topic.id == known.id);
            let is_wanted = topic_pattern::matches(pattern, name) && !present.forbidden.contains_key(*name);
            is_wanted && !is_there && !known.is_deleted
        })
    }

    /// Whether the table has read a topic with this name.
    pub fn has(&self, topic: &str) -> bool {
        self.0.contains_key(topic)
    }

    pub(super) fn topic(&mut self, name: &str) -> &mut Topic {
        Arc::make_mut(&mut self.0).entry(name.to_owned()).or_default()
    }
}
