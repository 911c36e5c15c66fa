//! Replicas and the data directory. This is the only module that writes to both a log and the journal.
//!
//! ```text
//! <data>/.lock, meta.properties    the owner and format of the directory
//! <data>/boot.properties           shows whether unsynced data may have been lost
//! <data>/journal/                  one write-ahead journal for all replicas
//! <data>/<topic>-<partition>/      one log each (`…-stray`: unknown to the metadata; `…-delete`: being deleted)
//! ```
//!
//! `storage` opens, recovers and checkpoints the directory. `consensus` runs a Raft group for each partition with
//! several replicas. A partition with one replica is *solo*: it uses no Raft, a batch is committed once it is synced
//! locally, and the leader epoch increases at every startup.
//!
//! An append writes the log and then the journal under the replica's lock. The journal's sync thread then advances the
//! high watermark and calls the [`CommitListener`]. The `checkpoint` thread syncs segments in the background and scans
//! sealed segments for corruption.
//!
//! Lock order: a replica's log or the list of replicas first, then the journal. `partition` enforces Kafka's rules for
//! batches.

mod activity;
mod admission;
mod commit;
mod condition;
mod consensus;
mod error;
mod log_start;
mod manifest;
mod node_id;
mod replacement;
mod replica;
mod role;
mod storage;

pub(crate) use activity::Activity;
pub use commit::{CommitListener, VisibleData};
pub use condition::AppendCondition;
pub use consensus::{AbsentVoters, SessionConfig};
pub use consensus::{
    FollowerStatus, Lane, MemberProgress, Proposal, ProposalOutcome, RaftGroupError, RaftGroupStatus, RaftGroupTiming,
    RaftGroups, RaftTransport, RaftTransportError, ReplicationWaitError, ServeError, ThrottleKind, Throttles,
};
pub use error::{ReplicaError, StorageError};
pub use node_id::NodeId;
pub use replica::{BatchPosition, Durability, Replica};
pub use role::Role;
pub(crate) use storage::free_space::ReserveUser;
pub use storage::{
    CLOCK_FILE, Misdated, StoredClock,
    compaction::{CompactionOrder, CompactionTotals},
    directory::{ReplicaKey, ReplicaKind, Storage, StorageConfig},
    meta_properties::{MetaProperties, random_id, random_incarnation},
    survivor::{ReplicaSummary, SoleVoter},
};
#[doc(hidden)]
pub use storage::{free_space::FreeSpace, sizes::DiskSizes};
