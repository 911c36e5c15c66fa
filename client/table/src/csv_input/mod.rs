//! Reads CSV as loggers and spreadsheets save it.
//!
//! `rows` splits the bytes. From the first rows, `layout` finds the separator and the header, `cells` the decimal mark and
//! the columns with numbers, and `times` the spelling of times. `input` then passes each row to `body`, which picks
//! the data, and to `table`, which turns that into JSON.

mod body;
mod cells;
mod input;
mod layout;
mod notes;
mod options;
mod rows;
mod table;
#[cfg(test)]
mod tests;
mod times;

pub use input::{CsvInput, CsvRow};
pub use options::{CsvError, CsvOptions};
