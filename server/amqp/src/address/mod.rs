//! Addresses, the rules that rename them, and the topics for those whose names Kafka does not allow.

#[allow(clippy::module_inception)]
mod address;
mod names;
mod rules;

pub(crate) use address::{Address, BROADCAST, Naming, REPLY, Stored, routed_name};
pub(crate) use names::{NAME_BYTES_MAX, escape, is_in_name, matches, matches_mqtt, matches_text};
pub use rules::AddressRules;
