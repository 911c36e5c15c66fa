//! Replication: openraft on top of the replica's log and the broker's journal.
//!
//! ```text
//! propose ─→ openraft core ─→ LogStore::append ─→ log, journal ─→ (sync thread) IOFlushed ─→ core
//!                  │                                                                          │ majority
//!                  └─→ Peer::stream_append ─→ Carrier ~~> RaftGroups::serve ─→ core  Machine::apply ─→ CommitListener
//! ```
//!
//! Each Raft entry is one Kafka batch or one internal frame. Its index is the frame's position in the log, and its term
//! is the leader epoch. The leader assigns offsets in `append`, where the order becomes final. It also checks producer
//! sequences and compare-and-append conditions again there, and writes a void frame in place of a rejected batch.
//! Followers store frames byte for byte.
//!
//! The replica's lock is never held across an await. `replica` handles solo replicas, and [`Carrier`] hides the
//! network.

mod append;
mod batch_cache;
mod carrier;
mod catch_up_limits;
mod caught_up;
mod config;
mod confirm;
mod convert;
mod entry;
mod failover;
mod first_leader;
mod groups;
mod key_log_ids;
mod lease_queue;
mod machine;
mod member;
mod membership;
mod message;
mod peer;
mod pending;
mod proposal;
mod purge;
mod quorum;
mod remaining;
mod restart;
mod serve;
mod snapshot;
mod sole;
mod spread;
mod standing;
mod status;
mod store;
mod transfer;
mod unknown_producers;
mod write;

#[cfg(test)]
mod tests;

pub(super) use batch_cache::BatchCache;
pub use carrier::{Carrier, CarrierError, Lane};
pub use config::RaftGroupTiming;
pub(super) use entry::names_members;
pub(super) use groups::RaftGroup;
pub use groups::{RaftGroupError, RaftGroups};
pub(super) use member::{RaftMember, RecoveredMember};
pub(super) use membership::{encode as encode_membership, of_voters};
pub use proposal::{Proposal, ProposalOutcome};
pub(super) use purge::purge_for_compaction;
pub use serve::ServeError;
pub(super) use snapshot::replace_dir;
pub(super) use sole::{append_sole, vote_for_itself, voters};
pub use spread::SpreadError;
pub use standing::MemberProgress;
pub use status::{FollowerStatus, RaftGroupStatus};
