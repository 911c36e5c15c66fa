//! A broker in memory for unit tests. A test sets its permissions, quotas and faults, and can pause tokio's clock.
//!
//! Every topic has one partition. There are no groups, so the tests of queues need a real broker.
#![allow(clippy::unwrap_used, clippy::panic, clippy::missing_panics_doc, reason = "only tests use this module")]
#![allow(clippy::disallowed_methods, reason = "the fake takes the place of the broker that starts all tasks")]

mod broker;
mod requests;

pub use broker::{FakeBroker, State};
