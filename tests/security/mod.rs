//! TLS, logins, ACLs and quotas, tested with real brokers and clients. `fixture` starts a secured broker.

mod acls;
pub mod api_cases;
mod client;
mod commands;
mod ending;
pub mod fixture;
pub mod http;
mod listeners;
mod mirror;
pub mod permissions;
pub mod quotas;
mod routes;
mod secrets;
mod stores;
mod tables;
