//! `tidemark tenant` and `tidemark device`. `registry` calls the broker's management API for both.

mod command;
mod holdings;
mod import;
mod registry;
mod send;
mod tenant;

pub(crate) use command::DeviceCommand;
pub(crate) use registry::mqtt_acls;
pub(crate) use tenant::TenantCommand;
