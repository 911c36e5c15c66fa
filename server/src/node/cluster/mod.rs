//! This broker among others: which cluster it belongs to, calls between brokers, the metadata's log as a group, and the loops that
//! make here what the metadata says. Not here: any decision (`controller`), Raft, sockets.
//!
//! Tasks: `Metadata` (follows the log and its leader), `Membership` (talks to the controller), `RaftGroups` (starts and stops groups),
//! `Reconcile` (changes the members of groups that are led here), `Succession` (elects where a leader's broker is gone).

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
