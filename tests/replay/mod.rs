//! Filters, tables, routes, Avro and CSV, with real brokers. `tests/compat/replay` has the tests with pandas, polars,
//! DuckDB and SQLite.

pub mod avro;
mod cells;
mod corrections;
mod csv;
mod downloads;
mod exports;
mod filters;
mod incremental;
mod keys;
mod meaning;
mod patterns;
mod right_or_kept;
mod rounds;
mod routes;
pub mod setup;
mod summaries;
mod times;
