//! Short scenarios with several real brokers and the command line. The `faults` suite covers faults under load.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests use the real clock, disk and network"
)]

mod availability;
mod brokers;
mod cancelled_moves;
mod changes;
mod coordinated;
mod corruption;
mod first_leaders;
mod grow;
mod http;
mod idempotence;
mod largest;
mod local;
mod loggers;
mod misuse;
mod pair;
mod peer_bytes;
mod power;
mod quiet;
mod racks;
mod raft_port;
mod recover;
mod reports;
mod rest_consumers;
mod retention;
mod throttles;
mod torn;
mod transactions;
mod upgrade;
