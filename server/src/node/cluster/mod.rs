//! Runs this broker as part of a cluster: discovery, calls between brokers, the metadata's Raft group, and the loops
//! that apply the metadata locally. `controller` makes the decisions.
//!
//! The tasks are `Metadata` (follows the log and its leader), `Membership` (the session with the controller),
//! `RaftGroups` (starts and stops groups), `Reconcile` (changes the members of groups that this broker leads) and
//! `Failover` (starts elections when a leader's broker is down).

#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod cluster;
mod discovery;
mod failover;
mod follower;
mod formation;
mod forward;
mod join;
mod kind;
mod links;
mod member;
mod metadata;
mod peer_service;
mod pings;
mod reconcile;
mod standalone;

pub(super) use cluster::{Cluster, until_stopped};
pub(super) use discovery::{check_certified_id, check_wanted_id};
pub(super) use follower::Follower;
pub(super) use metadata::Metadata;
pub(super) use standalone::{become_standalone, end_groups, lead_metadata};
