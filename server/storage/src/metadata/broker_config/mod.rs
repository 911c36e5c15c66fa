//! The declaration of every broker setting: those of Kafka 4.4 and Tidemark's own.
//!
//! `config` checks and reads the values by these rows, the controller decides by them what may change at run time,
//! DescribeConfigs shows them, and `docs/settings.md` has the tables that `manual` prints from them.

mod cluster;
mod coordinators;
mod devices;
mod harmless;
mod lists;
#[cfg(test)]
mod manual;
mod network;
mod remote;
mod security;
mod setting;
mod storage;
mod table;
mod unsafe_to_ignore;

#[allow(deprecated, reason = "programs may use these names")]
pub use lists::{BROKER_KEYS, BROKER_SETTINGS, BrokerKey, OWN_KEYS, broker_doc, broker_valid, check_broker_value};
pub use setting::{BrokerSetting, Effect};
pub use table::{ALL_BROKER_SETTINGS, broker_setting, split_listener_prefix};
