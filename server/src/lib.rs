//! The Tidemark broker.
//!
//! A record flows from `net` through `api`, `partition` and `raft` to `log` and `journal`. Imports follow the same
//! direction, which `tests/architecture` enforces.

pub mod api;
pub mod auth;
pub mod config;
pub mod controller;
pub mod coordinator;
pub mod group;
pub mod journal;
pub mod log;
pub mod metadata;
pub mod metrics;
pub mod net;
pub mod node;
pub mod os;
pub mod partition;
mod queue;
pub mod quota;
pub mod raft;
mod remote;
mod set_aside;
pub mod tasks;
pub mod tiering;
pub mod transport;
pub mod txn;

#[cfg(test)]
mod tests;
