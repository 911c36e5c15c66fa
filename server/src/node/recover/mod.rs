//! Implements `tidemark cluster recover`, which rebuilds a cluster that has lost a majority. An operator runs it
//! offline over all remaining data directories; a broker never starts it.
//!
//! In each Raft group that cannot elect a leader, the longest log becomes the only voter, and the metadata assigns new
//! replicas that copy it. Brokers then treat the directories as a different cluster and reject older copies. An
//! interrupted recovery can be repeated, and no broker starts until it is complete.
//!
//! `raft` changes the files, and the command line prints the report.

mod error;
mod group;
mod plan;
mod recovery;

#[cfg(test)]
mod tests;

pub use error::RecoverError;
pub use group::{RaftGroupReport, RecoveryAction, SurvivingLog};
pub use recovery::Recovery;
