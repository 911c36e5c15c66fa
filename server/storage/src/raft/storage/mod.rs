//! The data directory: opening it, recovery at startup, checkpoints, compaction and the background scrub.
//!
//! `consensus` handles replication.

mod boot;
pub(super) mod bypass;
mod captured_state;
mod checkpoint;
mod clock_file;
pub(super) mod compaction;
pub(super) mod directory;
mod doubts;
mod flush;
pub(super) mod free_space;
mod leftovers;
mod lost_creations;
pub(super) mod meta_properties;
mod placement;
pub(super) mod recovery;
mod reopen;
mod replica_list;
mod restore;
mod scrub;
pub(super) mod sizes;
pub(super) mod survivor;
pub(super) mod whole_file;

#[cfg(test)]
mod tests;
pub use clock_file::{CLOCK_FILE, Misdated, StoredClock};
