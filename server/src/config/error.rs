//! Why settings do not make a broker. Not here: who says so.

use std::net::SocketAddr;

/// Why settings do not make a broker.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A value does not fit its key, or another key's value.
    #[error("{why}")]
    Value {
        /// The key.
        key: String,
        /// What is wrong, with key and value.
        why: String,
    },
    /// A listener or an advertised address is none.
    #[error("{key}={value} does not have the form HOST:PORT ({why})")]
    Address {
        /// The key.
        key: &'static str,
        /// The value.
        value: String,
        /// What is wrong.
        why: String,
    },
    /// A listener that others can reach, without encryption.
    #[error(
        "{address} can be reached from other machines and is not encrypted ({key}); use TLS (see `tidemark cert init`), listen on 127.0.0.1, or pass --allow-plaintext"
    )]
    Plaintext {
        /// The key.
        key: &'static str,
        /// The listener.
        address: SocketAddr,
    },
}

impl ConfigError {
    /// A value that is none of those that are allowed.
    pub(super) fn not_allowed(key: &str, value: &str, allowed: &str) -> Self {
        Self::value(key, format!("{key}={value} is not allowed; the value must be {allowed}"))
    }

    /// A value that is wrong for a reason of its own.
    pub(super) fn value(key: &str, why: String) -> Self {
        Self::Value { key: key.to_owned(), why }
    }

    /// The setting to change.
    pub fn key(&self) -> &str {
        match self {
            Self::Value { key, .. } => key,
            Self::Address { key, .. } | Self::Plaintext { key, .. } => key,
        }
    }
}
