//! What an export selects, and how it writes that.

use std::{str::FromStr, sync::Arc};

use tidemark_client::{Client, wire::wanted_keys::WantedKeys};
use tidemark_query::{Decoder, Query, RecordFilter, SchemaSource};

const USUAL_SAMPLE: u64 = 1000;

/// The format of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Format {
    /// Parquet with flat, nullable columns and zstd.
    Parquet,
    /// CSV in UTF-8 with a header, by RFC 4180 except that lines end with LF.
    #[default]
    Csv,
    /// One flat JSON object on each line.
    Ndjson,
}

impl FromStr for Format {
    type Err = String;

    /// Reads a name or the extension of a file.
    fn from_str(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "parquet" => Ok(Self::Parquet),
            "csv" => Ok(Self::Csv),
            "ndjson" | "jsonl" => Ok(Self::Ndjson),
            _ => Err("the formats are parquet, csv and ndjson".to_owned()),
        }
    }
}

/// Settings of an export. Start from the default and change fields.
#[derive(Debug, Clone)]
pub struct ExportConfig {
    /// The condition and the columns.
    pub query: Arc<Query>,
    /// Where the schemas of Avro records are. Default nowhere, so that Avro stays bytes.
    pub schemas: Option<SchemaSource>,
    /// The format.
    pub format: Format,
    /// Exports only the latest record of each key, for up to this many keys in a partition. A key takes up to 60 bytes.
    pub latest_keys_max: Option<usize>,
    /// The number of matching records at each end of the range that decide the columns. Default 1,000.
    pub sample: u64,
    /// Whether a record that does not fit the columns is an error.
    pub is_strict: bool,
    /// Whether the export goes on after records that were deleted or never mirrored.
    pub allows_missed: bool,
    /// Whether CSV has text as it is, also if a spreadsheet would run it as a formula.
    pub has_exact_text: bool,
    /// Whether later exports continue this one. It then waits for missing schemas, and a field gets no column before it has
    /// had a value.
    pub is_incremental: bool,
    /// Ends the table early once it has about this size. Default never.
    pub bytes_max: u64,
    /// The memory for the rows of a summary. One that needs more takes several passes. Default 16 MiB.
    pub summary_bytes_max: usize,
    /// Like `allows_missed`, but an incremental export still waits for schemas.
    pub passes_missed: bool,
}

impl Default for ExportConfig {
    fn default() -> Self {
        Self {
            query: Arc::default(),
            schemas: None,
            format: Format::default(),
            latest_keys_max: None,
            sample: USUAL_SAMPLE,
            is_strict: false,
            allows_missed: false,
            has_exact_text: false,
            is_incremental: false,
            bytes_max: u64::MAX,
            summary_bytes_max: 16 << 20,
            passes_missed: false,
        }
    }
}

impl ExportConfig {
    /// Whether a record that cannot be decoded ends the export. Its schema may still arrive, and a later run would not
    /// return to it.
    pub(crate) fn waits_for_schemas(&self) -> bool {
        self.is_incremental && !self.allows_missed && self.schemas.is_some()
    }

    /// Whether it then fails at once if a schema may still arrive, and for no other record.
    pub(crate) fn is_impatient(&self) -> bool {
        self.schemas.as_ref().is_some_and(SchemaSource::is_impatient)
    }

    /// Returns why the settings do not fit together, if that is so.
    pub fn conflict(&self) -> Option<&'static str> {
        if self.query.clauses().get("grace").is_some() {
            Some(
                "a grace period is only for routes and for `consume --follow`; the summary of a range has its late records too",
            )
        } else if self.query.clauses().get("late").is_some() {
            Some(
                "`late` is only for routes and for `consume --follow`; the summary of a range has its late records anyway",
            )
        } else if self.query.is_summary() && self.latest_keys_max.is_some() {
            Some("a summary cannot be limited to latest values; group by key and use LAST")
        } else if self.query.is_summary() && self.is_incremental {
            Some("a summary cannot be continued in a directory; add a route with this window, and export its target")
        } else {
            None
        }
    }

    /// Returns the query that gives the cells. If the rows are not single records, it reads them as JSON objects.
    pub(crate) fn query_of_cells(&self) -> Arc<Query> {
        if self.query.changes_rows() { Arc::new(self.query.of_rows()) } else { self.query.clone() }
    }

    pub(crate) fn decoder(&self, client: &Client) -> Option<Decoder> {
        let decoder = Decoder::for_query(&self.query, client, self.schemas.clone())?;
        Some(if self.is_incremental && !self.is_impatient() { decoder.following() } else { decoder })
    }

    pub(crate) fn filter(&self, client: &Client) -> RecordFilter {
        RecordFilter::new(self.query.clone(), self.decoder(client))
    }

    pub(crate) fn goes_past_missed(&self) -> bool {
        self.allows_missed || self.passes_missed
    }

    /// Whether the user wants a sample that takes a pass of its own.
    #[doc(hidden)]
    pub fn has_large_sample(&self) -> bool {
        self.sample > USUAL_SAMPLE
    }

    pub(crate) fn wanted_keys(&self) -> Option<Arc<WantedKeys>> {
        self.query.wanted_keys().filter(|_| self.schemas.is_none())
    }
}

/// Parses [`ExportConfig::sample`]: a positive number, or `all`.
///
/// # Errors
/// The text is neither.
pub fn sample_size(text: &str) -> Result<u64, String> {
    let number = if text.eq_ignore_ascii_case("all") { Some(u64::MAX) } else { text.parse().ok() };
    number.filter(|number| *number > 0).ok_or_else(|| "the sample is a number of records from 1, or all".to_owned())
}
