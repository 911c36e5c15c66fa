//! Turns properties with Kafka's key names into the configuration of each module. No other module reads properties.
//!
//! The command line reads the file and merges the flags.

mod address;
mod authorization;
mod cluster;
#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod config;
mod connections;
mod disk;
mod error;
mod groups;
mod link;
mod memory;
mod mirror;
mod placeholders;
mod remote;
mod security;
mod settings;
mod transactions;
mod typed;
mod unapplied;

pub use cluster::{ClusterConfig, Voter};
pub use config::Config;
pub use connections::{connections_max, http_connections_max, mqtt_connections_max};
pub use error::ConfigError;
pub use link::LinkSettings;
pub use mirror::MirrorSettings;
pub use placeholders::fill_placeholders;
pub use security::{ListenerConfig, OptionalPort, PortKind, SecurityConfig};
pub use settings::Settings;
pub use typed::SettingType;
pub use unapplied::Unapplied;

#[allow(deprecated, reason = "programs may use this name")]
pub use crate::metadata::topic_config::OWN_KEYS;
