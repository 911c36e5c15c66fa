//! Tenants, devices and commands with real processes. `tests/compat/mqtt` has certificates and tokens.

mod adapters;
mod commands;
mod edges;
mod import;
mod ownership;
mod registry;
pub mod setup;
mod tenants;
