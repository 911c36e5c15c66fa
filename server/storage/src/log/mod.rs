//! One partition's log: segments of Kafka v2 batches as they were sent, and the files derived from them.
//!
//! ```text
//! <topic>-<partition>/
//!   00000000000000000000.log        header frame, batches and rare internal frames, one after the other
//!   00000000000000000000.index      a row every 4 KiB and for every internal frame: (raft index, offset, largest
//!                                   timestamp before it, position, running CRC); the timestamps make it the time index too
//!   00000000000000000000.txnindex   aborted transactions whose marker lies in the segment; created on demand
//!   00000000000000000000.snapshot   producer state at a segment's start, or at a checkpoint
//!   START-END-EPOCH-MERGES.keys     the batches of each key in a range of offsets; created on demand
//!   START-END-EPOCH-MERGES-CLOCK.times, .latest
//!                                   the times of its batches, and the latest record of each key; created on demand
//!   leader-epoch-checkpoint         (epoch, first offset)
//!   partition.metadata              topic id
//!   remote.manifest                 the slices of a tiered topic in the store; created on demand
//! ```
//!
//! The log start offset is at most the end of the first segment, offsets increase from frame to frame, and a frame's
//! Raft index is its ordinal. The other files are verified when they are read, and all but the manifest can be rebuilt.
//!
//! The module is synchronous and has a single writer, which holds `&mut Log`. Writes go to the page cache, and
//! [`Log::capture`] returns the files to sync. A volatile log is the same code on an in-memory disk. `raft` handles
//! commits and the journal.

mod append;
mod backlog;
mod by_index;
mod check;
mod compact;
mod config;
mod copy;
mod cut;
mod derived;
mod error;
mod frame;
mod header_check;
mod index;
mod leader_epoch;
#[allow(clippy::module_inception, reason = "the module is named after its main type")]
mod log;
mod manifest;
mod open;
mod open_transactions;
mod producer_state;
mod read;
mod retention;
mod scan;
mod scrub;
mod sealed;
#[doc(hidden)]
pub mod search;
mod segment;
mod surplus;
mod tail;
mod tiered;
mod timestamp;
mod transactions;
mod truncate;
mod txn_index;
mod walk;

#[cfg(test)]
mod tests;

pub use append::AppendedFrame;
pub use by_index::{FrameBytes, IndexedFrame};
pub use check::{Finding, FindingKind, SegmentCheck, check_locked_segment, check_segment, rebuild_index, segments_in};
pub(crate) use compact::PlannedRange;
pub use compact::{
    CleanedSegment, CompactionConfig, CompactionError, CompactionPlan, CompactionState, CompactionStats, Pass,
    PendingSwap, SettledMark, check_swaps,
};
#[doc(hidden)]
pub use compact::{Named, Namer, Thinned, Thinning, namer};
pub use config::{LogConfig, LogIdentity};
pub use copy::PinnedFile;
pub use error::{AppendError, LogError, ReadError, SequenceError};
pub use frame::{CompactionTrailer, InternalKind, SegmentHeader};
pub use leader_epoch::EpochEntry;
pub use log::{ALONE, Capture, Log};
pub use manifest::ManifestChange;
pub use open::{Extent, OpenReport};
pub use producer_state::{ProducerConditions, ProducerInfo, SequenceCheck, VerifiedAt};
pub use read::{FileSlice, ReadSlices};
pub use scan::{FrameScan, ScanItem};
pub use scrub::{CorruptRange, ScrubMark, ScrubProgress, SegmentScrub, Suspect};
pub(crate) use segment::{file_name, records_timestamp};
pub(crate) use surplus::SurplusFrame;
pub use tiered::LocalRetention;
pub use tiered::ManifestUpdate;
pub use timestamp::TimestampOffset;
pub(crate) use timestamp::first_at_or_after;
pub use txn_index::AbortedTransaction;
pub use walk::{FrameWalk, WalkedFrame};

pub use crate::journal::LogEnd;
