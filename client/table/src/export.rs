//! Turns a range into the bytes of a table, piece by piece and in bounded memory.

use futures_util::future::BoxFuture;
use serde_json::{Map, Value};
use tidemark_client::{Client, Cursor, Record};
use tidemark_query::{Decoder, RecordFilter, Row};

use crate::{
    ExportConfig, ExportError, Format, OlderRecords, Report, Shape, Summaries, SummaryStep, TableRange,
    columns::Columns,
    parquet::ParquetWriter,
    scan::{Found, Scan},
    text,
};

/// The size of a piece of text.
const PIECE_BYTES: usize = 256 << 10;
/// A piece ends after this many records, even if it is empty.
const PIECE_RECORDS: usize = 16_384;

enum Writer {
    Parquet(Box<ParquetWriter>),
    Csv,
    /// What precedes each cell.
    Ndjson(Vec<Vec<u8>>),
}

/// An export in progress. Its rows are sorted by topic, partition and offset. Latest values come newest first, and
/// summaries by window and group.
pub struct Export {
    client: Client,
    config: ExportConfig,
    /// The start of each part moves to the position after it, once it has been read.
    range: TableRange,
    columns: Columns,
    decoder: Option<Decoder>,
    /// Gives the rows of a decoded record, if the query has `UNNEST`.
    unnesting: Option<RecordFilter>,
    summaries: Option<Box<Summaries>>,
    /// The part that is being read, and the offsets of those before it.
    part: usize,
    offsets_read: u64,
    scan: Option<Scan>,
    writer: Writer,
    text: Vec<u8>,
    bytes: u64,
    has_ended: bool,
    /// The counts so far.
    pub report: Report,
}

impl Export {
    /// Prepares an export. It reads nothing yet.
    ///
    /// # Errors
    /// The range begins at a cursor that has missed records.
    pub fn new(
        client: Client,
        config: ExportConfig,
        mut range: TableRange,
        shape: &Shape,
    ) -> Result<Self, ExportError> {
        let (mut report, mut text) = (Report::default(), Vec::new());
        range.missed.drain(..).try_for_each(|missed| report.miss(missed, config.allows_missed))?;
        let columns = Columns::new(config.query_of_cells(), shape, config.format != Format::Parquet);
        let writer = match config.format {
            Format::Parquet => Writer::Parquet(Box::new(ParquetWriter::new(&columns.list)?)),
            Format::Ndjson => Writer::Ndjson(text::json_names(&columns.list)),
            Format::Csv => {
                text::csv_header(&mut text, &columns.list, config.has_exact_text);
                Writer::Csv
            }
        };
        let summaries =
            config.query.is_summary().then(|| Box::new(Summaries::new(client.clone(), config.clone(), range.clone())));
        let decoder = config.decoder(&client).filter(|_| summaries.is_none());
        let unnesting =
            (config.query.changes_rows() && summaries.is_none()).then(|| RecordFilter::new(config.query.clone(), None));
        let (part, offsets_read, scan, bytes, has_ended) = Default::default();
        Ok(Self {
            unnesting,
            summaries,
            client,
            config,
            range,
            columns,
            decoder,
            part,
            offsets_read,
            scan,
            writer,
            text,
            bytes,
            has_ended,
            report,
        })
    }

    /// Returns the next bytes, which may be none, or `None` after the last. The future must not be dropped.
    ///
    /// # Errors
    /// The table cannot be completed. The bytes so far must not be taken for one.
    #[expect(clippy::should_implement_trait, reason = "the method is asynchronous")]
    pub fn next(&mut self) -> BoxFuture<'_, Result<Option<Vec<u8>>, ExportError>> {
        Box::pin(async move {
            if self.has_ended {
                return Ok(None);
            }
            for _ in 0..PIECE_RECORDS {
                if self.bytes >= self.config.bytes_max || !self.step().await? {
                    return self.finish().await.map(Some);
                }
                if self.config.is_strict {
                    self.update_report();
                    self.report.require_fit()?;
                }
                let piece = match &mut self.writer {
                    Writer::Parquet(writer) if writer.is_full() => writer.flush().await?,
                    _ if self.text.len() >= PIECE_BYTES => std::mem::take(&mut self.text),
                    _ => continue,
                };
                self.bytes += piece.len() as u64;
                return Ok(Some(piece));
            }
            Ok(Some(Vec::new()))
        })
    }

    /// Whether the last bytes have been returned.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Returns how many offsets of the range have been read.
    pub fn offsets_read(&self) -> u64 {
        if let Some(summaries) = &self.summaries {
            return summaries.offsets_read();
        }
        let current = self.scan.as_ref().zip(self.range.parts.get(self.part));
        self.offsets_read + current.map_or(0, |(scan, part)| part.offsets().saturating_sub(scan.reader.offsets_left()))
    }

    /// Returns where a later export continues this one after its end, if the range has one topic.
    pub fn cursor(&self) -> Option<Cursor> {
        self.range.cursor(|part| part.start).filter(|_| self.summaries.is_none())
    }

    /// Returns the counts of the report, and `before_from` if records are older than the start of the range.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let older = Some(("before_from", self.older().records())).filter(|(_, count)| *count > 0);
        self.report.counts().into_iter().chain(older)
    }

    /// Returns the sentences that explain the counts.
    pub fn notes(&self) -> Vec<String> {
        self.older().note().into_iter().chain(self.report.notes(&self.config.query)).collect()
    }

    fn older(&self) -> &OlderRecords {
        self.summaries.as_deref().map_or(&self.range.older, Summaries::older)
    }

    /// Handles one record. Returns false at the end of the range.
    async fn step(&mut self) -> Result<bool, ExportError> {
        if let Some(summaries) = &mut self.summaries {
            match summaries.step(&mut self.report).await? {
                SummaryStep::Read => {}
                SummaryStep::Row(row) => self.write(&row),
                SummaryStep::End => return Ok(false),
            }
            return Ok(true);
        }
        let Some(part) = self.range.parts.get(self.part) else { return Ok(false) };
        let found = match &mut self.scan {
            Some(scan) => scan.next(&self.client, part).await?,
            None if part.start.offset == part.end => None,
            None => {
                let scan = Scan::open(&self.client, &self.config, &self.range, part);
                self.scan = Some(scan.await?);
                return Ok(true);
            }
        };
        match found {
            Some(Found::Record(mut record)) => {
                if let Some(decoder) = &mut self.decoder {
                    decoder.decode(&part.topic, part.partition, &mut record).await?;
                    if self.config.waits_for_schemas() && decoder.undecoded.records > 0 {
                        return Err(ExportError::Undecoded(decoder.undecoded.first.clone()));
                    }
                }
                match &mut self.unnesting {
                    Some(filter) => {
                        filter.rows(&part.topic, part.partition, record).await?.iter().for_each(|row| self.write(row))
                    }
                    None => self.write(&record),
                }
            }
            Some(Found::Missed(missed)) => self.report.miss(missed, self.config.allows_missed)?,
            Some(Found::Keyless(offset)) => self.report.keyless.add((&part.topic, part.partition, offset), ""),
            Some(Found::Skipped) => {}
            None => self.end_part(),
        }
        Ok(true)
    }

    fn end_part(&mut self) {
        let Some(part) = self.range.parts.get_mut(self.part) else { return };
        (self.part, self.offsets_read) = (self.part + 1, self.offsets_read + part.offsets());
        if let Some(scan) = self.scan.take() {
            let reached =
                scan.reader.cursor().position(part.partition).filter(|_| self.config.latest_keys_max.is_none());
            part.start = reached.unwrap_or(part.end_position());
        }
    }

    fn write(&mut self, record: &Record) {
        let (topic, partition) = self.range.parts.get(self.part).map_or(("", 0), |part| (&part.topic, part.partition));
        let (report, query) = (&mut self.report, &self.columns.query);
        let (row, place) = (Row::new(topic, partition, record), (topic, partition, record.offset));
        if query.matches(&row) {
            let cells = self.columns.cells(&row);
            if let Some(name) = &cells.misfit {
                report
                    .misfits
                    .add(place, &if report.misfits.records == 0 { format!("field {name:?}") } else { String::new() });
            }
            match &mut self.writer {
                Writer::Parquet(writer) => writer.add(&cells.values),
                Writer::Ndjson(names) => text::json_row(&mut self.text, names, &cells.values),
                Writer::Csv if text::csv_row(&mut self.text, &cells.values, self.config.has_exact_text) => {
                    report.formulas.add(place, "");
                }
                Writer::Csv => {}
            }
            report.rows += 1;
            self.range.older.check(place, record.timestamp_ms);
        }
        report.tally.add(&row);
    }

    fn update_report(&mut self) {
        self.unnesting.iter().for_each(|filter| self.report.take_counts(filter));
        self.decoder.iter().for_each(|decoder| self.report.take_decoding(decoder));
    }

    async fn finish(&mut self) -> Result<Vec<u8>, ExportError> {
        self.end_part();
        self.has_ended = true;
        self.update_report();
        let mut footer: Map<_, _> = self.counts().map(|(name, count)| (name.into(), count.into())).collect();
        footer.insert("notes".into(), self.notes().into());
        footer.extend(self.cursor().map(|cursor| ("next_cursor".into(), cursor.to_string().into())));
        match &mut self.writer {
            Writer::Parquet(writer) => Ok(writer.finish(Value::Object(footer).to_string()).await?),
            Writer::Csv | Writer::Ndjson(_) => Ok(std::mem::take(&mut self.text)),
        }
    }
}
