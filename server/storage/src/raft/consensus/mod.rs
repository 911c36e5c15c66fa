//! Replication: openraft on top of the replica's log and the broker's journal.
//!
//! ```text
//! propose ─→ openraft core ─→ LogStore::append ─→ log, journal ─→ (sync thread) IOFlushed ─→ core
//!                  │                                                                          │ majority
//!                  └─→ Peer::stream_append ─→ transport ~~> RaftGroups::serve ─→ core  state machine ─→ CommitListener
//! ```
//!
//! Each Raft entry is one Kafka batch or one internal frame. Its index is the frame's position in the log, and its term
//! is the leader epoch. The leader assigns offsets in `append`, where the order becomes final. It also checks producer
//! sequences and compare-and-append conditions again there, and writes a void frame in place of a rejected batch.
//! Followers store frames byte for byte.
//!
//! Idle groups cost next to nothing: `sessions` and `watch` replace openraft's timers, and `instance` unloads it.
//!
//! The replica's lock is never held across an await. `replica` handles solo replicas, and [`RaftTransport`] hides the
//! network.

mod append;
mod batch_cache;
mod catch_up_limits;
mod caught_up;
mod commit_notices;
mod config;
mod confirm;
mod convert;
mod doubt;
mod entry;
mod failover;
mod first_leader;
mod groups;
mod heartbeat;
mod instance;
mod key_log_ids;
mod last_voter;
mod lease_queue;
mod member;
mod member_progress;
mod membership;
mod message;
mod peer;
mod pending;
mod proposal;
mod purge;
mod quorum;
mod read_lease;
mod registration;
mod replication_wait;
mod restart;
mod serve;
mod sessions;
mod sessions_in;
mod snapshot;
mod sole_voter;
mod state_machine;
mod status;
mod step_down;
mod store;
mod throttle;
mod transfer;
mod transport;
mod unknown_producers;
mod watch;
mod write;

#[cfg(test)]
mod tests;

pub(super) use batch_cache::BatchCache;
pub use config::RaftGroupTiming;
pub use doubt::{AbsentVoters, Doubt};
pub(super) use entry::names_members;
pub(super) use groups::RaftGroup;
pub use groups::{RaftGroupError, RaftGroups};
pub(super) use member::{RaftMember, RecoveredMember};
pub use member_progress::MemberProgress;
pub(super) use membership::{encode as encode_membership, of_voters};
pub use proposal::{Proposal, ProposalOutcome};
pub(super) use purge::{begin as begin_purge, purge_for_compaction};
pub use replication_wait::ReplicationWaitError;
pub use serve::ServeError;
pub use sessions::SessionConfig;
pub(super) use snapshot::replace_dir;
pub(super) use sole_voter::{append_sole, vote_for_itself, voters};
pub use status::{FollowerStatus, RaftGroupStatus};
pub use throttle::{ThrottleKind, Throttles};
pub use transport::{Lane, RaftTransport, RaftTransportError};
