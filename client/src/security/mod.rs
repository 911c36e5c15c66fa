//! TLS and SASL settings of a client.
//!
//! `properties` reads Kafka's client keys, `stores` finds the certificates, `tls` encrypts a stream, `login` holds the
//! credentials and `token` obtains OAuth tokens from an `endpoint`. `advice` explains why TLS fails. `connection::sasl` sends
//! the login requests.

mod advice;
mod endpoint;
mod login;
mod properties;
#[allow(clippy::module_inception)]
mod security;
mod stores;
pub(crate) mod tls;
mod token;

pub use endpoint::HttpEndpoint;
pub(crate) use login::Credentials;
pub use login::Login;
pub(crate) use properties::Properties;
pub use properties::SettingError;
pub use security::Security;
pub use tls::TlsOptions;

#[cfg(test)]
mod tests;
