//! One or more requests for every API, each with the permissions that it needs. The suite `differential` sends the same
//! requests to Apache Kafka.
//!
//! Each set of permissions belongs to its own loopback address, so all ACLs can be created at once and no login is
//! needed.

pub mod admin;
pub mod case;
mod groups;
mod records;
pub mod scenario;
mod share_groups;
mod transactions;
