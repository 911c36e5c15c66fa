//! The settings of the bridge.

#[allow(clippy::module_inception)]
mod config;
mod dialect;
mod reports;

pub use config::BridgeConfig;
pub use dialect::Dialect;
pub use reports::ReportAccess;
