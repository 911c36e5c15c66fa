//! All suites that need only Rust, in one program: it is linked once, and tests that wait overlap with those that
//! compute. `cargo test --workspace --test suites -- bridge::` runs one suite. `quick.rs` lists the part that a plain
//! `cargo test` runs.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests use the real clock, disk and network"
)]

mod amqp;
mod architecture;
mod assembly;
mod bridge;
mod brokers;
mod buckets;
mod cli;
mod compaction;
mod damage;
mod devices;
mod edge;
mod faults;
mod fleet;
mod groups;
mod history;
mod iceberg;
mod jobs;
mod mirror;
mod mirror_maker;
mod mqtt;
mod operations;
mod program;
mod queues;
mod replay;
mod replication;
mod security;
mod single_broker;
mod small_box;
mod wire;
