//! Keeps an Iceberg table in a store. `docs/internals/iceberg.md` explains why each record is there once.
//!
//! `metadata`, `manifest` and `avro` are Iceberg's formats, and `state` is what the writer stores beside them. `objects`
//! names all files. `table` loads and commits versions, and `snapshot` builds the manifests of one. `append` adds the new
//! records, with `topics` and `partition` for their sources, and `anchors` notices a log that has gone back. `merge` replaces
//! small files, and `sweep` deletes what was replaced.

mod anchors;
mod append;
mod avro;
mod manifest;
mod merge;
mod metadata;
mod objects;
mod partition;
mod snapshot;
mod state;
mod sweep;
mod table;
mod topics;

pub use append::{Appender, Pass, Sources};
pub use merge::Merger;
pub use state::Positions;
pub use sweep::Sweeper;
pub use table::{Newest, Table, Terms, Totals};
