//! Topics as tables, and tables as records. `docs/replay.md` is the reference.
//!
//! ```text
//! TableRange ─► scan ─► source ─► held ─► writer: columns ─► text or parquet ─► the pieces of an Export
//!      └──────► sample ────────────┴─► fields ─► Shape ─┘
//! ```
//!
//! [`Summaries`] take the place of the scan if a row stands for many records, and `corrections` uses them for a follower.
//! [`CsvInput`] goes the other way: it finds the dialect of a file, and turns each row into a JSON object.
//! [`timeline`] and [`Plot`] sum a topic up for a chart. `days` turns the rows of many exports into the files of
//! an Iceberg table.

mod chart;
mod columns;
mod config;
mod corrections;
mod csv_input;
#[doc(hidden)]
pub mod days;
mod earlier;
mod empty;
mod export;
mod fields;
mod footer;
mod held;
mod kind;
mod latest;
mod older;
mod parquet;
mod payload_timeline;
mod plot;
mod range;
mod report;
mod sample;
mod scan;
mod shape;
mod source;
mod summaries;
mod summary_pass;
mod text;
mod writer;

pub use chart::{Buckets, timeline};
pub use config::{ExportConfig, Format, sample_size};
pub use csv_input::{CsvError, CsvInput, CsvOptions, CsvRow};
pub use export::Export;
pub use footer::{footer_bytes, next_cursor_in, next_cursor_of};
pub use older::OlderRecords;
pub use plot::Plot;
pub use range::{Part, TableRange, is_pattern, topics_matching};
pub use report::{ExportError, Report};
pub use sample::sample;
pub use shape::Shape;
pub use summaries::{Summaries, SummaryStep};
#[doc(hidden)]
pub use {corrections::Corrected, empty::explain_empty, range::with_times, sample::glance};
