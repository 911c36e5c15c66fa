//! How the tests of this suite start their brokers and use them.

/// The binary under test.
pub(super) fn broker() -> harness::BrokerOptions {
    harness::BrokerOptions::new(env!("CARGO_BIN_EXE_tidemark"))
}
