//! The settings of topics and consumer groups: tables of keys, validation, and inheritance from the broker.

mod group_keys;
mod key;
mod keys;
mod settings;
mod share_values;

#[allow(deprecated, reason = "released programs find the broker's settings here")]
pub use super::broker_config::{
    ALL_BROKER_SETTINGS, BROKER_KEYS, BROKER_SETTINGS, BrokerKey, BrokerSetting, Effect, OWN_KEYS, broker_doc,
    broker_setting, broker_valid, check_broker_value, split_listener_prefix,
};
pub use group_keys::{CLIENT_METRICS_KEYS, GROUP_KEYS};
pub use key::{ConfigKind, Constraint, TopicKey, allowed_values, check_value, parsed_text, topic_key};
pub use keys::{BATCH_BYTES_MAX, TOPIC_KEYS};
pub use settings::{
    BrokerDefaults, TopicSettings, Value, ValueSource, check_group_together, check_together, effective,
};
pub use share_values::{ShareStart, check_dead_letters, check_share_value, dead_letter_settings};
