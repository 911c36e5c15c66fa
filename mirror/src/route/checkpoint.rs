//! The state of a computed route in its compacted topic. Each change is in the same transaction as the rows before it.
//!
//! ```text
//! key: /checkpoint     value: the `Checkpoint` as JSON
//! key: /PART/NUMBER    value: a piece of a part of the follower's state, which is CBOR
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tidemark_client::{Client, Record};

use crate::relay::{error::FlowError, records::RecordRange};

const KEY: &str = "/checkpoint";
const VERSION: u32 = 1;
const PIECE_BYTES: usize = 128 << 10;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    version: u32,
    /// Where the route continues. It is empty before the first commit.
    pub cursor: String,
    pub missed_offsets: i64,
    /// The number of pieces of each part. Pieces with higher numbers are outdated.
    pieces: BTreeMap<String, usize>,
}

impl Checkpoint {
    /// Returns the last checkpoint with its parts.
    pub async fn read(client: &Client, topic: &str) -> Result<(Self, Vec<(String, Vec<u8>)>), FlowError> {
        let (mut records, mut latest) = (RecordRange::whole(client, topic, 0).await?, BTreeMap::new());
        while let Some(Record { key, value, .. }) = records.next().await? {
            // A copy lets go of the whole response.
            latest.insert(key.unwrap_or_default().to_vec(), value.unwrap_or_default().to_vec());
        }
        let Some(json) = latest.remove(KEY.as_bytes()) else { return Ok(Default::default()) };
        let mut read = || {
            let checkpoint = serde_json::from_slice::<Self>(&json).ok().filter(|own| own.version == VERSION)?;
            let mut parts = Vec::new();
            for (name, count) in &checkpoint.pieces {
                let pieces = (0..*count).map(|number| latest.remove(format!("/{name}/{number}").as_bytes()));
                parts.push((name.clone(), pieces.collect::<Option<Vec<_>>>()?.concat()));
            }
            Some((checkpoint, parts))
        };
        read().ok_or_else(|| {
            FlowError::Conflict(format!("topic {topic} has an invalid state; remove the route and add it again"))
        })
    }

    /// Returns the records that store the checkpoint with the parts that have changed.
    pub fn records(&mut self, parts: Vec<(&str, Vec<u8>)>, timestamp_ms: i64) -> Vec<Record> {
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
