//! Log compaction (`cleanup.policy=compact`) keeps the last record of each key and never changes offsets.
//!
//! ```text
//! | compacted segments        | cleanable segments              | unsettled or active segments |
//!   last record of each key     dirty: read into the offset map   untouched
//!                             ^ first dirty offset              ^ cleanable end
//! ```
//!
//! A pass reads the dirty records into a map from key to last offset. It then rewrites each segment below the cleanable
//! end without the superseded records, merging small neighbours. It works from the oldest segment on, so an old value
//! never outlives its tombstone, even if the pass is interrupted. Each compacted segment ends with a trailer
//! ([`super::CompactionTrailer`]) that records the range it covers and how far it is clean, so no other state is
//! persisted.
//!
//! Records of aborted transactions are removed, and those of committed ones are compacted normally. A marker stays
//! while any record of its transaction does, and then for `delete.retention.ms`, because a consumer may be waiting for
//! it.
//!
//! ```text
//! N.log.cleaned   being written; deleted after a crash
//! N.log.swap      complete and synced; replaces N.log and all segments that it covers, even after a crash
//! ```
//!
//! Every source segment is verified against the checksum in its index, so damage is never copied. The log's lock is
//! held only for planning and for the final renames. `raft::storage::compaction` throttles the pass and ensures that
//! recovery never refers to a replaced segment. `thin` uses the same pass to free space on a full disk.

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
mod thin;
mod transactions;

#[cfg(test)]
mod tests;

pub use cleaner::{CompactionStats, Pass};
pub use config::{CompactionConfig, SettledMark};
pub use error::CompactionError;
pub use plan::CompactionPlan;
pub(crate) use plan::PlannedRange;
pub use state::CompactionState;
pub use swap::{CleanedSegment, PendingSwap, check_swaps};
pub use thin::{Named, Namer, Thinned, Thinning, namer};
