//! The rows of many partitions, sorted into days, until they become files.

use std::{collections::BTreeMap, ops::RangeInclusive};

use bytes::{Buf, BufMut, Bytes};
use tidemark_query::{Row, Value};

use super::{
    DayFile, DaySchema, DayWriter,
    cells::{put_row, take_row},
    doubts::Doubts,
};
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
    /// Each row follows the number of its doubt.
    days: BTreeMap<Day, Vec<u8>>,
    bytes: usize,
    bytes_max: usize,
    last_day: i64,
    doubts: Doubts,
    /// The table may have the records of the current partition below this offset.
    doubt_end: i64,
    /// From this offset on, such a record is probably one that an edge has sent again.
    resent_from: i64,
    last_offset: Option<i64>,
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

    /// Begins the rows of a partition. The table may have those below `doubt_end` already. From `resent_from` on, these count as
    /// the same although they are decoded in another way.
    pub fn begin_partition(&mut self, doubt_end: i64, resent_from: i64) {
        self.resent_from = resent_from;
        self.doubt_end = doubt_end;
        self.last_offset = None;
    }

    /// Returns the offset of the last row of that partition.
    pub fn last_offset(&self) -> Option<i64> {
        self.last_offset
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
        out.put_u32(0);
        put_row(out, &self.schema, &self.ids, cells);
        if row.record.offset < self.doubt_end {
            let (mut number, encoded) = out[before..].split_at_mut(size_of::<u32>());
            number.put_u32(self.doubts.add(row, encoded, row.record.offset >= self.resent_from));
        }
        self.bytes += out.len() - before;
        self.last_offset = Some(row.record.offset);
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
                cells.extend(take_row(&self.schema, &mut rest));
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
