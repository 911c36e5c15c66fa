//! The harness for all test suites: broker processes, Apache Kafka, raw connections and bounded waits.
//!
//! It drives the broker only through its command line, sockets and signals. Every wait has a timeout, every process is
//! stopped when its handle is dropped, and a failing test prints its broker's output.
#![allow(clippy::disallowed_methods, reason = "tests use the real clock, real files and real processes")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a broken harness must fail the test at once"
)]

pub mod apache;
pub mod broker;
pub mod bucket;
#[path = "../checker/mod.rs"]
pub mod checker;
pub mod connection;
pub mod documented;
pub mod files;
pub mod http;
pub mod http_retries;
pub mod mqtt;
mod ports;
pub mod process;
pub mod requests;
pub mod rest;
#[path = "../rig/mod.rs"]
pub mod rig;
pub mod share;
pub mod streams;
pub mod topics;
pub mod transactions;
pub mod wait;

pub use apache::Apache;
pub use broker::{Broker, BrokerOptions, StartingBroker, voters};
pub use connection::{Connection, encode_request, frame};
pub use files::{copy_dir, copy_unnoticed, flip};
pub use ports::{free_address, free_ports};
pub use process::Process;
pub use wait::{block_on, eventually, now_ms, until};
