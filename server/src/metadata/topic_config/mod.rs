//! The settings of topics, brokers and consumer groups: tables of keys, validation, and inheritance from the broker.

mod broker_docs;
mod broker_keys;
mod group_keys;
mod key;
mod keys;
mod settings;

pub use broker_docs::broker_doc;
pub use broker_keys::{BROKER_KEYS, BrokerKey};
pub use group_keys::{CLIENT_METRICS_KEYS, GROUP_KEYS};
pub use key::{
    ConfigKind, Constraint, TopicKey, allowed_values, broker_valid, check_broker_value, check_value, parsed_text,
    topic_key,
};
pub use keys::{BATCH_BYTES_MAX, TOPIC_KEYS};
pub use settings::{
    BrokerDefaults, TopicSettings, Value, ValueSource, check_group_together, check_together, effective,
};
