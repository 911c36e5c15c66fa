//! The settings of consumer groups and metrics subscriptions in Kafka 4.4, with types, defaults and valid values.
//!
//! The source is the DescribeConfigs response of Apache Kafka 4.4.0, and the values that it refuses.

use super::{
    BrokerDefaults,
    ConfigKind::{Boolean, Double, Int, List, Long, String},
    Constraint, TopicKey,
};

/// A numeric setting that a group inherits from the broker. The bounds are the broker's default bounds.
const fn number(
    name: &'static str,
    broker_key: &'static str,
    default: &'static str,
    valid: Constraint,
    doc: &'static str,
) -> TopicKey {
    TopicKey { name, kind: Int, default, broker_key: Some(broker_key), valid, acts: false, doc }
}

/// A setting that has an effect, and no default among the broker's settings.
const fn own(
    name: &'static str,
    kind: super::ConfigKind,
    default: &'static str,
    valid: Constraint,
    doc: &'static str,
) -> TopicKey {
    TopicKey { name, kind, default, broker_key: None, valid, acts: true, doc }
}

const fn acting(key: TopicKey) -> TopicKey {
    TopicKey { acts: true, ..key }
}

const ASSIGNMENT_INTERVAL: &str = "shortest time between two assignments";
const HEARTBEAT_INTERVAL: &str = "the interval between a member's heartbeats";
const SESSION_TIMEOUT: &str = "how long a member may send no heartbeat before it is removed";
const ASSIGNMENT_INTERVALS: Constraint = Constraint::Range(0, 15_000);
const HEARTBEAT_INTERVALS: Constraint = Constraint::Range(5_000, 15_000);
const DELAYS: Constraint = Constraint::Range(0, tidemark_wire::queue::DELAY_MS_MAX as i64);
const SESSION_TIMEOUTS: Constraint = Constraint::Range(45_000, 60_000);

impl TopicKey {
    /// The valid values on this broker, whose `group.consumer.min.*` and `group.consumer.max.*` limit `consumer.*`.
    pub fn valid_at(&self, broker: &BrokerDefaults) -> Constraint {
        let of_group = self.broker_key.and_then(|key| key.strip_prefix("group.")?.split_once('.'));
        let (Constraint::Range(min, max), Some((kind, name))) = (self.valid, of_group) else { return self.valid };
        // The limit of `num.standby.replicas` is `max.standby.replicas`.
        let name = name.trim_start_matches("num.");
        let configured = |end: &str| broker.fixed.get(&format!("group.{kind}.{end}.{name}"))?.trim().parse().ok();
        Constraint::Range(configured("min").unwrap_or(min), configured("max").unwrap_or(max))
    }
}

/// The keys of consumer groups, sorted by name.
#[rustfmt::skip]
pub static GROUP_KEYS: &[TopicKey] = &[
    acting(number("consumer.assignment.interval.ms", "group.consumer.assignment.interval.ms", "1000", ASSIGNMENT_INTERVALS, ASSIGNMENT_INTERVAL)),
    acting(number("consumer.heartbeat.interval.ms", "group.consumer.heartbeat.interval.ms", "5000", HEARTBEAT_INTERVALS, HEARTBEAT_INTERVAL)),
    acting(number("consumer.session.timeout.ms", "group.consumer.session.timeout.ms", "45000", SESSION_TIMEOUTS, SESSION_TIMEOUT)),
    own("errors.deadletterqueue.copy.record.enable", Boolean, "false", Constraint::Any, "whether a dead letter has the key and the value of its original"),
    own("errors.deadletterqueue.topic.name", String, "", Constraint::Any, "the topic for rejected, exhausted and expired records"),
    number("share.assignment.interval.ms", "group.share.assignment.interval.ms", "1000", ASSIGNMENT_INTERVALS, ASSIGNMENT_INTERVAL),
    own("share.auto.offset.reset", String, "latest", Constraint::Any, "where a share group begins: earliest, latest, or by_duration: and how long ago"),
    acting(number("share.delivery.count.limit", "group.share.delivery.count.limit", "5", Constraint::Range(2, 10), "how often a record is delivered at most")),
    acting(number("share.heartbeat.interval.ms", "group.share.heartbeat.interval.ms", "5000", HEARTBEAT_INTERVALS, HEARTBEAT_INTERVAL)),
    own("share.isolation.level", String, "read_uncommitted", Constraint::OneOf(&["read_committed", "read_uncommitted"]), "whether a share group sees records of open and aborted transactions"),
    acting(number("share.partition.max.record.locks", "group.share.partition.max.record.locks", "2000", Constraint::Range(100, 4_000), "how many records of a partition may be locked at once")),
    acting(number("share.record.lock.duration.ms", "group.share.record.lock.duration.ms", "30000", Constraint::Range(15_000, 60_000), "how long an acquired record stays locked")),
    own("share.renew.acknowledge.enable", Boolean, "true", Constraint::Any, "whether a record's lock may be renewed"),
    acting(number("share.session.timeout.ms", "group.share.session.timeout.ms", "45000", SESSION_TIMEOUTS, SESSION_TIMEOUT)),
    acting(number("streams.assignment.interval.ms", "group.streams.assignment.interval.ms", "1000", ASSIGNMENT_INTERVALS, ASSIGNMENT_INTERVAL)),
    TopicKey { broker_key: Some("group.streams.assignors"), acts: false, ..own("streams.assignor.name", String, "sticky", Constraint::OneOf(&["sticky"]), "the task assignor") },
    acting(number("streams.heartbeat.interval.ms", "group.streams.heartbeat.interval.ms", "5000", HEARTBEAT_INTERVALS, HEARTBEAT_INTERVAL)),
    acting(number("streams.initial.rebalance.delay.ms", "group.streams.initial.rebalance.delay.ms", "3000", Constraint::Min(0), "how long a new group waits for more members")),
    acting(number("streams.num.standby.replicas", "group.streams.num.standby.replicas", "0", Constraint::Range(0, 2), "copies of each task's state")),
    TopicKey { broker_key: Some("group.streams.rack.aware.assignment.tags"), ..own("streams.rack.aware.assignment.tags", List, "", Constraint::Any, "the client tags in which a standby task should differ from its active task") },
    acting(number("streams.session.timeout.ms", "group.streams.session.timeout.ms", "45000", SESSION_TIMEOUTS, SESSION_TIMEOUT)),
    own("tidemark.share.address", String, "", Constraint::Any, "the address for which AMQP or STOMP has stored the queue; the broker sets it"),
    own("tidemark.share.dead.letters.owner", String, "", Constraint::Any, "the address and the principal that chose the dead letters; the broker sets it"),
    own("tidemark.share.deleted.at", String, "", Constraint::Any, "the offsets at which the queue of an address begins again after its deletion; the broker sets it"),
    own("tidemark.share.hold", String, "off", Constraint::OneOf(&["off", "release", "refuse"]), "whether retention spares the unfinished records in the queue's topics, and what happens at their tidemark.hold.bytes"),
    own("tidemark.share.ordered.keys", Boolean, "false", Constraint::Any, "whether only the first unfinished record of each key is delivered"),
    own("tidemark.share.prefetch.max", Int, "0", Constraint::Range(0, 100_000), "how many locked records of a partition do not count against the default limit of locks"),
    own("tidemark.share.provisional", Boolean, "false", Constraint::Any, "whether a consumer group may take the name of a queue that has had only senders; the broker sets it"),
    own("tidemark.share.record.age.max.ms", Long, "-1", Constraint::Min(-1), "the age at which a record expires, or -1"),
    own("tidemark.share.retry.delay.max.ms", Int, "900000", DELAYS, "the value up to which the delay grows"),
    own("tidemark.share.retry.delay.ms", Int, "0", DELAYS, "how long a record waits after its first failed attempt"),
    own("tidemark.share.retry.immediate", Int, "0", Constraint::Range(0, 100), "how many failed attempts no delay follows"),
    own("tidemark.share.retry.multiplier", Double, "2", Constraint::Any, "the factor by which the delay grows with each attempt"),
    own("tidemark.share.topics", List, "", Constraint::Any, "the topics in which the queue exists even without a worker"),
];

/// The keys of metrics subscriptions, sorted by name.
pub static CLIENT_METRICS_KEYS: &[TopicKey] = &[
    TopicKey {
        name: "interval.ms",
        kind: Int,
        default: "300000",
        broker_key: None,
        valid: Constraint::Range(100, 3_600_000),
        acts: false,
        doc: "how often clients are to push their metrics",
    },
    TopicKey {
        name: "match",
        kind: List,
        default: "",
        broker_key: None,
        valid: Constraint::Any,
        acts: false,
        doc: "which clients, as selector=pattern; an empty list matches all",
    },
    TopicKey {
        name: "metrics",
        kind: List,
        default: "",
        broker_key: None,
        valid: Constraint::Any,
        acts: false,
        doc: "which metrics, by name prefix; an empty list selects none",
    },
];

#[cfg(test)]
mod tests {
    use super::{super::check_value, *};

    #[test]
    fn broker_settings_bound_group_settings() {
        let key = |name: &str| GROUP_KEYS.iter().find(|key| key.name == name).unwrap();
        let configured =
            [("group.consumer.min.session.timeout.ms", "100"), ("group.share.max.delivery.count.limit", "50")];
        let fixed = configured.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let broker = BrokerDefaults { fixed, ..BrokerDefaults::default() };
        assert_eq!(key("consumer.session.timeout.ms").valid_at(&broker), Constraint::Range(100, 60_000));
        assert_eq!(key("share.delivery.count.limit").valid_at(&broker), Constraint::Range(2, 50));
        assert_eq!(key("share.session.timeout.ms").valid_at(&broker), SESSION_TIMEOUTS);
        assert_eq!(key("share.isolation.level").valid_at(&broker), key("share.isolation.level").valid);
    }

    #[test]
    fn the_tables_are_sorted_and_their_defaults_are_allowed() {
        for keys in [GROUP_KEYS, CLIENT_METRICS_KEYS] {
            assert!(keys.windows(2).all(|pair| pair[0].name < pair[1].name));
            for key in keys {
                assert_eq!(check_value(key.name, key.kind, key.valid, key.default), Ok(()), "{}", key.name);
            }
        }
    }
}
