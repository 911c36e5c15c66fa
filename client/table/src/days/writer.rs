//! Writes one data file in memory, with the columns that have a value in it, and sums these up for its manifest.

use std::cmp::Ordering;

use bytes::Bytes;
use tidemark_query::Value;
use tokio::task::yield_now;

use super::{DaySchema, reader::DayReader};
use crate::{ExportError, parquet::ParquetWriter};

/// Only the first columns are summed up, because a reader loads the summaries of all files.
const SUMMARIES_MAX: usize = 32;
/// A column with longer text has no bounds.
const BOUND_BYTES_MAX: usize = 256;
/// Other tasks may run after this many cells.
const TURN_CELLS: usize = 32_768;

/// The cells of one column in one file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnSummary {
    pub id: i32,
    pub nulls: u64,
    /// The lowest and the highest value, in Iceberg's binary form.
    pub bounds: Option<[Vec<u8>; 2]>,
}

pub struct DayFile {
    pub bytes: Bytes,
    pub rows: u64,
    pub columns: Vec<ColumnSummary>,
}

#[derive(Default)]
struct Tally {
    values: u64,
    bounds: Option<[Value<'static>; 2]>,
    /// Whether it has NaN or long text.
    is_unbounded: bool,
}

pub struct DayWriter<'a> {
    schema: &'a DaySchema,
    parquet: ParquetWriter,
    /// The sorted field ids of the file's columns.
    ids: Vec<i32>,
    tallies: Vec<Tally>,
    rows: u64,
    cells_in_turn: usize,
    out: Vec<u8>,
}

impl<'a> DayWriter<'a> {
    pub fn new(schema: &'a DaySchema, expected_bytes: usize) -> Self {
        Self {
            schema,
            parquet: ParquetWriter::new(&[]),
            ids: Vec::new(),
            tallies: schema.columns().take(SUMMARIES_MAX).map(|_| Tally::default()).collect(),
            rows: 0,
            cells_in_turn: 0,
            out: Vec::with_capacity(expected_bytes),
        }
    }

    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Adds the rows of another file of the table.
    pub async fn append(&mut self, file: Bytes) -> Result<(), ExportError> {
        let mut reader = DayReader::open(self.schema, file)?;
        while reader.read(&mut |cells| self.add(cells))? {
            self.take_turns().await?;
        }
        Ok(())
    }

    /// Adds the cells of a row that are not null, with their field ids. A time is an integer.
    pub(super) fn add(&mut self, cells: &[(i32, Value<'_>)]) {
        let known = self.ids.len();
        for (id, _) in cells {
            if let Err(place) = self.ids.binary_search(id) {
                self.ids.insert(place, *id);
            }
        }
        if self.ids.len() > known {
            let field = |id: &i32| self.schema.column(*id).map(|own| (&*own.name, own.column_type.kind(), Some(*id)));
            self.parquet.set_fields(self.ids.iter().filter_map(field));
        }
        let mut row = vec![Value::Null; self.ids.len()];
        for (id, cell) in cells {
            row[self.ids.partition_point(|other| other < id)] = cell.clone();
            self.tallies.get_mut(*id as usize - 1).into_iter().for_each(|tally| tally.add(cell));
        }
        self.parquet.add(&row);
        self.rows += 1;
        self.cells_in_turn += row.len();
    }

    /// Ends a full row group, and lets other tasks run from time to time.
    pub(super) async fn take_turns(&mut self) -> Result<(), ExportError> {
        if self.parquet.is_full() {
            self.out.extend(self.parquet.flush().await?);
        } else if self.cells_in_turn >= TURN_CELLS {
            self.cells_in_turn = 0;
            yield_now().await;
        }
        Ok(())
    }

    pub async fn finish(mut self) -> Result<DayFile, ExportError> {
        self.out.extend(self.parquet.finish("{}".to_owned()).await?);
        let summary = |(id, tally): (i32, Tally)| ColumnSummary {
            id,
            nulls: self.rows - tally.values,
            bounds: tally.bounds.filter(|_| !tally.is_unbounded).map(|bounds| bounds.map(binary)),
        };
        let columns = (1..).zip(self.tallies).map(summary).collect();
        Ok(DayFile { bytes: self.out.into(), rows: self.rows, columns })
    }
}

impl Tally {
    fn add(&mut self, cell: &Value<'_>) {
        self.values += 1;
        self.is_unbounded |= match cell {
            Value::Double(number) => number.is_nan(),
            Value::Text(text) => text.len() > BOUND_BYTES_MAX,
            _ => false,
        };
        if self.is_unbounded {
            return;
        }
        let [lowest, highest] = self.bounds.get_or_insert_with(|| [owned(cell), owned(cell)]);
        if order(cell, lowest).is_lt() {
            *lowest = owned(cell);
        } else if order(cell, highest).is_gt() {
            *highest = owned(cell);
        }
    }
}

fn order(one: &Value<'_>, other: &Value<'_>) -> Ordering {
    match (one, other) {
        (Value::Boolean(one), Value::Boolean(other)) => one.cmp(other),
        (Value::Integer(one), Value::Integer(other)) => one.cmp(other),
        (Value::Double(one), Value::Double(other)) => one.total_cmp(other),
        (Value::Text(one), Value::Text(other)) => one.cmp(other),
        _ => Ordering::Equal,
    }
}

fn owned(cell: &Value<'_>) -> Value<'static> {
    match cell {
        Value::Boolean(truth) => Value::Boolean(*truth),
        Value::Integer(number) => Value::Integer(*number),
        Value::Double(number) => Value::Double(*number),
        Value::Text(text) => Value::Text(text.to_string().into()),
        _ => Value::Null,
    }
}

fn binary(bound: Value<'_>) -> Vec<u8> {
    match bound {
        Value::Boolean(truth) => vec![truth.into()],
        Value::Integer(number) => number.to_le_bytes().into(),
        Value::Double(number) => number.to_le_bytes().into(),
        other => other.into_text().as_bytes().into(),
    }
}
