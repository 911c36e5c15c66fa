//! The scenarios. Each creates its topics and then sends requests, which may depend on each other.

mod api_versions;
mod client_quotas;
mod configs;
pub mod consumer_groups;
mod consumers_in_transactions;
pub mod coordinated;
mod delete_records;
mod features;
mod fetch;
mod fetch_sessions;
mod group_members;
mod group_offsets;
mod groups;
mod idempotence;
mod list;
mod list_offsets;
mod metadata;
mod owner_configs;
mod produce;
pub mod producing;
pub mod raw;
mod replicas;
pub mod retention;
mod scram;
pub mod share_groups;
pub mod streams_groups;
mod topics;
pub mod transactions;

pub use list::{ALL, plant};
