//! The Tidemark broker.
//!
//! A record flows from `net` through `api`, `partition` and `raft` to `log` and `journal`. Imports follow the same
//! direction, which `tests/architecture` enforces. The lower modules are crates of their own, so that a change above
//! them does not compile them again.

pub mod api;
pub mod auth;
pub mod config;
pub mod net;
pub mod node;
pub mod quota;
pub mod transport;

use tidemark_coordinators::queue;
pub use tidemark_coordinators::{controller, coordinator, group, tiering, txn};
#[cfg(test)]
use tidemark_storage::fixtures;
#[doc(hidden)]
pub use tidemark_storage::liveness;
pub use tidemark_storage::{journal, log, metadata, metrics, os, partition, raft, tasks};
use tidemark_storage::{remote, set_aside};
