//! A consumer as a member of a group, with Kafka's classic protocol: it shares the partitions of topics with the other members,
//! whatever client they are, and goes on where the group has committed.
//!
//! ```text
//! Consumer (polls) ──── Attention: polls, released ───▶ Member (a task): joins, heartbeats, leaves
//!                  ◀── Standing: what to read, when to stop ──
//! ```
//! `consumer` is what its user holds, `fetching` its records; `member` the task, `join` how it gets in, `assignor` (pure) who reads
//! what, `beginning` from where; `standing` what the two tell each other.
//!
//! A rebalance takes all partitions of all members, and shares them out anew; each commits what it has read before it lets go.
//! Not here: the newer protocol, in which the broker shares out; cooperative rebalances; subscriptions by pattern.

mod assignor;
mod beginning;
mod config;
#[allow(clippy::module_inception)]
mod consumer;
mod fetching;
mod join;
mod manual;
mod member;
mod standing;

pub use config::{ConsumerConfig, OffsetReset};
pub use consumer::Consumer;
pub(crate) use consumer::Given;
