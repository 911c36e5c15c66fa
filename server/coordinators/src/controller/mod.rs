//! Changes the metadata: validates a request against the image, proposes records, and publishes the new image.
//!
//! Changes run one at a time. The change lock is held from validation to commit, so two requests cannot both create the
//! same topic. In a cluster, only the leader of the metadata log makes changes (`role`). The other brokers follow the
//! log, send it requests (`agent`), and forward the requests of clients (`api`). Each partition's Raft group elects its
//! own leader, which reports to the controller.
//!
//! The decisions in `placement`, `reassignment`, `reports`, `balance` and `sessions` are pure functions. The module
//! starts one task for each order in flight. `api` handles the wire format, and `node` provides the log, connections
//! and timers.

mod agent;
mod balance;
mod broker_configs;
mod capacity;
mod client_quotas;
mod configs;
mod continuation;
#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod controller;
mod defaults;
mod error;
mod features;
mod growth;
mod handle;
mod log;
mod losses;
mod message;
mod mirrored_offsets;
mod mirrors;
mod namespaces;
mod payloads;
mod peers;
mod placement;
mod producer_ids;
mod quorum;
mod reassignment;
mod registration;
mod remote;
mod repair;
mod reports;
mod restore;
mod restored_defaults;
mod role;
mod routes;
mod security;
mod serve;
mod sessions;
mod snapshot;
mod tables;
mod tenants;
mod topic_restore;
mod topics;
mod transfers;
mod undo;
mod voters;
mod warnings;

#[cfg(test)]
mod tests;

pub use agent::{Agent, DamagedReplica, Step, View};
pub use balance::ElectionKind;
pub use client_quotas::QuotaChange;
pub use configs::{ConfigChange, ConfigOp, NewConfigs, Resource, owner_keys};
pub use controller::{BALANCE_INTERVAL_MS, Controller, ControllerConfig, SESSION_TIMEOUT_MS, SNAPSHOT_BYTES};
pub use defaults::kept_defaults;
pub use error::ControllerError;
pub use features::{FeatureUpdate, UpgradeType, own_release};
pub use handle::{ImageHandle, ImageListener};
pub use log::{CommittedRange, MetadataLog, ProposeError, ProposeFuture, StartFuture, VoterChangeFuture};
pub use message::{
    ControllerReply, LeaderRequest, LeaderResponse, Leadership, MessageError, Registration, RejectionReason, Request,
};
pub use mirrors::{MirrorChange, MirrorClaim, MirrorStep, MirroredTopic};
pub use peers::{MessageKind, PeerCallFuture, Peers};
pub use quorum::{Quorum, QuorumReplica};
pub use reassignment::Reassignment;
pub use repair::RepairPlanner;
pub use reports::needs_report;
pub use restore::Backup;
pub use role::Role;
pub use security::CredentialChange;
pub use sessions::Heartbeat;
pub use topics::{CreatedTopic, GrowTopic, NewTopic, TopicRef};
pub use voters::{VoterChange, VoterError, VoterKey};
