//! Replicas: the only room that writes log plus journal, and the data directory as a whole.
//!
//! ```text
//! <data>/.lock  meta.properties      who owns the directory, and which format it has
//! <data>/boot.properties             whether what was not synced may be lost
//! <data>/journal/                    one stream for all replicas
//! <data>/<topic>-<partition>/        one log each; `…-stray`: not in the metadata; `…-delete`: on its way out
//! ```
//! A partition with one replica is *solo*: no Raft machinery, commit = synced here, the epoch rises at every start. One with
//! more is a *group*: openraft decides, over the same log and journal (`group`). An
//! append writes the log and the journal under the replica's lock, in that order; the journal's sync thread then moves the
//! high watermark and calls the [`CommitListener`]. One thread, `checkpoint`, syncs segments behind the appends and
//! looks for rot in those that are sealed.
//!
//! Locks, in the order they may nest: a replica's log or the list of replicas, then the journal's. Not here: Kafka's rules for
//! batches, topics, APIs.

mod commit;
mod condition;
mod consensus;
mod error;
mod node_id;
mod replica;
mod role;
mod storage;

pub use commit::{CommitListener, Visible};
pub use condition::Condition;
pub use consensus::{
    Carrier, CarrierError, FollowerStatus, Lane, Proposal, Proposed, RaftGroupError, RaftGroupStatus, RaftGroupTiming,
    RaftGroups, ServeError, SpreadError, Standing,
};
pub use error::{ReplicaError, StorageError};
pub use node_id::NodeId;
pub use replica::{Appending, Durability, Replica};
pub use role::Role;
pub use storage::{
    compaction::{CompactionOrder, CompactionTotals},
    directory::{ReplicaKey, ReplicaKind, Storage, StorageConfig},
    meta_properties::{MetaProperties, random_id, random_incarnation},
    survivor::{Remains, Sole},
};
