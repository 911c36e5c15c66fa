//! TLS, logins, ACLs and quotas, tested with real brokers and clients. `fixture` starts a secured broker.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests use real clocks, files and processes"
)]

mod acls;
mod api_cases;
mod client;
mod commands;
mod fixture;
mod http;
mod listeners;
mod mirror;
mod permissions;
mod quotas;
mod secrets;
mod stores;
