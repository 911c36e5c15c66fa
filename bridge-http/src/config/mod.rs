//! The settings of the bridge.

#[allow(clippy::module_inception)]
mod config;
mod dialect;
mod registry;
mod reports;

pub use config::BridgeConfig;
pub use dialect::Dialect;
pub use registry::SchemaRegistry;
pub use reports::ReportAccess;
