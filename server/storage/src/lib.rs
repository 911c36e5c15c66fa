//! The storage of the Tidemark broker, with Raft. Other programs reach these modules through `tidemark-server`.
//!
//! A record flows from `partition` and `raft` to `log` and `journal`. Imports follow the same direction, which
//! `tests/architecture` enforces.

#[cfg(any(test, feature = "test-hooks"))]
#[doc(hidden)]
pub mod fixtures;
pub mod journal;
#[doc(hidden)]
pub mod liveness;
pub mod log;
pub mod metadata;
pub mod metrics;
pub mod os;
pub mod partition;
pub mod raft;
#[doc(hidden)]
pub mod remote;
#[doc(hidden)]
pub mod set_aside;
pub mod tasks;
