//! Writes records to stdout in the chosen format, and reports of missed records to stderr.

use std::io::{self, BufWriter, Stdout, Write};

use futures_util::future::BoxFuture;
use indicatif::ProgressBar;
use tidemark_client::{Missed, Record};
use tidemark_query::RecordFilter;

use super::template::Template;
use crate::{
    export::Meter,
    failure::Failure,
    json, output,
    reading::{Item, Sink},
};

/// The number of records between two updates of the progress bar.
const BAR_EVERY: u64 = 512;

/// The output format. Each record ends with a newline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Format {
    Value,
    /// The key, this separator and the value.
    KeyValue(String),
    Json,
    Template(Template),
}

impl std::str::FromStr for Format {
    type Err = String;

    /// The name of a format would be a template that prints this name for each record.
    fn from_str(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "json" | "jsonl" | "ndjson" => Ok(Self::Json),
            "text" | "raw" => Ok(Self::Value),
            table @ ("csv" | "parquet") => Err(format!("`tidemark export TOPIC --format {table}` writes a table")),
            _ => {
                if !text.contains('{') {
                    output::note(
                        "warning: --format has no placeholder such as {value}, so all records print the same text",
                    );
                }
                text.parse().map(Self::Template)
            }
        }
    }
}

/// A buffered writer of records.
pub(super) struct Printer {
    out: BufWriter<Stdout>,
    output_format: Format,
    null: String,
    left: u64,
    printed: u64,
    has_missed: bool,
    bar: ProgressBar,
    filter: Option<RecordFilter>,
    has_noted: bool,
}

/// Prints the items of a read of one topic.
pub(super) struct TopicPrinter<'a> {
    pub topic: &'a str,
    pub printer: &'a mut Printer,
    /// Shows how far a summary is, before its first row.
    pub meter: Option<Meter>,
}

impl Sink for TopicPrinter<'_> {
    fn put(&mut self, item: Item) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            match item {
                Item::Record(partition, record) => {
                    self.meter = None;
                    self.printer.print(self.topic, partition, &record)?;
                }
                Item::Note(note) => self.printer.note(&note, false)?,
                Item::Missed(note, is_loss) => self.printer.note(&note, is_loss)?,
                Item::Total(total) => std::mem::replace(&mut self.printer.bar, bar(Some(total))).finish_and_clear(),
                Item::Progress(done, all) => {
                    self.printer.bar.finish_and_clear();
                    self.meter.get_or_insert_with(|| Meter::new(all, true)).exported(done);
                }
                Item::Pause => self.printer.flush()?,
                Item::Piece(_) | Item::Sampled(_) | Item::Counts(_) | Item::End(_) => {}
            }
            Ok(())
        })
    }
}

fn bar(total: Option<u64>) -> ProgressBar {
    crate::progress::bar(output::progress_is_seen(), total, crate::progress::Unit::Records)
}

impl Printer {
    /// Prints at most `records_max`.
    pub(super) fn new(output_format: Format, null: String, records_max: Option<u64>) -> Self {
        let (out, bar) = (output::stdout(), bar(records_max));
        Self {
            out,
            output_format,
            null,
            left: records_max.unwrap_or(u64::MAX),
            printed: 0,
            has_missed: false,
            bar,
            filter: None,
            has_noted: false,
        }
    }

    /// Prints only what passes the filter.
    pub(super) fn with_filter(self, filter: Option<RecordFilter>) -> Self {
        Self { filter, ..self }
    }

    /// Returns what must be printed for a record.
    pub(super) async fn select(&mut self, topic: &str, partition: i32, record: Record) -> Result<Vec<Record>, Failure> {
        let Some(filter) = &mut self.filter else { return Ok(vec![record]) };
        Ok(filter.rows(topic, partition, record).await?)
    }

    /// Says once what the filter could not read, for a command that may never end.
    pub(super) fn note_first_failures(&mut self) {
        if let Some(filter) = self.filter.as_ref().filter(|filter| !self.has_noted && filter.failures() > 0) {
            self.has_noted = true;
            self.bar.suspend(|| filter.notes().iter().for_each(|note| output::note(&format!("so far, {note}"))));
        }
    }

    /// Returns whether `--max` is reached.
    pub(super) fn is_full(&self) -> bool {
        self.left == 0
    }

    pub(super) fn printed(&self) -> u64 {
        self.printed
    }

    /// Prints all rows of one record, also beyond `--max`, because a group or a queue cannot continue within it.
    pub(super) fn print_whole(&mut self, topic: &str, partition: i32, rows: &[Record]) -> io::Result<()> {
        self.left = self.left.max(rows.len() as u64);
        rows.iter().try_for_each(|row| self.print(topic, partition, row))
    }

    /// Prints one record unless `--max` is reached.
    pub(super) fn print(&mut self, topic: &str, partition: i32, record: &Record) -> io::Result<()> {
        if self.is_full() {
            return Ok(());
        }
        self.left -= 1;
        self.printed += 1;
        if self.printed.is_multiple_of(BAR_EVERY) {
            self.bar.set_position(self.printed);
        }
        let null = self.null.as_bytes();
        match &self.output_format {
            Format::Value => self.out.write_all(record.value.as_deref().unwrap_or(null))?,
            Format::KeyValue(separator) => {
                self.out.write_all(record.key.as_deref().unwrap_or(null))?;
                self.out.write_all(separator.as_bytes())?;
                self.out.write_all(record.value.as_deref().unwrap_or(null))?;
            }
            Format::Json => serde_json::to_writer(&mut self.out, &json::record(topic, partition, record))?,
            Format::Template(template) => template.write(&mut self.out, topic, partition, record, &self.null)?,
        }
        self.out.write_all(b"\n")
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    /// Names missed records on stderr, after the records before them.
    pub(super) fn report(&mut self, missed: &Missed) -> io::Result<()> {
        self.note(&missed.to_string(), !missed.precedes_first_record())
    }

    fn note(&mut self, note: &str, is_loss: bool) -> io::Result<()> {
        self.out.flush()?;
        self.has_missed |= is_loss;
        self.bar.suspend(|| output::note(note));
        Ok(())
    }

    /// Flushes the output, removes the progress bar, and returns the result of the command.
    pub(super) fn finish(&mut self, read: Result<(), Failure>, allows_missed: bool) -> Result<(), Failure> {
        self.bar.finish_and_clear();
        self.out.flush()?;
        self.filter.iter().flat_map(RecordFilter::notes).for_each(|note| output::note(&note));
        read?;
        if self.has_missed && !allows_missed {
            return Err(Failure::new("the output is incomplete: the records named above were missed")
                .next("if that is acceptable, add --allow-missed"));
        }
        Ok(())
    }
}
