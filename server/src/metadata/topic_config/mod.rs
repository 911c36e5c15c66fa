//! The settings of topics, brokers and consumer groups: tables of keys, validation, and inheritance from the broker.

mod broker;
mod group_keys;
mod key;
mod keys;
mod settings;
mod share_values;

pub use broker::{ALL_BROKER_SETTINGS, BrokerSetting, Effect, broker_setting, split_listener_prefix};
#[allow(deprecated, reason = "programs may use these names")]
pub use broker::{BROKER_KEYS, BROKER_SETTINGS, BrokerKey, OWN_KEYS, broker_doc, broker_valid, check_broker_value};
pub use group_keys::{CLIENT_METRICS_KEYS, GROUP_KEYS};
pub use key::{ConfigKind, Constraint, TopicKey, allowed_values, check_value, parsed_text, topic_key};
pub use keys::{BATCH_BYTES_MAX, TOPIC_KEYS};
pub use settings::{
    BrokerDefaults, TopicSettings, Value, ValueSource, check_group_together, check_together, effective,
};
pub(crate) use share_values::{ShareStart, check_dead_letters, check_share_value, dead_letter_settings};
