//! The parts of the Tidemark broker that decide for the whole cluster, on top of its storage. Other programs reach these
//! modules through `tidemark-server`.

pub mod controller;
pub mod coordinator;
pub mod group;
#[doc(hidden)]
pub mod queue;
pub mod tiering;
pub mod txn;

#[cfg(test)]
use tidemark_storage::fixtures;
use tidemark_storage::{liveness, log, metadata, metrics, os, partition, raft, remote, set_aside, tasks};
