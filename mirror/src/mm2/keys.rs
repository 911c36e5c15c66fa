//! What each key of `mm2.properties` means to the mirror, as `tidemark mirror check` prints it.

use tidemark_properties::{Property, is_name};

use super::properties::{
    KeyUse::{self, Ignored, Mapped, Unknown, Unsupported, Used},
    class_name,
};

/// Keys without their prefixes, separated by blanks. A final `*` stands for any rest. The first matching row applies.
#[rustfmt::skip]
const KEYS: &[(&str, KeyUse, &str)] = &[
    ("clusters", Used, "the cluster aliases"),
    ("enabled", Used, "whether the flow runs"),
    ("bootstrap.servers", Used, "the brokers of the cluster"),
    ("config.providers*", Used, "resolves ${provider:…} in values"),
    ("topics topics.exclude heartbeats.replication.enabled", Used, "selects topics"),
    ("groups groups.exclude", Used, "selects consumer groups"),
    ("config.properties.exclude use.defaults.from", Used, "selects the topic settings that are copied"),
    ("topics.blacklist groups.blacklist config.properties.blacklist", Mapped,
        "Kafka 4.0 removed it; it is read as the key that ends in .exclude"),
    ("replication.policy.class replication.policy.separator replication.policy.internal.topic.separator.enabled \
      source.cluster.alias target.cluster.alias", Used, "names the copies and the internal topics"),
    ("refresh.topics.enabled refresh.topics.interval.seconds", Used, "the search for new topics and partitions"),
    ("sync.topic.configs.enabled sync.topic.configs.interval.seconds", Used, "the sync of topic settings"),
    ("sync.topic.acls.enabled sync.topic.acls.interval.seconds", Used, "the sync of topic ACLs"),
    ("sync.group.offsets.enabled", Used, "whether translated offsets are committed at the target"),
    ("emit.checkpoints.enabled", Used, "whether checkpoints are written"),
    ("sync.group.offsets.interval.seconds emit.checkpoints.interval.seconds", Mapped,
        "checkpoints and group offsets are written together, at the shorter of the two intervals"),
    ("emit.heartbeats.enabled emit.heartbeats.interval.seconds", Used, "the heartbeats"),
    ("emit.offset-syncs.enabled offset-syncs.topic.location", Used, "the offset syncs"),
    ("offset.lag.max", Mapped, "the least distance between offset syncs; recent offsets are translated exactly anyway"),
    ("replication.factor heartbeats.topic.replication.factor checkpoints.topic.replication.factor \
      offset-syncs.topic.replication.factor", Used, "the replicas of new topics"),
    ("offset.storage.replication.factor", Mapped, "the replicas of the topic that holds the positions"),
    ("offset.storage.topic group.id", Mapped, "tells `adopt` where to find MirrorMaker 2's offsets and workers"),
    ("exactly.once.source.support", Used, "transactions are used unless this is disabled; without them, run only one process"),
    ("session.timeout.ms", Mapped, "the time after which a standby process takes over"),
    ("tidemark.commit.interval.ms", Used, "the shortest time between two commits"),
    ("transaction.timeout.ms", Used, "the timeout of the mirror's transactions"),
    ("auto.offset.reset", Used, "where a partition without a position begins"),
    ("fetch.min.bytes fetch.max.bytes fetch.max.wait.ms max.partition.fetch.bytes", Used, "limits fetch requests"),
    ("client.id request.timeout.ms", Used, "a client setting"),
    ("ssl.protocol ssl.provider ssl.keymanager.* ssl.trustmanager.* \
      ssl.secure.random.* ssl.client.auth security.providers", Ignored, "it configures Java's TLS library or a server"),
    ("security.protocol sasl.* ssl.keystore.location ssl.keystore.password ssl.keystore.type ssl.keystore.key \
      ssl.keystore.certificate.chain ssl.truststore.location ssl.truststore.password ssl.truststore.type \
      ssl.truststore.certificates ssl.key.location ssl.key.password ssl.key.pem ssl.certificate.location \
      ssl.certificate.pem ssl.ca.location ssl.ca.pem ssl.crl.location ssl.enabled.protocols ssl.cipher.suites \
      ssl.endpoint.identification.algorithm ssl.engine.factory.class", Used, "a security setting of the client"),
    ("refresh.groups.enabled refresh.groups.interval.seconds", Ignored, "groups are listed again for every checkpoint"),
    ("tasks.max tasks.max.enforce", Ignored, "one process copies all partitions of a flow concurrently"),
    ("use.incremental.alter.configs", Ignored, "Kafka 4.0 removed it; settings are always changed incrementally"),
    ("add.source.alias.to.metrics", Ignored, "Kafka 4.0 removed it; metrics always have the label source"),
    ("isolation.level", Ignored, "only committed records are read"),
    ("acks enable.idempotence max.in.flight.requests.per.connection transactional.id", Ignored,
        "records are always written idempotently, with acks=all"),
    ("compression.* batch.size linger.ms buffer.memory max.request.size max.block.ms partitioner.*", Ignored,
        "batches keep the codec, size and partition that they have at the source"),
    ("offset.flush.* transaction.boundary*", Ignored, "positions are committed together with the records"),
    ("poll.timeout.ms timeout.ms retries retry.* reconnect.* delivery.timeout.ms default.api.timeout.ms metadata.* \
      connections.* socket.* send.buffer.bytes receive.buffer.bytes client.dns.lookup client.rack check.crcs", Ignored,
        "the mirror manages its connections itself and retries without a limit"),
    ("max.poll.* enable.auto.commit auto.commit.* heartbeat.interval.ms partition.assignment.strategy group.protocol \
      allow.auto.create.topics exclude.internal.topics", Ignored, "the mirror reads without a consumer group"),
    ("metric.* metrics.* auto.include.jmx.reporter enable.metrics.push", Ignored, "metrics are served with --metrics"),
    ("errors.*", Ignored, "a record that cannot be written pauses its partition and is never skipped"),
    ("dedicated.mode.* listeners* rest.* plugin.* config.storage.* status.storage.* offset.storage.* scheduled.* task.* \
      rebalance.* worker.* connect.* connector.* inter.worker.* topic.creation.* topic.tracking.* config.action.reload \
      exactly.once.support name key.converter.* value.converter.* internal.key.converter* internal.value.converter*", Ignored,
        "it configures Kafka Connect, which the mirror does not use"),
    ("transforms* predicates* interceptor.classes", Unsupported, "the mirror cannot run Java code on records"),
];

/// Keys that name a Java class, with the class whose behaviour the mirror has.
const CLASSES: [(&str, &str); 7] = [
    ("key.converter", "ByteArrayConverter"),
    ("value.converter", "ByteArrayConverter"),
    ("header.converter", "ByteArrayConverter"),
    ("topic.filter.class", "DefaultTopicFilter"),
    ("group.filter.class", "DefaultGroupFilter"),
    ("config.property.filter.class", "DefaultConfigPropertyFilter"),
    ("forwarding.admin.class", "ForwardingAdmin"),
];

/// Prefixes that may follow the flow or the cluster, in their order.
const CLIENT_PREFIXES: [&str; 7] = ["source.", "target.", "cluster.", "consumer.", "producer.", "admin.", "override."];

/// Looks up a key that has no prefix.
pub(super) fn meaning(key: &str) -> Option<(KeyUse, &'static str)> {
    let fits = |name: &str| name.strip_suffix('*').map_or(name == key, |prefix| key.starts_with(prefix));
    KEYS.iter().find(|(names, ..)| names.split_whitespace().any(fits)).map(|(_, usage, reason)| (*usage, *reason))
}

/// Whether the client library reads the key.
pub(super) fn is_client_key(key: &str) -> bool {
    matches!(key, "client.id" | "request.timeout.ms" | "security.protocol")
        || key.starts_with("ssl.") && meaning(&key.to_lowercase()).is_some()
        || key.starts_with("sasl.")
}

/// Whether a line may belong to a secret that was pasted into the file, so that no report may repeat its key.
pub(super) fn may_be_secret(Property { key, value, .. }: &Property) -> bool {
    let is_setting = key.contains('.') || key.contains("->") || value.starts_with("->");
    !is_setting && !is_name(key) && meaning(&key.to_lowercase()).is_none()
}

/// Explains a key that no flow has read.
pub(super) fn explain(property: &Property, aliases: &[String]) -> (KeyUse, String) {
    let Some(scoped) = without_scope(&property.key, aliases) else {
        return (Unknown, "the flow names a cluster that the key clusters does not list".to_owned());
    };
    let key = CLIENT_PREFIXES.iter().fold(scoped, |key, prefix| key.strip_prefix(prefix).unwrap_or(key));
    if let Some((_, class)) = CLASSES.iter().find(|(name, _)| *name == key) {
        return match class_name(&property.value) == *class {
            true => (Used, format!("the mirror behaves like {class}")),
            false => (Unsupported, format!("the mirror cannot load Java classes and behaves like {class}")),
        };
    }
    match meaning(key).or_else(|| meaning(scoped)).or_else(|| meaning(&property.key)) {
        Some((Used | Mapped, _)) => (Ignored, "no enabled flow or feature reads it with this prefix".to_owned()),
        Some((Unsupported, _)) if property.value.is_empty() => (Ignored, "it is empty".to_owned()),
        Some((usage, reason)) => (usage, reason.to_owned()),
        None if property.value.starts_with("->") => {
            (Unknown, "a key ends at the first blank; write A->B without blanks".to_owned())
        }
        None if meaning(&key.to_lowercase()).is_some() => {
            (Unknown, format!("keys are case-sensitive; write {}", key.to_lowercase()))
        }
        None => (Unknown, "it has no effect; check its spelling and its cluster alias".to_owned()),
    }
}

/// Removes `A->B.` or `A.`. Returns `None` for a flow between clusters that are not listed.
fn without_scope<'a>(key: &'a str, aliases: &[String]) -> Option<&'a str> {
    let without_alias = |key: &'a str| {
        aliases.iter().filter_map(|alias| key.strip_prefix(alias)?.strip_prefix('.')).min_by_key(|rest| rest.len())
    };
    match key.split_once("->") {
        Some((source, rest)) => without_alias(rest).filter(|_| aliases.iter().any(|alias| alias == source)),
        None => Some(without_alias(key).unwrap_or(key)),
    }
}
