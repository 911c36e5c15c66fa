//! The indexes with which a reader skips batches: by key, by time, and to the latest record of each key.
//! `docs/internals/indexes.md` explains them.
//!
//! `keys`, `times` and `latest` derive their entries from batches, and turn them into `candidates`. `file` stores the entries
//! of one range of offsets, and `files` keeps those of a log. `thin` leaves the unwanted records out of a response.

mod candidates;
mod file;
mod files;
pub(crate) mod keys;
pub(crate) mod latest;
mod thin;
pub(crate) mod times;

pub(crate) use candidates::Candidates;
pub(crate) use file::{IndexFile, Kind, Span};
pub(crate) use files::{Indexes, Lookup};
pub use thin::{Thinned, whole_batches};
