//! Runs this broker as part of a cluster: discovery, calls between brokers, the metadata's Raft group, and the loops
//! that apply the metadata locally. `controller` makes the decisions.
//!
//! The tasks are `Metadata` (follows the log and its leader), `Membership` (the session with the controller),
//! `RaftGroups` (starts and stops groups), `Reconcile` (changes the members of groups that this broker leads) and
//! `Succession` (starts elections when a leader's broker is down).

mod alone;
#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod cluster;
mod formation;
mod forward;
mod gather;
mod join;
mod kind;
mod links;
mod member;
mod metadata;
mod peer_service;
mod reconcile;
mod succession;

pub(super) use alone::{be_alone, end_groups, lead_metadata};
pub(super) use cluster::{Cluster, Follower, until_stopped};
pub(super) use gather::check_certified_id;
