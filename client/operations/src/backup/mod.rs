//! Backups of a running cluster in a directory. `docs/internals/backups.md` has the format and the reasons.
//!
//! `snapshot` notes one consistent state of the cluster, `copy` brings one partition up to it, and `create` repeats both
//! until they agree. `directory`, `manifest` and `data_file` are the files. `restore` fills a new cluster.
#![allow(clippy::disallowed_methods, reason = "these are the user's files, not a broker's data")]

mod copy;
mod create;
mod data_file;
mod directory;
mod manifest;
mod restore;
mod retry;
mod snapshot;
mod work;

pub use create::{Created, create};
pub use directory::Directory;
pub use manifest::Manifest;
pub use restore::{confirm, restore};
pub use work::Progress;
use work::{AT_ONCE, PIECE_BYTES};
