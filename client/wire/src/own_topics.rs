//! Declares each topic in which Tidemark keeps its own state. The code that creates, protects, replicates, saves,
//! restores or mirrors such a topic reads its declaration.

use crate::{
    copy_history::STATE_TOPIC,
    devices::{CORE_REGISTRY_TOPIC, REGISTRY_TOPIC},
    edge::{CORE_TOPIC, EDGE_TOPIC, PROTECTED_MARK},
};

/// The number of replicas that these topics get where there are enough brokers.
pub const REPLICAS: usize = 3;

/// Pairs of a topic setting and its value.
pub type Settings = &'static [(&'static str, &'static str)];

/// One kind of topic.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OwnTopic {
    /// The name, or the part that all names of the kind have.
    pub name: &'static str,
    naming: Naming,
    /// What is lost with it, for messages.
    pub content: &'static str,
    /// The number of partitions, unless a broker setting chooses it.
    pub partitions: i32,
    /// Its settings besides `cleanup.policy=compact`, which all have.
    settings: &'static [Settings],
    /// Who may use it.
    pub access: Access,
    /// The broker setting that fixes its replicas. Without that, it grows to [`REPLICAS`] with its cluster.
    pub replicas_setting: Option<&'static str>,
    /// What a backup and a restore do with it.
    pub backup: InBackup,
    /// What the edge link does with it.
    pub link: OnLink,
    /// Whether `tidemark.sync.interval.ms` applies to it, because it changes with the traffic.
    #[doc(hidden)]
    pub may_sync_late: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Naming {
    Whole,
    /// The name follows a prefix that ends with a dot.
    AfterPrefix,
    /// The name is followed by that of its owner, and by this ending.
    BeforeOwner(&'static str),
}

/// Who may use a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// Only its coordinator writes to it, and Metadata marks it as internal, as in Kafka.
    Coordinator,
    /// It has keys or private state, so a client needs Alter on the cluster.
    Administrators,
    /// The ACLs of the topic decide.
    Acls,
}

/// What a backup and a restore do with a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum InBackup {
    /// Its records are not copied. The new cluster has its own topic, which gets the state through requests.
    Rebuilt,
    /// It is copied up to an end that is noted before those of the users' topics, because it has positions in them.
    Copied,
    /// It is copied in the same way, and replaces the topic that the new cluster has created at its start.
    ReplacesNew,
}

/// What the edge link does with a topic. When the source of such a copy begins again, the copy is made equal to it. A
/// topic that stays is lost with its box.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnLink {
    /// It stays at its site.
    Stays,
    /// An edge copies it to its core.
    Up,
    /// A core has one for each edge, which copies it.
    Down,
}

const TABLE: Settings = &[("write.caching", "false"), ("message.timestamp.type", "LogAppendTime")];
const LINK_SIZES: Settings = &[("segment.bytes", "4194304"), ("max.message.bytes", "2097152")];
const GATEWAY_SIZES: Settings = &[("segment.bytes", "18874368"), ("max.message.bytes", "17825792")];
/// A mirror reads its state at every start, so short segments let compaction remove old values early. The target's clock
/// dates the reports, because a site's may be wrong.
const MIRROR: Settings = &[("segment.ms", "600000"), ("message.timestamp.type", "LogAppendTime")];
/// A copy that returns after years must still learn which rows were deleted.
pub const LASTING_TOMBSTONES: (&str, &str) = ("delete.retention.ms", "630720000000");

const fn table(name: &'static str, content: &'static str) -> OwnTopic {
    OwnTopic {
        name,
        naming: Naming::Whole,
        content,
        partitions: 1,
        settings: &[TABLE, GATEWAY_SIZES],
        access: Access::Administrators,
        replicas_setting: None,
        backup: InBackup::Copied,
        link: OnLink::Stays,
        may_sync_late: false,
    }
}

const fn busy_table(name: &'static str, content: &'static str) -> OwnTopic {
    OwnTopic { may_sync_late: true, ..table(name, content) }
}

/// The log of the metadata, whose replicas are the voters. Clients cannot see it.
pub const METADATA: OwnTopic = OwnTopic {
    settings: &[],
    access: Access::Acls,
    backup: InBackup::Rebuilt,
    ..table("__cluster_metadata", "the metadata")
};
/// Consumer groups and queues.
pub const OFFSETS: OwnTopic = OwnTopic {
    partitions: 8,
    settings: &[&[("compression.type", "producer")]],
    access: Access::Coordinator,
    replicas_setting: Some("offsets.topic.replication.factor"),
    backup: InBackup::Rebuilt,
    ..busy_table("__consumer_offsets", "the offsets of groups and the states of queues")
};
/// Transactional ids.
pub const TRANSACTIONS: OwnTopic = OwnTopic {
    name: "__transaction_state",
    content: "the states of transactions",
    settings: &[&[("compression.type", "uncompressed"), ("unclean.leader.election.enable", "false")]],
    replicas_setting: Some("transaction.state.log.replication.factor"),
    may_sync_late: false,
    ..OFFSETS
};
/// The state that exact mirrors share. Keys are placed by this number of partitions, even if the topic has more.
pub const MIRROR_STATE: OwnTopic = OwnTopic {
    partitions: 8,
    settings: &[MIRROR, &[("segment.bytes", "1048576")]],
    access: Access::Acls,
    ..table(STATE_TOPIC, "the state of mirrors")
};
/// The state of the copies with one prefix. It moves there as one batch, which must fit into a segment.
pub const PREFIX_STATE: OwnTopic = OwnTopic {
    naming: Naming::AfterPrefix,
    partitions: 1,
    settings: &[MIRROR, &[("segment.bytes", "8388608"), ("max.message.bytes", "8388608")]],
    ..MIRROR_STATE
};
/// The positions of a mirror in relay mode.
pub const RELAY_STATE: OwnTopic = OwnTopic {
    naming: Naming::BeforeOwner(".internal"),
    settings: &[MIRROR],
    access: Access::Acls,
    ..table("mm2-positions.", "the positions of a mirror")
};
/// The positions of a route, which it reads at every start. Only the broker writes to it while the route exists.
pub const ROUTE_STATE: OwnTopic = OwnTopic {
    naming: Naming::BeforeOwner(""),
    settings: &[&[("segment.bytes", "1048576"), ("segment.ms", "600000")]],
    access: Access::Acls,
    ..table("__route.", "the positions of a route")
};
/// The keys of a core and its edges, and their last reports.
pub const EDGES: OwnTopic =
    OwnTopic { name: CORE_TOPIC, content: "the edges and the core's key", partitions: 2, ..LINK };
/// The key of an edge, and its core.
pub const LINK: OwnTopic = OwnTopic {
    settings: &[TABLE, LINK_SIZES],
    backup: InBackup::ReplacesNew,
    ..table(EDGE_TOPIC, "the key of this edge")
};
/// The tenants, devices and credentials of a site.
pub const DEVICES: OwnTopic = OwnTopic { link: OnLink::Up, ..table(REGISTRY_TOPIC, "tenants and devices") };
/// Those that a core has given to an edge.
pub const CORE_DEVICES: OwnTopic = OwnTopic {
    settings: &[TABLE, GATEWAY_SIZES, &[LASTING_TOMBSTONES]],
    link: OnLink::Down,
    ..table(CORE_REGISTRY_TOPIC, "the tenants and devices of an edge")
};
/// The last contacts of devices, and the usage of tenants.
pub const DEVICE_ACTIVITY: OwnTopic = busy_table("__tidemark_device_activity", "the last contacts of devices");
/// The steps of commands.
pub const CLAIMS: OwnTopic = table("__tidemark_claims", "the states of commands");
/// The sessions of MQTT.
pub const MQTT_SESSIONS: OwnTopic = busy_table("__tidemark_mqtt_sessions", "the sessions of MQTT");
/// The retained messages of MQTT.
pub const MQTT_RETAINED: OwnTopic = busy_table("__tidemark_mqtt_retained", "the retained messages of MQTT");
/// The named subscriptions of AMQP and STOMP.
pub const SUBSCRIPTIONS: OwnTopic = table("__tidemark_amqp", "the subscriptions of AMQP and STOMP");

const ALL: &[OwnTopic] = &[
    METADATA,
    OFFSETS,
    TRANSACTIONS,
    MIRROR_STATE,
    PREFIX_STATE,
    RELAY_STATE,
    ROUTE_STATE,
    EDGES,
    LINK,
    DEVICES,
    CORE_DEVICES,
    DEVICE_ACTIVITY,
    CLAIMS,
    MQTT_SESSIONS,
    MQTT_RETAINED,
    SUBSCRIPTIONS,
];

impl OwnTopic {
    /// Returns the declaration of a topic, or `None` for a user's topic.
    pub fn of(topic: &str) -> Option<&'static Self> {
        ALL.iter().find(|own| own.includes(topic))
    }

    /// Whether a topic is of this kind. The link puts a prefix before the names of those that it carries.
    pub fn includes(&self, topic: &str) -> bool {
        let has_prefix = || topic.strip_suffix(self.name).is_some_and(|prefix| prefix.ends_with('.'));
        match self.naming {
            Naming::Whole => topic == self.name || (self.link != OnLink::Stays && has_prefix()),
            Naming::AfterPrefix => has_prefix(),
            Naming::BeforeOwner(ending) => topic.strip_prefix(self.name).is_some_and(|rest| rest.ends_with(ending)),
        }
    }

    /// Returns the settings with which the topic is created.
    pub fn settings(&self) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
        [("cleanup.policy", "compact")].into_iter().chain(self.settings.concat())
    }
}

/// Whether a name begins as those of internal topics do. Patterns never select such a topic, even if another program has
/// created it.
pub fn is_reserved(topic: &str) -> bool {
    topic.starts_with("__")
}

/// Whether a topic has state instead of users' records.
pub fn is_state(topic: &str) -> bool {
    is_reserved(topic) || OwnTopic::of(topic).is_some()
}

/// Whether a topic has [`Access::Coordinator`].
pub fn is_coordinated(topic: &str) -> bool {
    is_reserved(topic) && OwnTopic::of(topic).is_some_and(|own| own.access == Access::Coordinator)
}

/// Whether a topic has [`Access::Administrators`]. Its name shows that, so its copies and the topics of later releases
/// are protected too.
pub fn is_protected(topic: &str) -> bool {
    topic.contains(PROTECTED_MARK)
}

/// Whether a backup has the records of a topic.
pub fn is_backed_up(topic: &str) -> bool {
    OwnTopic::of(topic).is_none_or(|own| own.backup != InBackup::Rebuilt)
}

/// Whether a topic is a table that the link carries, so that its copy must have the same rows as its source.
pub fn is_carried_table(topic: &str) -> bool {
    OwnTopic::of(topic).is_some_and(|own| own.link != OnLink::Stays)
}

/// Whether the link may carry a topic in a direction, by its name at the edge.
pub fn may_travel(topic: &str, direction: OnLink) -> bool {
    match is_reserved(topic) {
        true => OwnTopic::of(topic).is_some_and(|own| own.link == direction),
        false => !PREFIX_STATE.includes(topic),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_each_topic_gives_it_the_declared_protection() {
        for own in ALL {
            assert_eq!(is_protected(own.name), own.access == Access::Administrators, "{}", own.name);
            assert_eq!(is_coordinated(own.name), own.access == Access::Coordinator, "{}", own.name);
        }
    }

    #[test]
    fn names_lead_to_their_declarations() {
        for (name, expected) in [
            ("__mirror_state", Some(&MIRROR_STATE)),
            ("plant-7.__mirror_state", Some(&PREFIX_STATE)),
            ("europe.plant-7.__tidemark_devices", Some(&DEVICES)),
            ("to.plant-7.__tidemark_core_devices", Some(&CORE_DEVICES)),
            ("__route.hot", Some(&ROUTE_STATE)),
            ("mm2-positions.a.internal", Some(&RELAY_STATE)),
            ("a.__consumer_offsets", None),
            ("my__mirror_state", None),
            ("__debezium-heartbeat", None),
        ] {
            assert_eq!(OwnTopic::of(name), expected, "{name}");
        }
    }
}
