//! Finds out which of the new rows a table has already.
//!
//! After a restore, a log uses offsets again that the table has passed. An edge then sends the same records once more, and
//! a producer sends others. The cells tell the two apart.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use bytes::Bytes;
use tidemark_query::{Row, Value};
use tokio::task::yield_now;

use super::{
    DaySchema, TIME_ID,
    cells::{micros, take_row},
    reader::DayReader,
    schema::{OFFSET_ID, PARTITION_ID, TOPIC_ID},
};
use crate::ExportError;

/// What a doubt takes besides its row.
const DOUBT_BYTES: usize = 80;

type Cells<'a, 'b> = &'a [(i32, Value<'b>)];

struct Doubt {
    row: Box<[u8]>,
    /// Whether its record is probably one that the table has, because an edge has sent it again.
    is_resent: bool,
}

#[derive(Default)]
pub(super) struct Doubts {
    /// The rows that were not found yet: by their topic, and by their partition, their offset and the number of their doubt.
    open: BTreeMap<String, BTreeMap<[i64; 3], Doubt>>,
    is_found: Vec<bool>,
    timestamps: Option<RangeInclusive<i64>>,
    bytes: usize,
}

impl Doubts {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn timestamps(&self) -> Option<RangeInclusive<i64>> {
        self.timestamps.clone()
    }

    /// Returns the number of a row's doubt, counted from 1.
    pub fn add(&mut self, row: &Row<'_>, encoded: &[u8], is_resent: bool) -> u32 {
        let own = micros(&row.timestamp()).map_or(i64::MIN..=i64::MAX, |timestamp| timestamp..=timestamp);
        let known = self.timestamps.take().unwrap_or(own.clone());
        self.timestamps = Some(*own.start().min(known.start())..=*own.end().max(known.end()));
        self.is_found.push(false);
        self.bytes += DOUBT_BYTES + encoded.len();
        let key = [row.partition.into(), row.record.offset, self.is_found.len() as i64];
        self.open.entry(row.topic.to_owned()).or_default().insert(key, Doubt { row: encoded.into(), is_resent });
        self.is_found.len() as u32
    }

    /// Whether the table has the row with this number. Zero stands for a row without a doubt.
    pub fn is_found(&self, number: u32) -> bool {
        number > 0 && self.is_found[number as usize - 1]
    }

    pub async fn search(&mut self, schema: &DaySchema, file: Bytes) -> Result<(), ExportError> {
        let mut reader = DayReader::open(schema, file)?;
        while reader.read(&mut |stored| self.compare(schema, stored))? {
            yield_now().await;
        }
        Ok(())
    }

    fn compare(&mut self, schema: &DaySchema, stored: Cells<'_, '_>) {
        let [partition, offset] =
            [PARTITION_ID, OFFSET_ID].map(|id| cell(stored, id).and_then(Value::integer).unwrap_or(-1));
        let Some(Value::Text(topic)) = cell(stored, TOPIC_ID) else { return };
        let Some(open) = self.open.get_mut(&**topic) else { return };
        let is_twin = |_: &_, doubt: &mut Doubt| {
            let new = Vec::from_iter(take_row(schema, &mut &*doubt.row));
            agree(stored, &new) && have_same_fields(schema, stored, &new, doubt.is_resent)
        };
        for ([.., number], _) in open.extract_if([partition, offset, 0]..[partition, offset, i64::MAX], is_twin) {
            self.is_found[number as usize - 1] = true;
        }
    }
}

fn cell<'a, 'b>(cells: Cells<'a, 'b>, wanted: i32) -> Option<&'a Value<'b>> {
    cells.iter().find(|(id, _)| *id == wanted).map(|(_, cell)| cell)
}

/// Whether two rows have the same values in the columns that both have. A new column, a new schema or another setting can
/// change which cells a record has, and its time.
fn agree(stored: Cells<'_, '_>, new: Cells<'_, '_>) -> bool {
    stored.iter().filter(|(id, _)| *id != TIME_ID).all(|(id, own)| match (own, cell(new, *id)) {
        (_, None) => true,
        (Value::Double(own), Some(Value::Double(other))) => own.to_bits() == other.to_bits(),
        (own, Some(other)) => own == other,
    })
}

/// A producer may write a record that only adds or drops a field. A resent record may have other cells for two reasons: it was
/// not decoded whole both times, or it has an empty object whose fields have got columns since.
fn have_same_fields(schema: &DaySchema, stored: Cells<'_, '_>, new: Cells<'_, '_>, is_resent: bool) -> bool {
    let ids = |cells: Cells<'_, '_>| {
        let counted = cells.iter().filter(|(_, cell)| !(is_resent && *cell == Value::Text("{}".into())));
        BTreeSet::from_iter(counted.map(|(id, _)| *id).filter(|id| !schema.is_further(*id)))
    };
    ids(stored) == ids(new) || is_resent && stored.iter().chain(new).any(|(id, _)| schema.has_whole_value(*id))
}
