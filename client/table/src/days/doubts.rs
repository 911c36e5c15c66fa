//! Finds out which of the new rows a table has already.
//!
//! After a restore, a log uses offsets again that the table has passed. An edge then sends the same records once more, and
//! a producer sends others. The timestamp tells the two apart.

use std::{collections::BTreeMap, ops::RangeInclusive};

use bytes::Bytes;
use tidemark_query::{Row, Value};
use tokio::task::yield_now;

use super::{
    DaySchema, TIMESTAMP_ID,
    reader::DayReader,
    rows::micros,
    schema::{OFFSET_ID, PARTITION_ID, TOPIC_ID},
};
use crate::ExportError;

/// What a doubt takes in its map.
const DOUBT_BYTES: usize = 64;
/// Stands for a missing timestamp.
const UNTIMED: i64 = i64::MIN;

#[derive(Default)]
pub(super) struct Doubts {
    /// The number of each doubt, from 1, by its topic and by its partition, offset and timestamp.
    numbers: BTreeMap<String, BTreeMap<[i64; 3], u32>>,
    is_found: Vec<bool>,
    timestamps: Option<RangeInclusive<i64>>,
}

impl Doubts {
    pub fn bytes(&self) -> usize {
        self.is_found.len() * DOUBT_BYTES
    }

    pub fn timestamps(&self) -> Option<RangeInclusive<i64>> {
        self.timestamps.clone()
    }

    /// Returns the number of a row's doubt. The rows of one record share it.
    pub fn add(&mut self, row: &Row<'_>) -> u32 {
        let timestamp = micros(&row.timestamp());
        let (first, last) = timestamp.map_or((i64::MIN, i64::MAX), |timestamp| (timestamp, timestamp));
        let known = self.timestamps.take().unwrap_or(first..=last);
        self.timestamps = Some(first.min(*known.start())..=last.max(*known.end()));
        let place = [row.partition.into(), row.record.offset, timestamp.unwrap_or(UNTIMED)];
        *self.numbers.entry(row.topic.to_owned()).or_default().entry(place).or_insert_with(|| {
            self.is_found.push(false);
            self.is_found.len() as u32
        })
    }

    /// Whether the table has the row with this number. Zero stands for a row without a doubt.
    pub fn is_found(&self, number: u32) -> bool {
        number > 0 && self.is_found[number as usize - 1]
    }

    pub async fn search(&mut self, schema: &DaySchema, file: Bytes) -> Result<(), ExportError> {
        let mut reader = DayReader::open(schema, file, TIMESTAMP_ID)?;
        let mut visit = |cells: &[(i32, Value<'_>)]| {
            let cell = |wanted| cells.iter().find(|(id, _)| *id == wanted).map(|(_, cell)| cell);
            let integer = |id| cell(id).and_then(Value::integer).unwrap_or(UNTIMED);
            if let Some(Value::Text(topic)) = cell(TOPIC_ID)
                && let Some(numbers) = self.numbers.get(&**topic)
                && let Some(number) = numbers.get(&[PARTITION_ID, OFFSET_ID, TIMESTAMP_ID].map(integer))
            {
                self.is_found[*number as usize - 1] = true;
            }
        };
        while reader.read(&mut visit)? {
            yield_now().await;
        }
        Ok(())
    }
}
