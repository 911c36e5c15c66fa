//! MQTT with real processes and raw packets. `tests/compat/mqtt` has other projects' clients.

mod bridges;
pub mod clusters;
mod delivery;
mod filters;
mod model;
mod mosquitto;
mod packets;
mod permissions;
mod refused;
mod retained;
mod rule_changes;
mod sessions;
pub mod setup;
mod sites;
mod unsynced;
mod views;
