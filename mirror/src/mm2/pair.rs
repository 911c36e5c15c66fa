//! Reads the settings of one ordered pair of clusters. A wrong value is recorded and replaced by the default, so that
//! `check` can report all problems at once.

use std::{collections::BTreeSet, ops::RangeInclusive, sync::Arc, time::Duration};

use tidemark_client::{ClientConfig, admin::OffsetSpec};
use tidemark_properties::Property;

use super::{
    keys,
    policy::{HEARTBEATS, Policy},
    properties::{KeyUse, Properties, class_name, list},
};
use crate::{
    FlowConfig, Selection,
    flow::heartbeats::HeartbeatConfig,
    relay::{
        config::{
            Defaults, Endpoint, FetchConfig, GroupConfig, InternalTopic, OffsetSyncConfig, Predecessor, Replicas,
        },
        pattern::Patterns,
    },
};

const TOPICS_EXCLUDE: &str = r"mm2.*\.internal, .*\.replica, __.*";
const GROUPS_EXCLUDE: &str = "console-consumer-.*, connect-.*, __.*";
const SETTINGS_EXCLUDE: &str = r"(follower|leader)\.replication\.throttled\.replicas, min\.insync\.replicas,
    message\.timestamp\.(type|difference\.max\.ms), unclean\.leader\.election\.enable";
const POSITIVE: RangeInclusive<i64> = 1..=i32::MAX as i64;
/// A response must stay below the client's limit of 100 MiB.
const FETCH_BYTES_MAX: i64 = 64 << 20;

/// The prefixes under which a key may stand, the most specific first.
struct Scope<'a> {
    properties: &'a Properties,
    prefixes: Vec<String>,
}

impl<'a> Scope<'a> {
    fn find(&self, key: &str) -> Option<&'a Property> {
        let found = self.properties.find(&self.prefixes, key)?;
        let (usage, reason) = keys::meaning(key).unwrap_or((KeyUse::Used, ""));
        self.properties.mark(found, usage, reason);
        Some(found)
    }

    fn parsed<T>(&self, key: &str, parse: impl FnOnce(&str) -> Result<T, String>) -> Option<T> {
        let found = self.find(key)?;
        parse(&found.value).inspect_err(|problem| self.properties.mark(found, KeyUse::Invalid, problem)).ok()
    }

    fn text(&self, key: &str) -> Option<String> {
        self.find(key).map(|found| found.value.clone())
    }

    fn choice<T: Copy>(&self, key: &str, choices: &[(&str, T)]) -> Option<T> {
        self.parsed(key, |value| {
            let found = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(value));
            let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
            found.map(|(_, choice)| *choice).ok_or_else(|| format!("{value:?} is not one of {}", names.join(", ")))
        })
    }

    fn flag(&self, key: &str, default: bool) -> bool {
        self.choice(key, &[("true", true), ("false", false)]).unwrap_or(default)
    }

    fn number(&self, key: &str, range: RangeInclusive<i64>) -> Option<i64> {
        self.parsed(key, |value| {
            let number = value.parse().ok().filter(|number| range.contains(number));
            number.ok_or_else(|| format!("{value:?} is not a whole number from {} to {}", range.start(), range.end()))
        })
    }

    fn millis(&self, key: &str, range: RangeInclusive<i64>) -> Option<Duration> {
        self.number(key, range).map(|millis| Duration::from_millis(millis.unsigned_abs()))
    }

    /// Reads `JOB.enabled` and `JOB.interval.seconds`. A negative interval also disables the job.
    fn interval(&self, job: &str, is_enabled: bool, seconds: i64) -> Option<Duration> {
        if !self.flag(&format!("{job}.enabled"), is_enabled) {
            return None;
        }
        let seconds = self.number(&format!("{job}.interval.seconds"), -1..=i64::MAX).unwrap_or(seconds);
        u64::try_from(seconds).ok().map(|seconds| Duration::from_secs(seconds.clamp(1, u32::MAX.into())))
    }

    fn replicas(&self, key: &str, default: i16) -> Replicas {
        let factor = self.number(key, -1..=i16::MAX.into());
        factor.map_or(Replicas::Preferably(default), |factor| Replicas::Exactly(factor as i16))
    }

    fn patterns(&self, key: &str, default: &str) -> Patterns {
        let parse = |value: &str| {
            // These compile, but then match no topic, so nothing would be copied or excluded.
            if value.starts_with(['"', '\'']) || value.contains(" #") {
                return Err("a properties file has no quotes and no comments after a value; remove them".to_owned());
            }
            Patterns::parse(value)
        };
        let old_key = || self.parsed(&format!("{}.blacklist", key.strip_suffix(".exclude")?), parse);
        self.parsed(key, parse).or_else(old_key).unwrap_or_else(|| Patterns::parse(default).unwrap_or_default())
    }
}

pub(super) struct Pair<'a> {
    properties: &'a Properties,
    source: &'a str,
    target: &'a str,
    /// The keys of MirrorMaker 2's connectors.
    flow: Scope<'a>,
    /// The keys of its Connect worker, which runs at the target.
    worker: Scope<'a>,
}

impl<'a> Pair<'a> {
    pub fn new(properties: &'a Properties, source: &'a str, target: &'a str) -> Self {
        let prefix = format!("{source}->{target}.");
        let flow = Scope { properties, prefixes: vec![prefix.clone(), String::new()] };
        let worker = Scope { properties, prefixes: vec![prefix, format!("{target}."), String::new()] };
        Self { properties, source, target, flow, worker }
    }

    pub fn is_enabled(&self) -> bool {
        self.flow.flag("enabled", false)
    }

    pub fn heartbeats(&self) -> Option<HeartbeatConfig> {
        let interval = self.flow.interval("emit.heartbeats", true, 1)?;
        let replicas = self.flow.replicas("heartbeats.topic.replication.factor", 3);
        let topic = InternalTopic { name: HEARTBEATS.to_owned(), replicas };
        Some(HeartbeatConfig {
            source_alias: self.source.to_owned(),
            target: self.endpoint(self.target),
            topic,
            interval,
        })
    }

    pub fn flow(&self) -> FlowConfig {
        let Self { flow, worker, source, .. } = self;
        let policy = self.policy_with_reverse();
        let (offset_syncs, groups) = (self.offset_syncs(&policy), Some(self.groups(&policy)));
        let base =
            FlowConfig::new(self.endpoint(source), self.endpoint(self.target), Selection::custom(Arc::new(policy)));
        let guarantees = [("enabled", true), ("preparing", true), ("disabled", false)];
        let defaults = [("target", Defaults::Target), ("source", Defaults::Source)];
        let transaction_timeout = self.client_scope(self.target, "producer").millis("transaction.timeout.ms", POSITIVE);
        FlowConfig {
            fetch: self.fetch(base.fetch.clone()),
            is_exactly_once: worker.choice("exactly.once.source.support", &guarantees).unwrap_or(true),
            transaction_timeout: transaction_timeout.unwrap_or(base.transaction_timeout),
            commit_interval: flow.millis("tidemark.commit.interval.ms", 0..=5000).unwrap_or(base.commit_interval),
            takeover: worker.millis("session.timeout.ms", 1000..=3_600_000).unwrap_or(base.takeover),
            replicas: flow.replicas("replication.factor", 2),
            state_replicas: worker.replicas("offset.storage.replication.factor", 3),
            excluded_settings: Some(flow.patterns("config.properties.exclude", SETTINGS_EXCLUDE)),
            defaults: flow.choice("use.defaults.from", &defaults).unwrap_or(Defaults::Target),
            is_paced: false,
            topics_interval: flow.interval("refresh.topics", true, 5),
            settings_interval: flow.interval("sync.topic.configs", true, 600),
            acls_interval: flow.interval("sync.topic.acls", true, 600),
            offset_syncs,
            groups,
            predecessor: Some(Predecessor {
                offsets_topic: worker
                    .text("offset.storage.topic")
                    .unwrap_or_else(|| format!("mm2-offsets.{source}.internal")),
                group: worker.text("group.id").unwrap_or_else(|| format!("{source}-mm2")),
            }),
            ..base
        }
    }

    fn policy_with_reverse(&self) -> Policy {
        let (mut policy, reverse) = (self.policy(), Self::new(self.properties, self.target, self.source));
        policy.reverse = reverse.is_enabled().then(|| Box::new(reverse.policy()));
        if policy.is_identity
            && policy.reverse.as_ref().is_some_and(|reverse| reverse.is_identity)
            && let Some(class) = self.flow.find("replication.policy.class")
        {
            let reason = "names are kept; a topic that both directions select would loop, and is not copied";
            self.properties.mark(class, KeyUse::Mapped, reason);
        }
        policy
    }

    fn policy(&self) -> Policy {
        let flow = &self.flow;
        let is_identity = flow.find("replication.policy.class").is_some_and(|class| match class_name(&class.value) {
            "IdentityReplicationPolicy" => true,
            "DefaultReplicationPolicy" => false,
            other => {
                let reason = format!(
                    "cannot load the Java class {other}; use DefaultReplicationPolicy or IdentityReplicationPolicy"
                );
                self.properties.mark(class, KeyUse::Unsupported, &reason);
                false
            }
        });
        let separator = flow.parsed("replication.policy.separator", |value| match value {
            "" if is_identity => Ok(".".to_owned()),
            "" => Err("the separator is empty; to keep topic names, use IdentityReplicationPolicy".to_owned()),
            _ if value.chars().all(|next| next.is_ascii_alphanumeric() || "._-".contains(next)) => Ok(value.to_owned()),
            _ => Err(format!("{value:?} cannot be part of a topic name")),
        });
        let separator = separator.unwrap_or_else(|| ".".to_owned());
        let is_shared = flow.flag("replication.policy.internal.topic.separator.enabled", true);
        for (key, alias) in [("source.cluster.alias", self.source), ("target.cluster.alias", self.target)] {
            if let Some(found) = flow.find(key).filter(|found| found.value != alias) {
                let reason = "aliases come from the key clusters; to keep topic names, use IdentityReplicationPolicy";
                self.properties.mark(found, KeyUse::Unsupported, reason);
            }
        }
        Policy {
            source: self.source.to_owned(),
            target: self.target.to_owned(),
            is_identity,
            internal_separator: if is_shared { separator.clone() } else { ".".to_owned() },
            separator,
            include: flow.patterns("topics", ".*"),
            exclude: flow.patterns("topics.exclude", TOPICS_EXCLUDE),
            copies_heartbeats: flow.flag("heartbeats.replication.enabled", true),
            reverse: None,
        }
    }

    fn offset_syncs(&self, policy: &Policy) -> Option<OffsetSyncConfig> {
        let flow = &self.flow;
        flow.flag("emit.offset-syncs.enabled", true).then(|| {
            let locations = [("source", false), ("target", true)];
            let is_on_target = flow.choice("offset-syncs.topic.location", &locations).unwrap_or(false);
            let replicas = flow.replicas("offset-syncs.topic.replication.factor", 3);
            let topic = InternalTopic { name: policy.offset_syncs_topic(is_on_target), replicas };
            OffsetSyncConfig {
                topic,
                is_on_target,
                lag_max: flow.number("offset.lag.max", 0..=i64::MAX).unwrap_or(100),
            }
        })
    }

    fn groups(&self, policy: &Policy) -> GroupConfig {
        let flow = &self.flow;
        let replicas = flow.replicas("checkpoints.topic.replication.factor", 3);
        GroupConfig {
            include: flow.patterns("groups", ".*"),
            exclude: flow.patterns("groups.exclude", GROUPS_EXCLUDE),
            checkpoints: InternalTopic { name: policy.checkpoints_topic(), replicas },
            checkpoint_interval: flow.interval("emit.checkpoints", true, 60),
            sync_interval: flow.interval("sync.group.offsets", false, 60),
        }
    }

    fn fetch(&self, mut fetch: FetchConfig) -> FetchConfig {
        let consumer = self.client_scope(self.source, "consumer");
        let bytes = |key, default| {
            consumer.number(key, 0..=*POSITIVE.end()).map_or(default, |bytes| bytes.clamp(1, FETCH_BYTES_MAX) as i32)
        };
        fetch.limits.bytes_min = bytes("fetch.min.bytes", fetch.limits.bytes_min);
        fetch.limits.bytes_max = bytes("fetch.max.bytes", fetch.limits.bytes_max);
        fetch.partition_bytes_max = bytes("max.partition.fetch.bytes", fetch.partition_bytes_max);
        let wait = consumer.millis("fetch.max.wait.ms", 0..=*POSITIVE.end()).unwrap_or(fetch.limits.wait_max);
        fetch.limits.wait_max = wait.max(Duration::from_millis(10));
        let starts = [("earliest", OffsetSpec::Earliest), ("latest", OffsetSpec::Latest)];
        fetch.start = consumer.choice("auto.offset.reset", &starts).unwrap_or(fetch.start);
        fetch
    }

    fn endpoint(&self, alias: &str) -> Endpoint {
        let [admin, consumer, producer] = ["admin", "consumer", "producer"].map(|role| self.client(alias, role));
        Endpoint::with_roles(alias, [admin, consumer, producer])
    }

    fn client_scope(&self, alias: &str, role: &str) -> Scope<'a> {
        let (side, other_side) = if alias == self.source { ("source", "target") } else { ("target", "source") };
        let flow = format!("{}->{}.", self.source, self.target);
        // Where a cluster is called "source" or "target", keys with that prefix belong to the cluster, not to a side.
        let is_alias =
            self.properties.get("clusters").is_some_and(|clusters| list(&clusters.value).any(|one| one == side));
        let global_side = if is_alias || alias == other_side { alias } else { side };
        let mut prefixes = Vec::new();
        if alias == self.target {
            // These configure the Connect worker's clients, which all connect to the target.
            prefixes.extend([format!("{flow}{role}.override."), format!("{role}.override.")]);
        }
        prefixes.extend([
            format!("{flow}{side}.{role}."),
            format!("{flow}{side}.cluster.{role}."),
            format!("{flow}{role}."),
            format!("{alias}.{role}."),
            format!("{global_side}.{role}."),
            format!("{flow}{side}.cluster."),
            format!("{alias}."),
            format!("{role}."),
            format!("{global_side}.cluster."),
            String::new(),
        ]);
        prefixes.dedup();
        Scope { properties: self.properties, prefixes }
    }

    fn client(&self, alias: &str, role: &str) -> ClientConfig {
        let scope = self.client_scope(alias, role);
        let servers = scope.parsed("bootstrap.servers", bootstrap_servers).unwrap_or_default();
        if scope.find("bootstrap.servers").is_none() {
            self.properties
                .mark_missing(&format!("{alias}.bootstrap.servers"), "the key is missing; list brokers as HOST:PORT");
        }
        let mut config = ClientConfig::new(servers);
        "tidemark-mirror".clone_into(&mut config.client_id);
        let unprefixed =
            |property: &'a Property| scope.prefixes.iter().filter_map(|prefix| property.key.strip_prefix(prefix));
        let names: BTreeSet<&str> =
            self.properties.iter().flat_map(unprefixed).filter(|key| keys::is_client_key(key)).collect();
        let pairs: Vec<_> = names.into_iter().filter_map(|key| Some((key, scope.text(key)?))).collect();
        config.clone().with_properties(pairs).unwrap_or_else(|error| {
            match scope.find(&error.key) {
                Some(found) => self.properties.mark(found, KeyUse::Invalid, &error.problem),
                None => self.properties.mark_missing(&format!("{alias}.{}", error.key), &error.problem),
            }
            config
        })
    }
}

/// Kafka's clients accept a listener name before each address, such as `SSL://host:9093`.
fn bootstrap_servers(value: &str) -> Result<Vec<String>, String> {
    let servers: Vec<&str> =
        list(value).map(|server| server.split_once("://").map_or(server, |(_, rest)| rest)).collect();
    let is_address = |server: &&str| {
        let (host, port) = server.rsplit_once(':').unwrap_or_default();
        !host.is_empty() && !host.contains([' ', ';', '"', '\'']) && port.parse::<u16>().is_ok()
    };
    match !servers.is_empty() && servers.iter().all(is_address) {
        true => Ok(servers.into_iter().map(str::to_owned).collect()),
        false => Err(format!("{value:?} is not a comma-separated list of HOST:PORT")),
    }
}
