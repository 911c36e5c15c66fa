//! Format 2, which needs only objects that never change.
//!
//! | files | content |
//! | --- | --- |
//! | `catalog`, `pack`, `series`, `folder`, `keys` | the format: manifests, packs, their names and their encryption |
//! | `writer`, `packer`, `repack`, `prune` | the steps that add one manifest |
//! | `create`, `resume`, `clean` | `tidemark backup create`, also after an interruption, and `tidemark backup clean` |
//! | `points`, `slices`, `generations` | recovery points: their writer, their rows, and the choice among clusters |
//! | `backups`, `verify`, `slice_check`, `restore` | the readers, which write nothing to the store |

mod backups;
mod catalog;
mod clean;
mod create;
mod folder;
mod generations;
mod keys;
mod newer;
mod one_topic;
mod pack;
mod packer;
mod points;
mod prune;
mod repack;
mod restore;
mod resume;
mod salvage;
mod series;
mod slice_check;
mod slices;
mod verify;
mod writer;

pub use backups::Backups;
pub(super) use catalog::Catalog;
pub use create::{create_in_store, create_in_store_with, plan_in_store};
pub use folder::has_format_2;
pub use generations::split_points_url;
pub use keys::{Identities, Recipients};
pub use newer::records_only_in;
pub(super) use packer::Packer;
pub use points::RecoveryPoints;
pub(super) use slices::{Slices, SlicesByPartition, tiered_ends};
