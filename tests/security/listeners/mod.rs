//! The broker's side of TLS and SASL, tested with a raw client that can break every rule.

pub mod authority;
mod between_brokers;
pub mod client;
mod oauthbearer;
mod sasl;
pub mod server;
mod settings;
mod tls;
