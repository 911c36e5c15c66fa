//! The broker's side of TLS and SASL, tested with a raw client that can break every rule.

mod authority;
mod between_brokers;
pub mod client;
mod oauthbearer;
mod sasl;
mod server;
mod settings;
mod tls;
