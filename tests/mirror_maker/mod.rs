//! Relay mode and `mm2.properties`, with real processes. `scenarios` runs between any two clusters: between two
//! Tidemark brokers in a plain test run, and with Apache Kafka in `apache`, whose tests need `--ignored`.

mod adoption;
mod apache;
mod cluster;
mod commands;
mod failures;
mod formats;
mod reports;
mod scenarios;
mod secured;
pub mod setup;
