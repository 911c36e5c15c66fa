//! SCRAM (RFC 5802 and RFC 7677) as Kafka uses it: without channel binding and without SASLprep.
//!
//! `mechanism` has the hash functions, `credential` the keys that a broker stores, and `attributes` the message
//! grammar. `client` and `server` are the two sides of a login. Callers supply the random bytes and the connection.

mod attributes;
mod client;
mod credential;
mod error;
mod mechanism;
mod server;

pub use client::{ClientExchange, ServerSignature};
pub use credential::{Credential, ITERATIONS};
pub use error::ScramError;
pub use mechanism::Mechanism;
pub use server::{ClientFirst, ServerExchange};

#[cfg(test)]
mod tests;
