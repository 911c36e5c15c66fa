//! Turns properties with Kafka's key names into the configuration of each module. No other module reads properties.
//!
//! The command line reads the file and merges the flags.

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
