//! MQTT with real processes and raw packets. `tests/compat/mqtt` has other projects' clients.

pub mod clusters;
mod delivery;
mod model;
mod packets;
mod permissions;
mod refused;
mod retained;
mod rule_changes;
mod sessions;
pub mod setup;
