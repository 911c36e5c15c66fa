//! Reads the listeners and their TLS and SASL settings, including those of the HTTP port and the port for brokers.
//!
//! A setting is validated only if a listener uses it, so a plaintext broker starts with any leftover `ssl.*` keys.

mod http;
mod listeners;
mod peers;
mod sasl;
mod scope;
#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod security;
mod stores;
mod tls;

pub use http::{OptionalPort, PortKind};
pub use listeners::ListenerConfig;
pub(super) use listeners::{controller_address, own_hosts, secured_controller};
pub use security::SecurityConfig;
