//! Backups of a running cluster in a directory or a bucket. `docs/internals/backups.md` has the formats and
//! the reasons.
//!
//! `snapshot` notes one consistent state of the cluster, `copy` brings one partition up to it, and `create` repeats both
//! until they agree. `manifest` describes the result, and `restore` fills a new cluster from it. `reader` finds the
//! offsets that cannot be copied, and `step` lets a run continue another. `expiry` and `periods` say what `--keep` deletes,
//! and `unknown` is what it leaves alone. `directory`, `data_file`, `journal` and `prune` store format 1, and `bucket` stores
//! format 2, which includes the recovery points of a cluster.
#![allow(clippy::disallowed_methods, reason = "these are the user's files, not a broker's data")]

mod bucket;
mod copy;
mod create;
mod data_file;
mod directory;
mod expiry;
mod journal;
mod manifest;
#[doc(hidden)]
pub mod one_topic;
mod periods;
mod prune;
mod reader;
mod restore;
mod retry;
mod snapshot;
mod step;
mod target;
mod unknown;
mod work;

#[doc(hidden)]
pub use bucket::records_only_in;
pub use bucket::{Backups, Identities, Recipients, RecoveryPoints, create_in_store, has_format_2, split_points_url};
pub use create::{Created, create};
pub use directory::Directory;
pub use manifest::Manifest;
pub use restore::{confirm, restore};
pub use work::Progress;
use work::{AT_ONCE, PIECE_BYTES};
#[doc(hidden)]
pub use {
    bucket::{create_in_store_with, plan_in_store},
    create::{create_with, plan},
    expiry::Expiry,
    unknown::Unknown,
    work::CreateOptions,
};
