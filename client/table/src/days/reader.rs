//! Reads the rows of a data file that [`DayWriter`](super::DayWriter) has written, a few at a time.

use bytes::Bytes;
use parquet::{
    column::reader::ColumnReader,
    data_type::ByteArray,
    errors::ParquetError,
    file::reader::{FileReader, SerializedFileReader},
};
use tidemark_query::Value;

use super::DaySchema;

/// The most cells in one step.
const STEP_CELLS: usize = 32_768;
/// A row group takes at least this many steps, so that a merge does not make the groups of large cells grow.
const STEPS_MIN: usize = 16;

/// The cells of one column in the current step. Only the vector of its type is used.
struct Column {
    id: i32,
    reader: ColumnReader,
    /// 0 for a null, and 1 for a value.
    levels: Vec<i16>,
    booleans: Vec<bool>,
    integers: Vec<i64>,
    doubles: Vec<f64>,
    texts: Vec<ByteArray>,
}

pub(super) struct DayReader {
    file: SerializedFileReader<Bytes>,
    /// The field id of each column.
    ids: Vec<i32>,
    next_group: usize,
    columns: Vec<Column>,
    rows_left: usize,
    step_rows: usize,
}

impl DayReader {
    pub fn open(schema: &DaySchema, file: Bytes) -> Result<Self, ParquetError> {
        let file = SerializedFileReader::new(file)?;
        let mut ids = Vec::new();
        for column in file.metadata().file_metadata().schema_descr().columns() {
            let info = column.self_type().get_basic_info();
            if !info.has_id() || schema.column(info.id()).is_none() {
                return Err(ParquetError::General(format!("the table has no column {}", column.name())));
            }
            ids.push(info.id());
        }
        Ok(Self { file, ids, next_group: 0, columns: Vec::new(), rows_left: 0, step_rows: 0 })
    }

    /// Passes the next rows to `visit`, each as the cells that are not null. Returns false at the end of the file.
    pub fn read(&mut self, visit: &mut impl FnMut(&[(i32, Value<'_>)])) -> Result<bool, ParquetError> {
        while self.rows_left == 0 {
            if self.next_group == self.file.num_row_groups() {
                return Ok(false);
            }
            self.begin_group()?;
        }
        let rows = self.step_rows.min(self.rows_left);
        self.rows_left -= rows;
        self.columns.iter_mut().try_for_each(|column| column.load(rows))?;
        let mut taken = vec![0; self.columns.len()];
        let mut cells = Vec::new();
        for row in 0..rows {
            cells.clear();
            for (column, taken) in self.columns.iter().zip(&mut taken).filter(|(column, _)| column.levels[row] == 1) {
                cells.push((column.id, column.value(*taken)));
                *taken += 1;
            }
            visit(&cells);
        }
        Ok(true)
    }

    fn begin_group(&mut self) -> Result<(), ParquetError> {
        let group = self.file.get_row_group(self.next_group)?;
        self.next_group += 1;
        self.rows_left = usize::try_from(group.metadata().num_rows()).unwrap_or(0);
        self.step_rows = (STEP_CELLS / self.ids.len().max(1)).min(self.rows_left / STEPS_MIN).max(1);
        self.columns.clear();
        for (index, id) in self.ids.iter().enumerate() {
            self.columns.push(Column {
                id: *id,
                reader: group.get_column_reader(index)?,
                levels: Vec::new(),
                booleans: Vec::new(),
                integers: Vec::new(),
                doubles: Vec::new(),
                texts: Vec::new(),
            });
        }
        Ok(())
    }
}

impl Column {
    fn load(&mut self, rows: usize) -> Result<(), ParquetError> {
        self.levels.clear();
        self.booleans.clear();
        self.integers.clear();
        self.doubles.clear();
        self.texts.clear();
        let levels = Some(&mut self.levels);
        match &mut self.reader {
            ColumnReader::BoolColumnReader(reader) => reader.read_records(rows, levels, None, &mut self.booleans)?,
            ColumnReader::Int64ColumnReader(reader) => reader.read_records(rows, levels, None, &mut self.integers)?,
            ColumnReader::DoubleColumnReader(reader) => reader.read_records(rows, levels, None, &mut self.doubles)?,
            ColumnReader::ByteArrayColumnReader(reader) => reader.read_records(rows, levels, None, &mut self.texts)?,
            _ => Default::default(),
        };
        match self.levels.len() == rows {
            true => Ok(()),
            false => Err(ParquetError::General(format!("the column with the field id {} lacks rows", self.id))),
        }
    }

    fn value(&self, index: usize) -> Value<'_> {
        match self.reader {
            ColumnReader::BoolColumnReader(_) => Value::Boolean(self.booleans[index]),
            ColumnReader::Int64ColumnReader(_) => Value::Integer(self.integers[index]),
            ColumnReader::DoubleColumnReader(_) => Value::Double(self.doubles[index]),
            _ => Value::Text(String::from_utf8_lossy(self.texts[index].data())),
        }
    }
}
