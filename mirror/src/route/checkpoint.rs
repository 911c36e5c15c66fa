//! The state of a computed route in its compacted topic. Each change is in the same transaction as the rows before it.
//!
//! ```text
//! key: /checkpoint     value: the `Checkpoint` as JSON
//! key: /PART/NUMBER    value: a piece of a part: the follower's state as CBOR, or a pattern's cursors as JSON
//! ```

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tidemark_client::{Client, Cursor, Isolation, Position, Record, wire::topic_pattern::is_pattern};

use super::RouteConfig;
use crate::relay::{error::FlowError, records::RecordRange, state::State};

const CURSORS: &str = "cursors";
const KEY: &str = "/checkpoint";
const VERSION: u32 = 1;
const PIECE_BYTES: usize = 128 << 10;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    version: u32,
    /// The cursor of a route with one topic.
    cursor: String,
    pub missed_offsets: i64,
    /// The number of pieces of each part. Pieces with higher numbers are outdated.
    pieces: BTreeMap<String, usize>,
    /// Where the route continues in each topic.
    #[serde(skip)]
    pub cursors: BTreeMap<Arc<str>, Cursor>,
    /// The follower's state, as it was read.
    #[serde(skip)]
    pub parts: BTreeMap<String, Vec<u8>>,
}

impl Checkpoint {
    /// Returns the last checkpoint, if there is one.
    pub async fn read(client: &Client, route: &RouteConfig) -> Result<Option<Self>, FlowError> {
        let topic = &route.state_topic;
        let mut records = RecordRange::whole(client, topic, 0).await?;
        let mut latest = BTreeMap::new();
        while let Some(Record { key, value, .. }) = records.next().await? {
            // A copy lets go of the whole response.
            latest.insert(key.unwrap_or_default().to_vec(), value.unwrap_or_default().to_vec());
        }
        let Some(json) = latest.remove(KEY.as_bytes()) else { return Ok(None) };
        let invalid =
            || FlowError::Conflict(format!("topic {topic} has an invalid state; remove the route and add it again"));
        Self::decode(&json, latest, &route.source).map(Some).ok_or_else(invalid)
    }

    fn decode(json: &[u8], mut records: BTreeMap<Vec<u8>, Vec<u8>>, source: &str) -> Option<Self> {
        let mut own = serde_json::from_slice::<Self>(json).ok().filter(|own| own.version == VERSION)?;
        for (name, count) in &own.pieces {
            let pieces = (0..*count).map(|number| records.remove(format!("/{name}/{number}").as_bytes()));
            own.parts.insert(name.clone(), pieces.collect::<Option<Vec<_>>>()?.concat());
        }
        let texts = match own.parts.remove(CURSORS) {
            Some(json) => serde_json::from_slice(&json).ok()?,
            None => BTreeMap::from([(source.to_owned(), own.cursor.clone())]),
        };
        own.cursors =
            texts.into_iter().map(|(topic, text)| Some((topic.into(), text.parse().ok()?))).collect::<Option<_>>()?;
        Some(own)
    }

    /// Returns the first checkpoint. A route may have copied single records until its topic's settings changed.
    pub async fn first(client: &Client, route: &RouteConfig) -> Result<Self, FlowError> {
        let copied = State::read(client, &route.state_topic, Isolation::ReadUncommitted).await?;
        let copied = copied.positions_of(&route.target);
        if copied.is_empty() {
            return Ok(Self::default());
        }
        let mut offsets = BTreeMap::from_iter((0..).zip(route.starts.iter().copied()));
        offsets.extend(copied.iter().map(|(partition, position)| (*partition, position.next_offset)));
        let cursor = offsets.into_iter().map(|(partition, offset)| (partition, Position::at(offset))).collect();
        let missed_offsets = copied.iter().flat_map(|(_, position)| position.gaps()).map(|gap| gap.to - gap.from).sum();
        Ok(Self {
            cursors: BTreeMap::from([(route.source.as_str().into(), cursor)]),
            missed_offsets,
            ..Self::default()
        })
    }

    /// Whether it has never been stored.
    pub fn is_new(&self) -> bool {
        self.version == 0
    }

    /// Returns the records that store the checkpoint with the parts that have changed.
    pub fn records(&mut self, source: &str, mut parts: Vec<(&str, Vec<u8>)>, timestamp_ms: i64) -> Vec<Record> {
        let mut texts = BTreeMap::from_iter(self.cursors.iter().map(|(topic, cursor)| (&**topic, cursor.to_string())));
        if is_pattern(source) {
            parts.push((CURSORS, serde_json::json!(texts).to_string().into()));
        } else {
            self.cursor = texts.remove(source).unwrap_or_default();
        }
        let record = |key: String, value| Record {
            offset: -1,
            timestamp_ms,
            key: Some(key.into()),
            value: Some(value),
            headers: Vec::new(),
        };
        let mut records = Vec::new();
        for (name, bytes) in parts {
            let bytes = Bytes::from(bytes);
            self.pieces.insert(name.to_owned(), bytes.len().div_ceil(PIECE_BYTES));
            records.extend(
                bytes
                    .chunks(PIECE_BYTES)
                    .zip(0..)
                    .map(|(piece, number)| record(format!("/{name}/{number}"), bytes.slice_ref(piece))),
            );
        }
        self.version = VERSION;
        records.push(record(KEY.to_owned(), serde_json::json!(self).to_string().into()));
        records
    }
}
