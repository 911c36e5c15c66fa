//! Declares what belongs to a tenant.
//!
//! The declaration decides which ACLs its administrators get, which ones they may pass on, what counts against its limits,
//! what its deletion lists and removes, and what keeps its name from being used again. With `acme` as the name:
//!
//! | what | names |
//! | --- | --- |
//! | topics, groups, transactional ids and users | `acme.…` |
//! | topics for dead letters | also `dlq.acme.…` |
//! | the topics of its devices | `hono.KIND.acme` and `mqtt.acme`, and their copies from each of its sites |
//! | the queues of Hono's applications | `TOPIC.…` for its telemetry and its events |
//! | routes, ACLs and quotas | those of its users |

use crate::edge::DOWN_PREFIX;

pub const TELEMETRY: &str = "telemetry";
pub const EVENT: &str = "event";
pub const COMMAND: &str = "command";
pub const RESPONSE: &str = "command_response";
/// The commands that an edge gets from its core.
pub const REMOTE_COMMAND: &str = "remote_command";
/// The usual beginning of a topic for dead letters.
pub const DEAD_LETTER_PREFIX: &str = "dlq.";
/// The beginning of the user name whose quotas a tenant's devices and its own users share.
pub const PAYER_PREFIX: &str = "tenant:";
/// The only settings of its devices' topics that a tenant may change.
pub const RETENTION_KEYS: [&str; 2] = ["retention.ms", "retention.bytes"];

/// A type of resource, with Kafka's code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Topic = 2,
    Group = 3,
    TransactionalId = 5,
}

/// An operation, with Kafka's code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    All = 2,
    Read = 3,
    Write = 4,
    DescribeConfigs = 10,
    AlterConfigs = 11,
}

/// One resource of a tenant, or all with a prefix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    pub kind: Kind,
    pub name: String,
    pub is_prefix: bool,
    /// What the tenant's administrators may do with it.
    pub rights: &'static [Right],
}

impl Part {
    pub fn covers(&self, kind: Kind, name: &str) -> bool {
        self.kind == kind && if self.is_prefix { name.starts_with(&self.name) } else { name == self.name }
    }
}

/// What the names of a tenant's parts depend on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tenancy {
    pub name: String,
    pub is_enabled: bool,
    pub administrators: Vec<String>,
    /// The edges at which its devices log in, or have done so.
    pub sites: Vec<String>,
    /// The beginning of the topics of devices, such as `hono.`. It is empty if all tenants share those topics.
    pub device_prefix: String,
    pub has_plain_mqtt: bool,
    /// Whether it chooses the retention of its devices' topics, which then count against its disk quota.
    pub sets_retention: bool,
}

/// Returns the topic of a tenant's plain MQTT messages.
pub fn mqtt_topic(tenant: &str) -> String {
    format!("mqtt.{tenant}")
}

/// Returns the names of the tenants that might own a topic.
pub fn possible_owners(topic: &str) -> impl Iterator<Item = &str> {
    let first = topic.strip_prefix(DEAD_LETTER_PREFIX).unwrap_or(topic).split_once('.');
    first.map(|(first, _)| first).into_iter().chain(topic.rsplit_once('.').map(|(_, last)| last))
}

impl Tenancy {
    /// Returns all parts.
    pub fn parts(&self) -> Vec<Part> {
        [self.prefixes(), self.of_devices()].concat()
    }

    /// Returns the parts that only a tenant with an administrator has.
    pub fn prefixes(&self) -> Vec<Part> {
        let own = format!("{}.", self.name);
        let all = [
            (Kind::Topic, format!("{DEAD_LETTER_PREFIX}{own}")),
            (Kind::Topic, own.clone()),
            (Kind::Group, own.clone()),
            (Kind::TransactionalId, own),
        ];
        all.map(|(kind, name)| Part { kind, name, is_prefix: true, rights: &[Right::All] }).into()
    }

    /// Returns the topics of the devices, and the queues on them.
    pub fn of_devices(&self) -> Vec<Part> {
        use Right::{AlterConfigs, DescribeConfigs, Read, Write};
        let (reading, writing): (&[_], &[_]) = match self.sets_retention {
            true => (&[Read, DescribeConfigs, AlterConfigs], &[Read, DescribeConfigs, Write, AlterConfigs]),
            false => (&[Read, DescribeConfigs], &[Read, DescribeConfigs, Write]),
        };
        // A command waits in its topic, so that keeps its retention.
        let commanding = &[Read, DescribeConfigs, Write];
        let topic = |name, rights| Part { kind: Kind::Topic, name, is_prefix: false, rights };
        let mut origins = Vec::from_iter(self.sites.iter().map(|site| format!("{site}.")));
        origins.extend(self.sites.is_empty().then(String::new));
        let mut parts = Vec::new();
        for origin in origins.iter().filter(|_| self.has_plain_mqtt) {
            let rights = if origin.is_empty() { writing } else { reading };
            parts.push(topic(format!("{origin}{}", mqtt_topic(&self.name)), rights));
        }
        if self.device_prefix.is_empty() {
            return parts;
        }
        let named = |origin: &str, kind| format!("{origin}{}{kind}.{}", self.device_prefix, self.name);
        parts.extend([topic(named("", COMMAND), commanding), topic(named("", RESPONSE), reading)]);
        for name in origins.iter().flat_map(|origin| [named(origin, TELEMETRY), named(origin, EVENT)]) {
            // The prefix also matches the queues of a tenant `acme.x`, so it gives no right to change a queue.
            parts.push(Part { kind: Kind::Group, name: format!("{name}."), is_prefix: true, rights: &[Read] });
            parts.push(Part {
                kind: Kind::Group,
                name: format!("{name}.amqp"),
                is_prefix: false,
                rights: &[Right::All],
            });
            parts.push(topic(name, reading));
        }
        for site in &self.sites {
            parts.push(topic(named(&format!("{site}."), RESPONSE), reading));
            // These commands come from the site's own users.
            parts.push(topic(named(&format!("{site}."), COMMAND), &[]));
            parts.push(topic(named(&format!("{DOWN_PREFIX}{site}."), REMOTE_COMMAND), commanding));
        }
        parts
    }

    /// Returns the topics that the tenant may have at one of its sites.
    pub fn topics_at_site(&self) -> Vec<String> {
        let kinds = [TELEMETRY, EVENT, RESPONSE, COMMAND, REMOTE_COMMAND].into_iter();
        let own = kinds.map(|kind| format!("{}{kind}.{}", self.device_prefix, self.name));
        own.filter(|_| !self.device_prefix.is_empty()).chain([mqtt_topic(&self.name)]).collect()
    }
}
