//! Relay mode and `mm2.properties`, with real processes. `scenarios` runs between any two clusters: between two
//! Tidemark brokers in a plain test run, and with Apache Kafka in `apache`, which needs the feature `differential`.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests use the real clock, disk and network"
)]

mod adoption;
#[cfg(feature = "differential")]
mod apache;
#[allow(dead_code, reason = "the replication suite uses the rest")]
#[path = "../replication/brokers.rs"]
mod brokers;
mod cluster;
mod commands;
mod failures;
#[allow(dead_code, reason = "the security suite uses the rest")]
#[path = "../security/fixture.rs"]
mod fixture;
mod formats;
mod reports;
mod scenarios;
mod secured;
mod setup;
