//! End-to-end tests of compacted topics on one and three brokers, including crashes.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests use the real clock, disk and network"
)]

mod alone;
#[path = "../replication/brokers.rs"]
#[allow(dead_code, reason = "another suite's three brokers")]
mod brokers;
mod internal;
mod keyed;
mod killed;
mod replicated;
