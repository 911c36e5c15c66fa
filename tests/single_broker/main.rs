//! Stories of one broker, told to the real binary by librdkafka, by our own client and by raw requests: one file for each.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test stands outside the seams"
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
