//! Recognises records that are sent a second time.
//!
//! A sender that may retry adds a [`Stamp`] to each record, as a record header. A [`Table`] remembers the stamps of one
//! partition. Because the stamps are stored with the records, the table can always be rebuilt from the log. On Tidemark
//! the partition's leader holds the table; in front of other clusters the client does.

mod stamp;
mod table;
#[cfg(test)]
mod tests;

pub use stamp::{STAMP_HEADER, Sequence, Stamp};
pub use table::{Gaps, Position, RECORDS_MAX, Table, Verdict, WINDOW_MS};
