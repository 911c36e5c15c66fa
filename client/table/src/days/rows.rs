//! The rows of many partitions, sorted into days, until they become files.
//!
//! A row is kept as the number of its doubt, the field id and the value of each cell that is not null, and a zero. A day thus
//! takes no memory for the columns that it lacks.

use std::{collections::BTreeMap, ops::RangeInclusive};

use bytes::{Buf, BufMut, Bytes};
use tidemark_query::{Row, Value};

use super::{ColumnType, DayFile, DaySchema, DayWriter, doubts::Doubts};
use crate::{ExportError, Shape, columns::Columns};

/// A day in UTC, counted from 1970. `None` stands for the rows without a credible time, so that a wrong clock does not
/// cause a file for each record.
pub type Day = Option<i32>;

const DAY_MS: i64 = 86_400_000;
/// A device that has lost its clock starts in 1970, in 1980 or on this day, 2000-01-01.
const FIRST_DAY: i64 = 10_957;
/// Each day takes a request, so this many fill it too.
const DAYS_MAX: usize = 400;

#[derive(Default)]
pub struct DayRows {
    schema: DaySchema,
    /// The field ids of the cells that [`Self::add`] gets.
    ids: Vec<i32>,
    days: BTreeMap<Day, Vec<u8>>,
    bytes: usize,
    bytes_max: usize,
    last_day: i64,
    doubts: Doubts,
    /// The table may have the records of the current partition below this offset.
    doubt_end: i64,
    last_record: Option<(i64, i64)>,
}

/// Returns a time in microseconds. A timestamp beyond the year 9999 arrives as an integer of milliseconds.
pub(super) fn micros(time: &Value<'_>) -> Option<i64> {
    match time {
        Value::Integer(ms) => ms.checked_mul(1000),
        _ => time.nanoseconds()?.div_euclid(1000).try_into().ok(),
    }
}

impl DayRows {
    pub fn new(schema: DaySchema, bytes_max: usize, now_ms: i64) -> Self {
        Self { schema, bytes_max, last_day: now_ms.div_euclid(DAY_MS) + 2, ..Self::default() }
    }

    pub fn schema(&self) -> &DaySchema {
        &self.schema
    }

    pub fn is_full(&self) -> bool {
        self.bytes + self.doubts.bytes() >= self.bytes_max || self.days.len() >= DAYS_MAX
    }

    /// Begins the rows of a partition. The table may have those below `doubt_end` already.
    pub fn begin_partition(&mut self, doubt_end: i64) {
        self.doubt_end = doubt_end;
        self.last_record = None;
    }

    /// Returns the offset and the timestamp of the last record of that partition.
    pub fn last_record(&self) -> Option<(i64, i64)> {
        self.last_record
    }

    /// Returns the timestamps, in microseconds, of the rows that the table may have already.
    pub fn doubted_timestamps(&self) -> Option<RangeInclusive<i64>> {
        self.doubts.timestamps()
    }

    /// Drops the doubted rows that a file of the table has.
    pub async fn drop_those_in(&mut self, file: Bytes) -> Result<(), ExportError> {
        self.doubts.search(&self.schema, file).await
    }

    pub(crate) fn set_columns(&mut self, shape: &Shape, columns: &Columns) {
        self.ids = self.schema.adopt(shape, columns);
    }

    pub(crate) fn add(&mut self, row: &Row<'_>, cells: &[Value<'_>]) {
        let day = row.time_ms().map(|ms| ms.div_euclid(DAY_MS)).filter(|day| (FIRST_DAY..=self.last_day).contains(day));
        let out = self.days.entry(day.map(|day| day as i32)).or_default();
        let before = out.len();
        out.put_u32(if row.record.offset < self.doubt_end { self.doubts.add(row) } else { 0 });
        for (id, cell) in self.ids.iter().zip(cells).filter(|(_, cell)| **cell != Value::Null) {
            let is_time = self.schema.column(*id).is_some_and(|column| column.column_type == ColumnType::Timestamptz);
            let time = micros(cell).filter(|_| is_time).map(Value::Integer);
            put_cell(out, *id, if is_time { time.as_ref().unwrap_or(&Value::Null) } else { cell });
        }
        out.put_u16(0);
        self.bytes += out.len() - before;
        self.last_record = Some((row.record.offset, row.record.timestamp_ms));
    }

    /// Turns the rows of the next day into a file.
    pub async fn next_file(&mut self) -> Result<Option<(Day, DayFile)>, ExportError> {
        while let Some((day, rows)) = self.days.pop_first() {
            let mut writer = DayWriter::new(&self.schema, 0);
            let mut rest = &rows[..];
            let mut cells = Vec::new();
            while !rest.is_empty() {
                let doubt = rest.get_u32();
                cells.clear();
                cells.extend(std::iter::from_fn(|| take_cell(&self.schema, &mut rest)));
                if !self.doubts.is_found(doubt) {
                    writer.add(&cells);
                    writer.take_turns().await?;
                }
            }
            if writer.rows() > 0 {
                return Ok(Some((day, writer.finish().await?)));
            }
        }
        Ok(None)
    }
}

fn put_cell(out: &mut Vec<u8>, id: i32, cell: &Value<'_>) {
    let number = match cell {
        Value::Boolean(truth) => u64::from(*truth),
        Value::Integer(number) => number.cast_unsigned(),
        Value::Double(number) => number.to_bits(),
        Value::Text(text) => {
            out.put_u16(id as u16);
            out.put_u32(text.len() as u32);
            return out.put_slice(text.as_bytes());
        }
        Value::Null | Value::Time(_) | Value::Digits(_) | Value::Bytes(_) | Value::Json(_) => return,
    };
    out.put_u16(id as u16);
    out.put_u64(number);
}

/// Returns `None` at the end of a row.
fn take_cell<'a>(schema: &DaySchema, rest: &mut &'a [u8]) -> Option<(i32, Value<'a>)> {
    let id = i32::from(rest.get_u16());
    let cell = match schema.column(id)?.column_type {
        ColumnType::Boolean => Value::Boolean(rest.get_u64() != 0),
        ColumnType::Long | ColumnType::Timestamptz => Value::Integer(rest.get_i64()),
        ColumnType::Double => Value::Double(rest.get_f64()),
        ColumnType::String => {
            let length = rest.get_u32() as usize;
            Value::Text(String::from_utf8_lossy(rest.split_off(..length)?))
        }
    };
    Some((id, cell))
}
