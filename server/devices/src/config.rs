//! The settings, and the names of a tenant's topics.

use std::time::Duration;

use tidemark_client::wire::tenancy::Tenancy;
pub(crate) use tidemark_client::wire::tenancy::{COMMAND, EVENT, REMOTE_COMMAND, RESPONSE, TELEMETRY, mqtt_topic};

use crate::names;

/// The age of a command must not depend on the clock of its sender. Retention must not end a command's lifetime.
pub(crate) const COMMAND_SETTINGS: Settings =
    &[("message.timestamp.type", "LogAppendTime"), ("retention.ms", "2678400000"), ("retention.bytes", "-1")];
pub(crate) const LIFETIME_MAX_MS: i64 = 30 * 86_400_000;

type Settings = &'static [(&'static str, &'static str)];

/// The values of `tidemark.devices.*`.
#[derive(Debug, Clone)]
pub struct DevicesConfig {
    /// The names of the topics.
    pub topics: TopicTemplate,
    /// The size of a message, unless the tenant has its own limit.
    pub payload_bytes_max: usize,
    /// The size of a body in the management API.
    pub body_bytes_max: usize,
    /// The time in which a device must confirm a command without a lifetime.
    pub ack_timeout: Duration,
}

/// A pattern such as `hono.{kind}.{tenant}`.
#[derive(Debug, Clone)]
pub struct TopicTemplate {
    prefix: String,
    /// All tenants have the same topics, and the header `tenant_id` tells them apart.
    pub(crate) is_shared: bool,
}

impl TopicTemplate {
    /// Accepts only the two forms in which no two tenants can get the same name by accident.
    pub fn parse(text: &str) -> Option<Self> {
        let (prefix, rest) = text.split_once("{kind}")?;
        let is_valid = matches!(rest, "" | ".{tenant}") && names::check_tenant_id(prefix).is_ok() && prefix.len() <= 60;
        is_valid.then(|| Self { prefix: prefix.to_owned(), is_shared: rest.is_empty() })
    }

    /// Whether a topic, or the source of a copy, has commands or their responses.
    #[doc(hidden)]
    pub fn has_commands(&self, topic: &str) -> bool {
        topic.contains(&[&self.prefix, COMMAND].concat())
    }

    /// Returns the topics that a tenant has where its devices log in.
    pub(crate) fn all_of(&self, tenant: &str, has_plain_mqtt: bool) -> Vec<(String, Settings)> {
        let own = [TELEMETRY, EVENT, RESPONSE, COMMAND]
            .map(|kind| (self.name(kind, tenant), if kind == COMMAND { COMMAND_SETTINGS } else { &[] }));
        own.into_iter().chain(has_plain_mqtt.then(|| (mqtt_topic(tenant), Settings::default()))).collect()
    }

    /// Returns the beginning of the topics that a tenant has for itself, or nothing if there are none.
    pub(crate) fn own_prefix(&self) -> String {
        if self.is_shared { String::new() } else { self.prefix.clone() }
    }

    /// Returns what is known of a tenant whose row is gone.
    pub(crate) fn of_deleted(&self, id: &str) -> Tenancy {
        Tenancy { name: id.to_owned(), device_prefix: self.own_prefix(), ..Tenancy::default() }
    }

    pub(crate) fn name(&self, kind: &str, tenant: &str) -> String {
        [&self.prefix, kind, ".", tenant][..if self.is_shared { 2 } else { 4 }].concat()
    }
}

/// Returns the partitions of a tenant's new topic, unless `num.partitions` decides. Plain MQTT keeps the order of all messages.
pub(crate) fn partitions_of(tenant: &str, topic: &str) -> Option<i32> {
    (topic == mqtt_topic(tenant)).then_some(1)
}
