//! Tests a single real broker with librdkafka, Tidemark's client and raw requests.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests use the real clock, disk and network"
)]

mod acks;
mod broker_settings;
mod client;
mod coordinated;
mod crash;
mod librdkafka;
mod own;
mod produce_fetch;
mod requests;
mod retention;
mod topic_rules;
mod transactions;

/// The binary under test.
fn broker() -> harness::BrokerOptions {
    harness::BrokerOptions::new(env!("CARGO_BIN_EXE_tidemark"))
}
