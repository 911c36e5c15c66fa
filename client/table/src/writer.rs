//! Turns rows into the bytes of a table in one of the formats.

use std::sync::Arc;

use tidemark_query::{Query, Row, Value, json};

use crate::{
    ExportConfig, ExportError, Format, OlderRecords, Report, Shape, TableRange,
    columns::{Cells, Columns},
    days::DayRows,
    fields::Sample,
    parquet::ParquetWriter,
    shape::FIELDS_MAX,
    source::Entry,
    text,
};

/// The size of a piece of text.
const PIECE_BYTES: usize = 256 << 10;

enum Encoder {
    Parquet(Box<ParquetWriter>),
    Csv,
    /// What precedes each cell.
    Ndjson(Vec<Vec<u8>>),
    /// The rows wait for those of other partitions.
    Days(Box<DayRows>),
}

pub(crate) struct Writer {
    config: ExportConfig,
    /// The query of the cells.
    query: Arc<Query>,
    pub shape: Shape,
    /// Whether a new field gets a column. Only Parquet allows that, because its list of columns comes last.
    grows: bool,
    columns: Columns,
    encoder: Encoder,
    text: Vec<u8>,
    pub older: OlderRecords,
}

impl Writer {
    pub fn new(config: &ExportConfig, range: &TableRange, shape: Shape, may_grow: bool) -> Self {
        let query = config.query_of_cells();
        let columns = Columns::new(query.clone(), &shape, config.format != Format::Parquet);
        let mut text = Vec::new();
        let encoder = match config.format {
            Format::Parquet => Encoder::Parquet(Box::new(ParquetWriter::new(&columns.list))),
            Format::Ndjson => Encoder::Ndjson(text::json_names(&columns.list)),
            Format::Csv => {
                text::csv_header(&mut text, &columns.list, config.has_exact_text);
                Encoder::Csv
            }
        };
        let grows = may_grow && config.format == Format::Parquet;
        Self { config: config.clone(), query, shape, grows, columns, encoder, text, older: range.older.clone() }
    }

    /// Makes it add its rows to `rows`, and write no bytes.
    pub fn lend(&mut self, mut rows: Box<DayRows>) {
        rows.set_columns(&self.shape, &self.columns);
        self.encoder = Encoder::Days(rows);
    }

    /// Returns what [`Self::lend`] was given.
    pub fn take_back(&mut self) -> Option<Box<DayRows>> {
        if let Encoder::Days(rows) = std::mem::replace(&mut self.encoder, Encoder::Csv) { Some(rows) } else { None }
    }

    /// Writes an entry if it matches.
    #[inline]
    pub fn add(&mut self, range: &TableRange, entry: Entry<'_>, report: &mut Report) {
        let mut may_grow = self.grows && self.shape.fields.len() < FIELDS_MAX;
        while let Some(shape) = self.write(range, entry, report, std::mem::take(&mut may_grow)) {
            self.columns = Columns::new(self.query.clone(), &shape, false);
            self.shape = shape;
            match &mut self.encoder {
                Encoder::Parquet(writer) => writer.set_columns(&self.columns.list),
                Encoder::Days(rows) => rows.set_columns(&self.shape, &self.columns),
                Encoder::Csv | Encoder::Ndjson(_) => {}
            }
        }
    }

    /// Returns a larger shape instead if the entry needs that, and `may_grow`.
    #[inline]
    fn write(&mut self, range: &TableRange, entry: Entry<'_>, report: &mut Report, may_grow: bool) -> Option<Shape> {
        let (query, row) = entry.row(&self.query, range);
        if query.matches(&row) {
            let mut cells = self.columns.cells(&row);
            if may_grow && cells.has_new_field {
                let mut sample = Sample::new(&self.query);
                sample.add(&self.query, &row, entry.schema.cloned());
                let shape = sample.new_columns(&self.shape, &self.config, &self.query);
                if shape != self.shape {
                    return Some(shape);
                }
            }
            let place = (row.topic, row.partition, row.record.offset);
            count_misfit(&mut cells, entry, &row, report);
            match &mut self.encoder {
                Encoder::Parquet(writer) => writer.add(&cells.values),
                Encoder::Days(rows) => {
                    // Such a table outlives its topics, so nothing else would keep the spelling.
                    let raw = cells.values.last_mut().filter(|raw| cells.has_respelled && **raw == Value::Null);
                    if let Some((raw, value)) = raw.zip(row.record.value.as_deref()) {
                        *raw = Value::Text(json::readable(value));
                    }
                    rows.add(&row, &cells.values);
                }
                Encoder::Ndjson(names) => text::json_row(&mut self.text, names, &cells.values, query.zone()),
                Encoder::Csv => {
                    if text::csv_row(&mut self.text, &cells.values, self.config.has_exact_text, query.zone()) {
                        report.formulas.add(place, "");
                    }
                }
            }
            report.rows += 1;
            if !self.config.query.has_clock(row.topic) && !self.config.query.is_summary() {
                self.older.check(place, row.record.timestamp_ms);
            }
        }
        report.tally.add(&row);
        None
    }

    pub fn is_full(&self) -> bool {
        match &self.encoder {
            Encoder::Parquet(writer) => writer.is_full(),
            Encoder::Days(rows) => rows.is_full(),
            Encoder::Csv | Encoder::Ndjson(_) => self.text.len() >= PIECE_BYTES,
        }
    }

    /// Returns the bytes so far.
    pub async fn flush(&mut self) -> Result<Vec<u8>, ExportError> {
        match &mut self.encoder {
            Encoder::Parquet(writer) => Ok(writer.flush().await?),
            Encoder::Csv | Encoder::Ndjson(_) | Encoder::Days(_) => Ok(std::mem::take(&mut self.text)),
        }
    }

    /// Returns the last bytes.
    pub async fn finish(&mut self, footer: String) -> Result<Vec<u8>, ExportError> {
        match &mut self.encoder {
            Encoder::Parquet(writer) => Ok(writer.finish(footer).await?),
            Encoder::Csv | Encoder::Ndjson(_) | Encoder::Days(_) => self.flush().await,
        }
    }
}

/// The original bytes of a value that was decoded only in part take the place of its JSON in `_raw`.
fn count_misfit<'a>(cells: &mut Cells<'a>, entry: Entry<'a>, row: &Row<'_>, report: &mut Report) {
    if let Some((raw, original)) = cells.values.last_mut().zip(entry.original) {
        *raw = Value::Text(json::readable(original));
    }
    if cells.misfit.is_some() || entry.original.is_some() {
        let cause = match &cells.misfit {
            _ if report.misfits.records > 0 => String::new(),
            Some(name) if name == "_value" && row.has_broken_json() => "the value is not JSON".to_owned(),
            Some(name) => format!("field {name:?}"),
            None => "the value was decoded only in part".to_owned(),
        };
        report.misfits.add((row.topic, row.partition, row.record.offset), &cause);
    }
}
