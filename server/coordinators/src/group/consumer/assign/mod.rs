//! Kafka's two server-side partition assignors.
//!
//! - `uniform` balances the partitions as evenly as possible, with as few moves as that allows.
//! - `range` gives each subscriber a contiguous range of each topic, which keeps equally sized topics co-partitioned.
//!
//! Both are pure functions of the members, their subscriptions and the previous assignment. As in Kafka 4.3, neither is
//! rack-aware.

mod assignor;
mod even;
mod even_mixed;
mod range;

pub use assignor::{Assignor, AssignorMember, Subscriptions};
