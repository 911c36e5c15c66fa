//! The device model of Eclipse Hono: tenants, devices, gateways, credentials, telemetry, events and commands. The
//! adapters for HTTP, MQTT and AMQP call it. `docs/internals/devices.md` explains the design.
//!
//! | module | content |
//! | --- | --- |
//! | `service` | starts everything at the first use |
//! | `management` | the management API |
//! | `login`, `uplink` | what a device does |
//! | `applications` | what an application does over AMQP |
//! | `devices` | what these four share |
//! | `commands` | brings commands to waiting devices |
//! | `activity` | last contacts and the usage of limits |
//! | `registry` | the stored tenants, devices and credentials |
//! | `schema`, `password`, `names` | check single values |

mod activity;
mod applications;
mod commands;
mod config;
mod devices;
mod error;
mod listeners;
mod login;
mod management;
mod names;
mod password;
mod registry;
mod schema;
mod service;
#[cfg(test)]
mod tests;
mod uplink;

pub use activity::OpenConnection;
pub use commands::{Command, CommandEnd, Offer, Wait};
pub use config::{DevicesConfig, TopicTemplate};
pub use devices::Devices;
pub use error::{Cause, DeviceError};
pub use login::LoginAttempt;
pub use names::check_device_id;
pub use password::generate_password;
pub use registry::{Adapter, Client, Subject, Tenant};
pub use service::DeviceService;
pub use uplink::{EMPTY_NOTIFICATION, Kind, Upload, Uploaded};
