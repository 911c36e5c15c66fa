//! Runs a real broker on corrupt, missing or foreign files. It must name the file, the cause and the next step, serve
//! the intact data and lose nothing.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests use the real clock, disk and network"
)]

mod directories;
mod exits;
mod records;
mod refused;
mod served;

/// The binary under test.
fn broker() -> harness::BrokerOptions {
    harness::BrokerOptions::new(env!("CARGO_BIN_EXE_tidemark"))
}
