//! Reads CSV as loggers and spreadsheets save it.
//!
//! `rows` splits the bytes. From the first rows, `layout` finds the separator and the header, `cells` the decimal mark and
//! the columns with numbers, and `times` the spelling of times. `input` then turns each row into a JSON object.

mod cells;
mod input;
mod layout;
mod options;
mod rows;
#[cfg(test)]
mod tests;
mod times;

pub use input::{CsvInput, CsvRow};
pub use options::{CsvError, CsvOptions};
