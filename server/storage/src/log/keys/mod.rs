//! The index of keys: for a range of offsets, the batches in which a key may occur. `docs/internals/key-index.md`
//! explains it.
//!
//! `entries` derives the entries from batches, `file` stores those of one range, `index` keeps a log's files, and `thin`
//! leaves the unwanted records out of a response.

mod entries;
mod file;
mod index;
mod thin;

pub(crate) use entries::{Entries, hashes_of};
pub(crate) use file::Span;
pub(crate) use index::{KeyIndex, Lookup};
pub use thin::{Thinned, whole_batches};
