//! Partitions as the request handlers see them: append, fetch, waiting, offset lookups, and the registry that follows
//! the metadata image. `api` handles the wire format, `metadata` the topics, and `log` the segments.
//!
//! There is no task per partition, which would cost a wake-up and a channel hop for each append. An append runs on the
//! connection's task, in a short synchronous section under the replica's lock. Commits arrive from the journal's sync
//! thread and wake the waiting requests. An idle partition is one allocation and has no timer.
//!
//! ```text
//! log start offset <= last stable offset <= high watermark <= log end offset
//! ```
//! Consumers see the records below the high watermark. `acks=all` is acknowledged when the high watermark passes the
//! batch, and so is `acks=1` with one replica. With more replicas, `acks=1` is acknowledged when the batch is in the
//! leader's log and in the page cache of its journal.
//!
//! The replica's lock guards appends and reads. The waiters' lock is never held while other code is called. Neither is
//! held across an await.

mod append;
mod batches;
mod clock_history;
mod cold;
mod compaction;
mod conditional;
mod damaged;
mod dedup;
mod dedup_load;
mod delete_records;
mod early;
mod expired_arrivals;
mod expiry_clock;
mod fetch;
mod forecast;
mod groups;
mod handover;
mod hold;
mod indexing;
mod intake;
mod leadership;
mod min_insync;
mod mirrored;
mod offsets;
#[allow(clippy::module_inception, reason = "the module's main type has the module's name")]
mod partition;
mod partitions;
mod payload;
mod plain;
mod plan;
mod presence;
mod problems;
mod queue_hold;
mod reassignment;
mod resolve;
mod restored;
mod retention;
mod scan_cache;
#[doc(hidden)]
pub mod search;
mod settings;
mod space;
mod throttles;
mod tiered;
mod undo;
mod unreadable;
mod validate;
mod waiters;

#[cfg(test)]
mod tests;

pub use append::{AckLevel, Append, AppendError, AppendOptions, AppendOrigin, AppendResult, ProposedAppend};
pub use batches::StoredBatch;
pub use compaction::CleanerConfig;
pub use damaged::renew_metadata;
pub use dedup::Deduplicator;
pub use delete_records::{DeleteRecordsError, DeletedRecords};
pub use fetch::{FetchError, FetchParams, FetchResult, FetchedRecords, RecordSlice};
pub use leadership::{Follower, Leadership};
pub use offsets::{FoundOffset, OffsetError, OffsetSpec};
pub use partition::{Partition, ProducerDescription};
pub use partitions::{LogDir, METADATA_LOG, PartitionSize, Partitions, PartitionsConfig};
pub use queue_hold::{FullHold, QueueNeed};
#[doc(hidden)]
pub use scan_cache::ScanCache;
pub use settings::{CompressionSetting, PartitionSettings};
pub use tiered::TierSettings;
pub use validate::RecordErrors;
pub use waiters::{CommitError, CommitFuture, FetchWaiter};

pub use crate::log::{ProducerConditions, VerifiedAt};

#[doc(hidden)]
pub use crate::raft::{AbsentVoters, RaftGroups};
#[doc(hidden)]
pub use {
    crate::log::{Named, Namer, Thinned, Thinning, namer},
    early::WhenDiskFull,
};
