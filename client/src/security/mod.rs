//! TLS and SASL settings of a client.
//!
//! `properties` reads Kafka's client keys, `tls` encrypts a stream, `login` holds the credentials and `token` obtains
//! OAuth tokens. `mismatch` explains why a broker closes connections. `connection::sasl` sends the login requests.

mod login;
pub(crate) mod mismatch;
mod properties;
#[allow(clippy::module_inception)]
mod security;
mod source;
pub(crate) mod tls;
mod token;
mod verifier;

pub(crate) use login::Credentials;
pub use login::Login;
pub(crate) use properties::Properties;
pub use properties::SettingError;
pub use security::Security;

#[cfg(test)]
mod tests;
