//! A group that uses the consumer protocol (KIP-848), in which the coordinator assigns the partitions. It follows
//! Kafka's `GroupMetadataManager` and `ConsumerGroup`, which are the reference in case of doubt.
//!
//! ```text
//! heartbeat ─▶ member ───▶ group epoch ──▶ target assignment ───▶ current assignment ─▶ response
//!              metadata    (+1 if topics   (at most once per      (revoke first, then take over
//!                           or members      assignment interval)   what others have released)
//!                           have changed)
//! ```
//!
//! The state machine takes the time and the topics as input and returns records (`Changes`). Its state is the latest
//! value of each key, and only [`Group::apply`] changes it, so a new leader loads the same state from the log.
//! [`Group::revert`] undoes a step whose records were rejected. Sessions and other deadlines are not persisted, and
//! restart with each leader.
//!
//! `classic_member` serves members that use the classic protocol, and `migration` converts a live group between the
//! protocols.

mod assign;
mod classic_member;
mod deadlines;
mod effects;
mod embedded;
mod group;
mod heartbeat;
mod leave;
mod message;
mod migration;
mod reconcile;
mod regex;
mod repair;
mod tally;
mod target;
mod topics;
mod view;

#[cfg(test)]
mod tests;

pub use assign::Assignor;
pub use effects::{Changes, Step};
pub use group::Group;
pub use message::{
    ConsumerGroupDescription, ConsumerHeartbeat, ConsumerHeartbeatResponse, ConsumerMemberDescription, LEAVES,
    LEAVES_FOR_NOW, NamedPartitions,
};
pub use topics::Topics;
