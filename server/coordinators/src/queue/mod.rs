//! Share groups on the leaders of their partitions: locks, retries, dead letters and share sessions.
//!
//! ```text
//! Queues ─▶ SharePartition (one per group and partition) ─▶ RecordStates
//!                 │ task
//!                 ▼
//!           QueueServices ─▶ the group's coordinator, and the topic for dead letters
//! ```
//!
//! The topic's log is only read. Locks live in memory, and everything else is stored as one record by the group's
//! coordinator. An acknowledgement is answered once a state that includes it is committed there.

mod acquire;
mod dead;
mod dead_letters;
mod error;
mod examine;
mod health;
mod load;
mod peek;
mod poll;
mod priority;
mod queues;
mod services;
mod sessions;
mod share_partition;
mod states;
mod survey;
mod task;
mod transaction;

pub use acquire::Acquisition;
pub use error::QueueError;
pub use peek::{peek, peek_at};
pub use poll::Poll;
pub use queues::Queues;
pub use services::{DeadLetterLimits, QueueServices};
pub use sessions::{ConnectionSessions, Session};
pub use share_partition::{PendingStore, SharePartition};
pub use states::{Demand, Holder};
