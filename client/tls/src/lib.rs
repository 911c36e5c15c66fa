//! Keystores, truststores and the verification of certificates, for every TLS connection of the client and the broker.
//!
//! `store` reads a file, and `format` recognizes its content: `pem`, `pkcs12`, `jks` or DER, with `encryption` for all.
//! `identity` pairs a key with its chain, and `trust` holds the trusted certificates. `verifier` decides about a peer,
//! `diagnosis` and `defects` put a refusal into words, and `handshake` hands those words to the caller. Callers read
//! the settings and open the connections. `anchor` and `token_key` verify what a registry of devices holds, and `jwt`
//! takes tokens apart.

mod anchor;
mod certificate;
mod defects;
mod diagnosis;
mod encryption;
mod format;
mod handshake;
mod identity;
mod jks;
mod jwt;
mod name;
mod pem;
mod pkcs12;
mod private_key;
mod revocations;
mod snapshot;
mod store;
mod token_key;
mod trust;
mod trusted;
mod verifier;

pub use anchor::{Summary, leads_to};
pub use certificate::{Role, first_common_name};
pub use defects::{defects, validity_problem};
pub use handshake::{Refusal, explained};
pub use identity::Identity;
pub use jwt::Jwt;
pub use name::{distinguished_name, openssl_subject};
pub use snapshot::{Keystore, Snapshot};
pub use store::{Content, Password, Store, StoreError};
pub use token_key::TokenKey;
pub use trust::Trust;
pub use verifier::Verifier;

#[cfg(test)]
mod tests;
