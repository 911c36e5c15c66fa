//! A group consumer that uses Kafka's classic protocol and can share a group with any other client.
//!
//! ```text
//! Consumer (polls) ──── PollState: polls, released ───▶ Member (a task): joins, heartbeats, leaves
//!                  ◀── Membership: what to read, when to stop ──
//! ```
//!
//! `consumer` is the handle and `fetcher` fetches its records. `member` is the background task, which uses `join`,
//! `assignor` and `start_offsets`. `membership` holds the state that handle and task share.
//!
//! Rebalances are eager: every member commits and releases all its partitions. Cooperative rebalances, the protocol of
//! KIP-848 and pattern subscriptions are not supported.

mod assignor;
mod config;
#[allow(clippy::module_inception)]
mod consumer;
mod fetcher;
mod join;
mod manual;
mod member;
mod membership;
mod start_offsets;

pub use config::{ConsumerConfig, OffsetReset};
pub(crate) use consumer::UncommittedOffsets;
pub use consumer::{Consumer, ConsumerEvent};
