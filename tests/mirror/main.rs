//! Tests of the mirror, with two clusters as real processes.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests use the real clock, disk and network"
)]

#[allow(dead_code, reason = "its own suite uses the rest")]
#[path = "../replication/brokers.rs"]
mod brokers;
mod clocks;
mod compacted;
mod copying;
mod data_loss;
mod differences;
mod failback;
mod faults;
mod kills;
mod ledger;
mod outages;
mod pair;
mod promotion;
mod reports;
mod slow_links;
mod sources;
mod transactions;
