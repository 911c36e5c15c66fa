//! Every room's settings, put together from a properties file with Kafka's key names and from flags. Nothing else reads them.
//!
//! Not here: reading the file, and what a setting does.

mod address;
mod authorization;
mod cluster;
#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod config;
mod connections;
mod error;
mod groups;
mod mirror;
mod security;
mod settings;
mod transactions;
mod typed;

pub use cluster::{ClusterConfig, Voter};
pub use config::{Config, OWN_KEYS};
pub use error::ConfigError;
pub use mirror::MirrorSettings;
pub use security::{ListenerConfig, SecurityConfig};
