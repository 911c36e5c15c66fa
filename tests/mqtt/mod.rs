//! MQTT with real processes and raw packets. `tests/compat/mqtt` has other projects' clients.

pub mod clusters;
mod delivery;
mod packets;
mod permissions;
mod sessions;
pub mod setup;
