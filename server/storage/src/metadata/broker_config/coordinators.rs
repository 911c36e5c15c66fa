//! The settings of consumer groups, share groups and transactions.

use super::setting::{BrokerSetting, setting};
use crate::metadata::topic_config::{
    ConfigKind::{Boolean, Int, List, Long, Short, String},
    Constraint::{Min, Range},
};

/// Consumer groups and their offsets.
#[rustfmt::skip]
pub(super) const GROUPS: &[BrokerSetting] = &[
    setting("offsets.topic.num.partitions", Int, Some("8"),
        "The number of partitions of `__consumer_offsets`.")
        .valid(Min(1)),
    setting("offsets.topic.replication.factor", Short, Some("3"),
        "The replicas of `__consumer_offsets`. The default counts all registered brokers and voters, running or not, and \
         the topic gets more replicas when the cluster grows. `tidemark partition move __consumer_offsets --to 1,2,3` \
         chooses them by hand.")
        .valid(Min(1)).shown("3, or the number of brokers in a smaller cluster"),
    setting("offsets.topic.segment.bytes", Int, Some("104857600"),
        "The segment size with which `__consumer_offsets` is created.")
        .valid(Min(1)),
    setting("offsets.retention.minutes", Int, Some("10080"),
        "How long the broker keeps the offsets of a group without members.")
        .valid(Min(1)),
    setting("offsets.retention.check.interval.ms", Long, Some("600000"),
        "How often the broker looks for committed offsets that have expired."),
    setting("offsets.commit.timeout.ms", Int, Some("5000"), "How long a commit of offsets waits for the replicas."),
    setting("offsets.load.buffer.size", Int, Some("5242880"),
        "How many bytes are read at once when a coordinator loads its groups."),
    setting("offset.metadata.max.bytes", Int, Some("4096"), "The size of the metadata beside a committed offset."),
    setting("group.coordinator.rebalance.protocols", List, Some("classic,consumer,streams"),
        "The protocols that groups may use. Only `consumer` and `streams` can be turned off."),
    setting("group.initial.rebalance.delay.ms", Int, Some("3000"),
        "How long an empty classic group waits for more members before its first rebalance."),
    setting("group.min.session.timeout.ms", Int, Some("6000"),
        "The shortest session timeout that a member of a classic group may ask for."),
    setting("group.max.session.timeout.ms", Int, Some("1800000"),
        "The longest session timeout that a member of a classic group may ask for."),
    setting("group.max.size", Int, Some("2147483647"), "How many members a classic group may have.").valid(Min(1)),
    setting("group.consumer.session.timeout.ms", Int, Some("45000"),
        "For consumers with `group.protocol=consumer`: the broker removes a member that sends no heartbeat for this \
         long."),
    setting("group.consumer.min.session.timeout.ms", Int, Some("45000"),
        "The lowest value that a group may have for `consumer.session.timeout.ms`."),
    setting("group.consumer.max.session.timeout.ms", Int, Some("60000"),
        "The highest value that a group may have for `consumer.session.timeout.ms`."),
    setting("group.consumer.heartbeat.interval.ms", Int, Some("5000"),
        "The heartbeat interval of consumers with `group.protocol=consumer`."),
    setting("group.consumer.min.heartbeat.interval.ms", Int, Some("5000"),
        "The lowest value that a group may have for `consumer.heartbeat.interval.ms`."),
    setting("group.consumer.max.heartbeat.interval.ms", Int, Some("15000"),
        "The highest value that a group may have for `consumer.heartbeat.interval.ms`."),
    setting("group.consumer.assignment.interval.ms", Int, Some("1000"),
        "The shortest time between two assignments in a group of such consumers.")
        .valid(Min(0)).dynamic(),
    setting("group.consumer.min.assignment.interval.ms", Int, Some("0"),
        "The lowest value that a group may have for `consumer.assignment.interval.ms`."),
    setting("group.consumer.max.assignment.interval.ms", Int, Some("15000"),
        "The highest value that a group may have for `consumer.assignment.interval.ms`."),
    setting("group.consumer.max.size", Int, Some("2147483647"),
        "How many members a group under the consumer protocol may have.")
        .valid(Min(1)),
    setting("group.consumer.assignors", List, Some("uniform,range"),
        "The partition assignors of the consumer protocol; the first name is the default."),
    setting("group.consumer.migration.policy", String, Some("bidirectional"),
        "Whether a group may change between the classic and the consumer protocol while it has members."),
    setting("group.streams.assignment.interval.ms", Int, Some("1000"),
        "The default of `streams.assignment.interval.ms` for groups.")
        .dynamic(),
    setting("group.streams.heartbeat.interval.ms", Int, Some("5000"),
        "The default of `streams.heartbeat.interval.ms` for groups."),
    setting("group.streams.initial.rebalance.delay.ms", Int, Some("3000"),
        "The default of `streams.initial.rebalance.delay.ms` for groups."),
    setting("group.streams.max.assignment.interval.ms", Int, Some("15000"),
        "The highest value that a group may have for `streams.assignment.interval.ms`."),
    setting("group.streams.max.heartbeat.interval.ms", Int, Some("15000"),
        "The highest value that a group may have for `streams.heartbeat.interval.ms`."),
    setting("group.streams.max.session.timeout.ms", Int, Some("60000"),
        "The highest value that a group may have for `streams.session.timeout.ms`."),
    setting("group.streams.max.size", Int, Some("2147483647"), "How many members a streams group may have."),
    setting("group.streams.max.standby.replicas", Int, Some("2"),
        "How many standby replicas a streams group may ask for."),
    setting("group.streams.min.assignment.interval.ms", Int, Some("0"),
        "The lowest value that a group may have for `streams.assignment.interval.ms`."),
    setting("group.streams.min.heartbeat.interval.ms", Int, Some("5000"),
        "The lowest value that a group may have for `streams.heartbeat.interval.ms`."),
    setting("group.streams.min.session.timeout.ms", Int, Some("45000"),
        "The lowest value that a group may have for `streams.session.timeout.ms`."),
    setting("group.streams.num.standby.replicas", Int, Some("0"),
        "The default of `streams.num.standby.replicas` for groups."),
    setting("group.streams.session.timeout.ms", Int, Some("45000"),
        "The default of `streams.session.timeout.ms` for groups."),
    setting("group.streams.rack.aware.assignment.tags", List, Some(""),
        "The default of `streams.rack.aware.assignment.tags` for groups.")
        .added_later(),
];

/// The transaction coordinator.
#[rustfmt::skip]
pub(super) const TRANSACTIONS: &[BrokerSetting] = &[
    setting("transaction.state.log.num.partitions", Int, Some("8"),
        "The number of partitions with which `__transaction_state` is created when the first transactional producer \
         needs it.")
        .valid(Min(1)),
    setting("transaction.state.log.replication.factor", Short, Some("3"),
        "The replicas of `__transaction_state`.")
        .valid(Min(1)).shown("as for `__consumer_offsets`"),
    setting("transaction.state.log.min.isr", Int, Some("2"),
        "The `min.insync.replicas` of `__transaction_state`.")
        .valid(Min(1)).shown("2 where there are that many replicas"),
    setting("transaction.state.log.segment.bytes", Int, Some("104857600"),
        "The segment size with which `__transaction_state` is created.")
        .valid(Min(1)),
    setting("transaction.state.log.load.buffer.size", Int, Some("5242880"),
        "How many bytes are read at once when a coordinator loads its transactions."),
    setting("transaction.max.timeout.ms", Int, Some("900000"),
        "The longest timeout that a producer may set for its transactions.")
        .valid(Min(1)),
    setting("transaction.abort.timed.out.transaction.cleanup.interval.ms", Int, Some("10000"),
        "How often the broker looks for transactions that have taken too long.")
        .valid(Min(1)),
    setting("transactional.id.expiration.ms", Int, Some("604800000"),
        "How long the broker keeps an unused transactional id. If the ids of one partition of `__transaction_state` \
         exceed 8 MiB, the broker first removes those that were never used, then those idle for longest.")
        .valid(Min(1)),
    setting("transaction.remove.expired.transaction.cleanup.interval.ms", Int, Some("3600000"),
        "How often the broker looks for transactional ids that have expired.")
        .valid(Min(1)),
    setting("transaction.partition.verification.enable", Boolean, Some("true"),
        "Whether a partition asks the transaction's coordinator before it takes a transaction's first record.")
        .dynamic(),
    setting("request.timeout.ms", Int, Some("30000"),
        "How long a write of a transaction's state waits for the replicas."),
];

/// Share groups and their dead letters.
#[rustfmt::skip]
pub(super) const QUEUES: &[BrokerSetting] = &[
    setting("group.share.delivery.count.limit", Int, Some("5"),
        "The default of `share.delivery.count.limit` for groups.")
        .valid(Min(1)),
    setting("group.share.heartbeat.interval.ms", Int, Some("5000"),
        "The default of `share.heartbeat.interval.ms` for groups.")
        .valid(Min(1)),
    setting("group.share.max.delivery.count.limit", Int, Some("10"),
        "The highest value that a group may have for `share.delivery.count.limit`.")
        .valid(Min(1)),
    setting("group.share.max.heartbeat.interval.ms", Int, Some("15000"),
        "The highest value that a group may have for `share.heartbeat.interval.ms`.")
        .valid(Min(1)),
    setting("group.share.max.partition.max.record.locks", Int, Some("4000"),
        "The highest value that a group may have for `share.partition.max.record.locks`.")
        .valid(Range(1, 10_000)),
    setting("group.share.max.record.lock.duration.ms", Int, Some("60000"),
        "The highest value that a group may have for `share.record.lock.duration.ms`.")
        .valid(Min(1)),
    setting("group.share.max.session.timeout.ms", Int, Some("60000"),
        "The highest value that a group may have for `share.session.timeout.ms`.")
        .valid(Min(1)),
    setting("group.share.max.share.sessions", Int, Some("2000"), "How many share sessions a broker keeps.")
        .valid(Min(1)),
    setting("group.share.max.size", Int, Some("200"), "How many members a share group may have.")
        .valid(Min(1)),
    setting("group.share.min.delivery.count.limit", Int, Some("2"),
        "The lowest value that a group may have for `share.delivery.count.limit`.")
        .valid(Min(1)),
    setting("group.share.min.heartbeat.interval.ms", Int, Some("5000"),
        "The lowest value that a group may have for `share.heartbeat.interval.ms`.")
        .valid(Min(1)),
    setting("group.share.min.partition.max.record.locks", Int, Some("100"),
        "The lowest value that a group may have for `share.partition.max.record.locks`.")
        .valid(Range(1, 10_000)),
    setting("group.share.min.record.lock.duration.ms", Int, Some("15000"),
        "The lowest value that a group may have for `share.record.lock.duration.ms`.")
        .valid(Min(1)),
    setting("group.share.min.session.timeout.ms", Int, Some("45000"),
        "The lowest value that a group may have for `share.session.timeout.ms`.")
        .valid(Min(1)),
    setting("group.share.partition.max.record.locks", Int, Some("2000"),
        "The default of `share.partition.max.record.locks` for groups.")
        .valid(Range(1, 10_000)),
    setting("group.share.record.lock.duration.ms", Int, Some("30000"),
        "The default of `share.record.lock.duration.ms` for groups.")
        .valid(Min(1)),
    setting("group.share.session.timeout.ms", Int, Some("45000"),
        "The default of `share.session.timeout.ms` for groups.")
        .valid(Min(1)),
    setting("errors.deadletterqueue.topic.name.prefix", String, Some("dlq."),
        "The beginning that the name of a topic for dead letters must have. It may be empty."),
    setting("errors.deadletterqueue.auto.create.topics.enable", Boolean, Some("false"),
        "Whether the broker creates a missing topic for dead letters."),
];
