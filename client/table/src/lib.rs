//! Topics as tables, and tables as records. `docs/replay.md` is the reference.
//!
//! ```text
//! TableRange ─► sample ─► Shape ─► columns ─┐
//!      └──────► scan ─► rows ───────────────┴─► cells ─► text or parquet ─► the pieces of an Export
//! ```
//!
//! [`Summaries`] take the place of the scan if a row stands for many records.
//! [`CsvInput`] goes the other way: it finds the dialect of a file, and turns each row into a JSON object.
//! [`timeline`] and [`Plot`] sum a topic up for a chart.

mod chart;
mod columns;
mod config;
mod csv_input;
mod export;
mod kind;
mod older;
mod parquet;
mod range;
mod report;
mod sample;
mod scan;
mod shape;
mod summaries;
mod text;

pub use chart::{Buckets, Plot, timeline};
pub use config::{ExportConfig, Format, sample_size};
pub use csv_input::{CsvError, CsvInput, CsvOptions, CsvRow};
pub use export::Export;
pub use older::OlderRecords;
pub use parquet::{footer_bytes, next_cursor_in, next_cursor_of};
pub use range::{Part, TableRange, is_pattern, topics_matching};
pub use report::{ExportError, Report};
pub use sample::sample;
pub use shape::Shape;
pub use summaries::{Summaries, SummaryStep};
