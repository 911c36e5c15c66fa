//! The runtime shared by the group and transaction coordinators. Their state lives in an internal topic. For each
//! partition, the leader runs a [`StateMachine`] that is built from the partition's records.
//!
//! ```text
//! Shards (one internal topic) ─▶ Shard (one per partition) ─▶ StateMachine ─▶ ShardLog ─▶ Partition::append
//!                                   ▲
//!                                ShardTask: follows the leadership, loads, applies commits, runs timers
//! ```
//!
//! A shard is inactive, loading or active. Requests to an active shard run on the caller's task, under the shard's
//! lock. They append under the same lock, so the log has the same order as the state changes. Each write is *settled*,
//! meaning applied, in that order once it is committed. If the outcome of a write is unknown, the shard is reloaded and
//! waiting clients look up the coordinator again.
//!
//! Each shard has one task, and the caller's task supervises them. A shard's lock is held briefly and never across an
//! await, and the replica's lock may be taken under it. Per shard, at most 10,000 writes and 64 MiB may be pending, and
//! there is one load buffer.

mod error;
mod load;
mod shard;
mod shard_log;
mod shard_task;
mod shards;
mod state_machine;

pub use error::CoordinatorError;
pub use shard::Shard;
pub use shard_log::{RecordBytes, ShardLog};
pub use shards::{Shards, partition_for};
pub use state_machine::{CurrentTime, Limits, OperationContext, StateMachine};
pub use tidemark_wire::fields::{Reader, RecordError, Writer};
