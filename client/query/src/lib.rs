//! Selects records by position, time and content. `docs/replay.md` is the reference for the language.
//!
//! A [`Query`] is a condition and a list of columns, and evaluates them on a [`Row`]. A [`RecordFilter`] applies one to
//! records, after it has turned Avro into JSON with the help of a [`SchemaSource`]. [`position`] and [`time`] parse the ends of a
//! range.

mod avro;
mod filter;
pub mod json;
mod language;
pub mod position;
mod query;
mod row;
mod tally;
pub mod time;
mod value;

pub use avro::{AvroSchema, Decoder, SchemaError, SchemaLocation, SchemaSource};
pub use filter::RecordFilter;
pub use language::{COLUMNS_MAX, NESTING_MAX, QueryError, TEXT_BYTES_MAX, Type};
pub use query::{Query, Selected};
pub use row::Row;
pub use tally::{Count, Tally};
pub use value::Value;
