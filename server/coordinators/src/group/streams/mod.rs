//! A streams group (KIP-1071), in which the coordinator assigns the tasks of a Kafka Streams application.
//!
//! ```text
//! topology + topics ─▶ layout ─▶ group epoch ─▶ target of each member ─▶ held tasks ─▶ response
//! ```
//!
//! The epochs work as in `consumer`. A step changes the group first, and `requests` then writes the changes or reverts
//! them. Sessions and the members' task offsets are not stored. `api` creates the internal topics.

mod assign;
mod error;
mod group;
mod heartbeat;
mod layout;
mod reconcile;
mod record;
mod requests;
mod settings;
mod view;

#[cfg(test)]
mod tests;

pub use error::StreamsError;
pub(super) use group::Group;
pub use heartbeat::StreamsHeartbeat;
pub(super) use record::StreamsKey;
pub use settings::{StreamsGroupConfig, StreamsSettings};
