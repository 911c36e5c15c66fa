//! The data files of an Iceberg table, each with the rows of one day from all partitions.
//!
//! `rows` collects what exports add, in the columns of `schema` and the form of `cells`. `doubts` finds the rows that the
//! table has already. `writer` writes one file, and `reader` reads it again, for a merge or for that search.

mod cells;
mod doubts;
mod reader;
mod rows;
mod schema;
mod writer;

pub use rows::{Day, DayRows};
pub use schema::{ColumnType, DayColumn, DaySchema, RAW_ID, TIME_ID, TIMESTAMP_ID};
pub use writer::{ColumnSummary, DayFile, DayWriter};
