//! Compaction: of each key the last record stays (`cleanup.policy=compact`), offsets never change.
//!
//! ```text
//! | compacted, one behind the other | plain segments that may be compacted | settled later, or the active one |
//!   last record of each key           dirty: read into the offset map        untouched
//!                                   ^ first dirty offset                    ^ cleanable end
//! ```
//! A pass reads the dirty part into a map (key → last offset), then writes every segment below the cleanable end anew without
//! the records that a newer one replaces, oldest first, small neighbours into one. So no older record outlives the tombstone
//! that replaced it, wherever a pass ends. A compacted segment says itself what it stands for ([`super::Compacted`]): how far
//! it reaches, and up to where it is clean; a restart needs no other memory of it.
//!
//! Of an aborted transaction no record stays, of a committed one the same as of other records. A marker stays as long as something
//! of its transaction does, and then for `delete.retention.ms`, as a tombstone: who reads may wait for it.
//!
//! ```text
//! N.log.cleaned   being written: of no use after a crash
//! N.log.swap      whole and synced: takes the place of N.log and of all segments up to its end, also after a crash
//! ```
//! Every source is read against the checksum that its index has of it: damage is never copied. The log's lock is held for
//! a look before a pass and for the renames behind it. Its caller sees to it that no checkpoint and no journal that a start
//! may use speaks of what is replaced (`raft::storage::compaction`). Not here: when, which log, how fast.

mod cleaner;
mod config;
mod error;
mod offset_map;
mod output;
mod plan;
mod retain;
mod source;
mod state;
mod swap;
mod transactions;

#[cfg(test)]
mod tests;

pub use cleaner::{CompactionStats, Pass};
pub use config::{CompactionConfig, Settled};
pub use error::CompactionError;
pub use plan::CompactionPlan;
pub use state::CompactionState;
pub use swap::Cleaned;
