//! Recognises records that are sent a second time.
//!
//! A sender that may retry adds a [`Stamp`] to each record, as a record header. A [`Table`] remembers the stamps of one
//! partition. Because the stamps are stored with the records, the table can always be rebuilt from the log. On Tidemark
//! the partition's leader holds the table; in front of other clusters the client does. A [`Search`] reads
//! the older numbered records, for which the table has no room, from the log.

mod producer;
mod search;
mod stamp;
mod table;
#[cfg(test)]
mod tests;

pub use search::{Search, for_each_stamp};
pub use stamp::{STAMP_HEADER, Sequence, Stamp};
pub use table::{Gaps, Position, RECORDS_MAX, Table, Verdict, WINDOW_MS};
