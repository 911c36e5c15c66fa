//! Errors in the settings.

use std::net::SocketAddr;

/// An invalid setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A value is invalid or conflicts with another setting.
    #[error("{why}")]
    Value {
        /// The key.
        key: String,
        /// The complete message.
        why: String,
    },
    /// The host of an address to listen on has no IP address, at least not yet.
    #[error("{key}: the name {host} does not resolve ({why}); correct it, or listen on an IP address")]
    Unresolved {
        /// The key.
        key: &'static str,
        /// The host.
        host: String,
        /// The cause.
        why: String,
    },
    /// An address is malformed.
    #[error("{key}={value} does not have the form HOST:PORT ({why})")]
    Address {
        /// The key.
        key: &'static str,
        /// The value.
        value: String,
        /// The cause.
        why: String,
    },
    /// A port without TLS would be reachable from other machines.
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
    /// Returns an error that lists the allowed values.
    pub(super) fn not_allowed(key: &str, value: &str, allowed: &str) -> Self {
        let value = if tidemark_properties::has_pem(value) { "[PEM text]" } else { value };
        Self::value(key, format!("{key}={value} is not allowed; the value must be {allowed}"))
    }

    /// Returns an error with a custom message.
    pub(super) fn value(key: &str, why: String) -> Self {
        Self::Value { key: key.to_owned(), why }
    }

    /// The setting to change.
    pub fn key(&self) -> &str {
        match self {
            Self::Value { key, .. } => key,
            Self::Address { key, .. } | Self::Unresolved { key, .. } | Self::Plaintext { key, .. } => key,
        }
    }
}
