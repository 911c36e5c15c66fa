//! The settings of a topic, which of them follow the source, and how changes reach the copy. A flow chooses them by
//! MirrorMaker 2's rules instead (`flow::settings`).

use std::{collections::BTreeMap, str::FromStr};

use tidemark_client::{
    Admin, Client, ClientError,
    admin::{ConfigChange, ConfigEntry, ConfigOp, ConfigResource, ConfigSource},
    wire::{
        edge::{INHERITED_PRIORITY, PRIORITY},
        lifetime::{RETENTION_MS, topic_rules},
        payload,
    },
};

use crate::permission::{PermissionContext, Side, is_denied};

/// Prefixes of the settings that stay the target's own. Retention goes by the records' timestamps, so the source's
/// value would immediately delete what an outage had held back; `lifetime` follows only a longer one.
/// The others decide how safely the target stores data.
const TARGET_SETTINGS: &[&str] = &[
    "retention.",
    "local.retention.",
    "remote.",
    "min.insync.replicas",
    "unclean.leader.election.enable",
    "write.caching",
    "tidemark.",
    "errors.deadletterqueue.",
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];
pub(crate) const CLEANUP_POLICY: &str = "cleanup.policy";
const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
const HOLD: &str = "tidemark.hold.until.mirrored";
const HOLD_BYTES: &str = "tidemark.hold.bytes";

/// Returns whether a setting stays the target's own.
pub(crate) fn is_target_setting(key: &str) -> bool {
    TARGET_SETTINGS.iter().any(|prefix| key.starts_with(prefix))
}

fn is_about_payloads(entry: &ConfigEntry) -> bool {
    entry.source == ConfigSource::Topic && payload::KEYS.contains(&entry.name.as_str())
}

/// Returns whether a setting keeps records that its built-in value would remove.
pub(crate) fn outlasts_built_in(entry: &ConfigEntry) -> bool {
    let rule = topic_rules().find(|(key, _)| *key == entry.name);
    rule.zip(entry.value.as_ref()).is_some_and(|((_, rule), value)| !rule.covers(rule.built_in, value))
}

/// Whether a change from the source would let compaction remove what the target's operator has chosen to keep.
///
/// A copy with `cleanup.policy=delete` of its own may be an archive of a compacted topic. It is none if it has merely followed
/// the `former` settings of its source, which only a mirror that sees the change can know.
pub(crate) fn would_shorten(change: &ConfigChange, former: Option<&TopicSettings>, copy: &TopicSettings) -> bool {
    let own = copy.overrides();
    let rule = topic_rules().find(|(key, _)| *key == change.name && !key.starts_with("retention."));
    let Some(((key, rule), present)) = rule.zip(own.get(&change.name)) else { return false };
    let next = if let ConfigOp::Set(value) = &change.op { value } else { rule.built_in };
    let shortens = if key == CLEANUP_POLICY {
        let has_followed = former.is_some_and(|former| {
            let keeps_no_more =
                [former.retention_ms(), RETENTION_MS.built_in].map(|ms| RETENTION_MS.covers(ms, copy.retention_ms()));
            former.overrides().get(key) == Some(present) && keeps_no_more.contains(&true)
        });
        // Without a value of its own, the copy would follow a later change.
        let may_compact = next.contains("compact") || change.op == ConfigOp::Delete;
        may_compact && !present.contains("compact") && !has_followed
    } else {
        !rule.covers(next, present)
    };
    if shortens {
        tracing::info!("a copy keeps its own {key}={present}, because the source's setting may remove more");
    }
    shortens
}

/// The settings of a topic, as its cluster describes them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TopicSettings(pub Vec<ConfigEntry>);

impl TopicSettings {
    pub async fn describe(admin: &Admin, topic: &str) -> Result<Self, ClientError> {
        let described = admin.describe_configs(&[ConfigResource::Topic(topic.to_owned())]).await?.pop();
        described.map_or(Ok(Vec::new()), |(_, entries)| entries).map(Self)
    }

    /// Like [`Self::describe`]. It names a missing permission, and keeps only what exact mode looks at.
    pub async fn read(client: &Client, side: Side, topic: &str) -> Result<Self, ClientError> {
        let Self(mut entries) =
            Self::describe(&client.admin(), topic).await.requires(side, "DescribeConfigs", topic)?;
        let is_used = |name: &str| [CLEANUP_POLICY, MAX_MESSAGE_BYTES, HOLD, HOLD_BYTES].contains(&name);
        entries.retain(|entry| entry.source == ConfigSource::Topic || is_used(&entry.name) || outlasts_built_in(entry));
        entries.sort_by(|one, other| one.name.cmp(&other.name));
        entries.shrink_to_fit();
        Ok(Self(entries))
    }

    /// Reads only some settings. Without a response there are none.
    pub async fn only(admin: &Admin, topic: &str, names: &[&str]) -> Self {
        Self(admin.describe_topic_configs(topic, names).await.unwrap_or_default())
    }

    pub fn value(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|entry| entry.name == name)?.value.as_deref().map(str::trim)
    }

    pub fn number<N: FromStr>(&self, name: &str) -> Option<N> {
        self.value(name)?.parse().ok()
    }

    pub fn has_priority(&self) -> bool {
        self.value(PRIORITY).is_some_and(|priority| priority != "normal")
    }

    pub fn is_compacted(&self) -> bool {
        self.value(CLEANUP_POLICY).is_some_and(|policy| policy.contains("compact"))
    }

    /// Whether retention deletes the topic's old records.
    pub fn deletes(&self) -> bool {
        self.value(CLEANUP_POLICY).is_none_or(|policy| policy.contains("delete"))
    }

    fn retention_ms(&self) -> &str {
        self.value("retention.ms").unwrap_or(RETENTION_MS.built_in)
    }

    /// Returns the part of a source's former settings that [`would_shorten`] and [`Self::payload_changes`] need.
    pub fn into_policy(mut self) -> Self {
        self.0.retain(|entry| {
            [CLEANUP_POLICY, "retention.ms"].contains(&entry.name.as_str()) || is_about_payloads(entry)
        });
        self.0.shrink_to_fit();
        self
    }

    /// Whether the topic stores the timestamps that its producers send.
    pub fn keeps_timestamps(&self) -> bool {
        self.value("message.timestamp.type") != Some("LogAppendTime")
    }

    pub fn batch_bytes_max(&self) -> Option<usize> {
        self.number(MAX_MESSAGE_BYTES)
    }

    /// Returns `tidemark.hold.bytes`, if the topic holds records until they are mirrored.
    pub fn hold_bytes(&self) -> Option<u64> {
        self.number(HOLD_BYTES).filter(|_| self.value(HOLD).is_some_and(|on| on.eq_ignore_ascii_case("true")))
    }

    /// Returns the settings that an exact copy of this topic gets.
    pub fn mirrored(&self) -> BTreeMap<String, String> {
        self.select(|entry| match entry.source {
            ConfigSource::Topic => !is_target_setting(&entry.name) || is_about_payloads(entry),
            ConfigSource::Default => false,
            // A copy would lose or refuse records without these, even if they come from the source's broker.
            _ => {
                [CLEANUP_POLICY, MAX_MESSAGE_BYTES].contains(&entry.name.as_str())
                    || outlasts_built_in(entry) && !is_target_setting(&entry.name)
            }
        })
    }

    /// Returns the settings that are set on the topic itself.
    pub fn overrides(&self) -> BTreeMap<String, String> {
        self.select(|entry| entry.source == ConfigSource::Topic)
    }

    /// Returns the settings with which the topic says what its records mean.
    pub fn payloads(&self) -> BTreeMap<String, String> {
        self.select(is_about_payloads)
    }

    /// Returns the changes that give a copy all of [`Self::payloads`] and no others. The copy of a source that has none
    /// keeps those that somebody has chosen for it.
    pub fn payload_changes(&self, former: Option<&Self>, copy: &Self) -> Vec<ConfigChange> {
        let [wanted, present] = [self, copy].map(Self::payloads);
        if wanted.is_empty() && former.is_none_or(|former| former.payloads() != present) {
            return Vec::new();
        }
        let differing = payload::KEYS.into_iter().filter(|key| wanted.get(*key) != present.get(*key));
        differing
            .map(|key| ConfigChange {
                name: key.to_owned(),
                op: wanted.get(key).cloned().map_or(ConfigOp::Delete, ConfigOp::Set),
            })
            .collect()
    }

    fn select(&self, is_wanted: fn(&ConfigEntry) -> bool) -> BTreeMap<String, String> {
        let wanted = self.0.iter().filter(|entry| is_wanted(entry));
        wanted.filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?))).collect()
    }

    /// Returns the changes that make a copy follow these settings. `max.message.bytes` is never lowered, because larger
    /// batches may still be waiting at the source.
    fn changes_for(&self, former: Option<&Self>, copy: &Self) -> Vec<ConfigChange> {
        let (mirrored, overrides) = (self.mirrored(), copy.overrides());
        let set = mirrored.iter().filter(|(key, value)| overrides.get(*key) != Some(*value) && !is_target_setting(key));
        let set = set.map(|(key, value)| (key, ConfigOp::Set(value.clone())));
        let removed = overrides.keys().filter(|key| !is_target_setting(key) && !mirrored.contains_key(*key));
        // A priority passes through a regional site, unless somebody has chosen one for the copy.
        let priority = match (self.has_priority(), overrides.get(PRIORITY).map(String::as_str)) {
            (true, None) => Some(ConfigOp::Set(INHERITED_PRIORITY.to_owned())),
            (false, Some(INHERITED_PRIORITY)) => Some(ConfigOp::Delete),
            _ => None,
        };
        set.chain(removed.map(|key| (key, ConfigOp::Delete)))
            .filter(|(key, _)| *key != MAX_MESSAGE_BYTES || self.batch_bytes_max() > copy.batch_bytes_max())
            .map(|(key, op)| ConfigChange { name: key.clone(), op })
            .filter(|change| !would_shorten(change, former, copy))
            .chain(priority.map(|op| ConfigChange { name: PRIORITY.to_owned(), op }))
            .chain(self.payload_changes(former, copy))
            .collect()
    }

    /// Makes a copy follow these settings. Settings that the target rejects are logged and skipped. Returns
    /// a warning if that is the case for `cleanup.policy`, because the copy then keeps other records than its source.
    pub async fn apply_to(
        &self,
        former: Option<&Self>,
        target: &Client,
        copy: &str,
    ) -> Result<Option<String>, ClientError> {
        let own = Self::read(target, Side::Target, copy).await?;
        let changes = self.changes_for(former, &own);
        let refused = alter(&target.admin(), copy, &changes).await.requires(Side::Target, "AlterConfigs", copy)?;
        for (setting, error) in &refused {
            tracing::warn!(copy, setting, %error, "the target rejects a setting of the source");
        }
        let policy =
            refused.iter().find(|(setting, _)| setting == CLEANUP_POLICY && own.value(setting) != self.value(setting));
        Ok(policy.map(|(_, error)| format!("the copy does not have the {CLEANUP_POLICY} of its source: {error}")))
    }
}

/// Changes the settings of a copy, and returns those that the target rejects. Some changes are valid only together, so
/// they are tried one by one only after a rejection.
pub(crate) async fn alter(
    target: &Admin,
    copy: &str,
    changes: &[ConfigChange],
) -> Result<Vec<(String, ClientError)>, ClientError> {
    let resource = ConfigResource::Topic(copy.to_owned());
    let rejection = async |changes| match target.alter_configs(&resource, changes, false).await {
        Err(error) if error.kafka_error().is_some_and(|code| !is_denied(code)) && !error.retryable() => Ok(Some(error)),
        altered => altered.map(|()| None),
    };
    let mut rejected = Vec::new();
    if !changes.is_empty() && rejection(changes).await?.is_some() {
        let belong_together = |one: &ConfigChange, other: &ConfigChange| {
            [one, other].iter().all(|change| payload::KEYS.contains(&change.name.as_str()))
        };
        for part in changes.chunk_by(belong_together) {
            rejected.extend(rejection(part).await?.map(|error| (part[0].name.clone(), error)));
        }
    }
    let applied = changes.iter().filter(|change| rejected.iter().all(|(name, _)| *name != change.name));
    for ConfigChange { name, op } in applied.filter(|change| topic_rules().any(|(key, _)| key == change.name)) {
        let value = if let ConfigOp::Set(value) = op { value } else { "the default" };
        tracing::info!(
            copy,
            setting = name,
            value,
            "the copy follows a setting that decides how long records are kept"
        );
    }
    Ok(rejected)
}
