//! Which topic settings follow the source, and how changes reach the copy.

use std::collections::BTreeMap;

use tidemark_client::{
    Client, ClientError,
    admin::{ConfigChange, ConfigEntry, ConfigOp, ConfigResource, ConfigSource},
};

use crate::permission::{PermissionContext, Side};

/// Prefixes of the settings that stay the target's own. Retention goes by the records' timestamps, so the source's
/// value would immediately delete what an outage had held back. The others decide how safely the target stores data.
const TARGET_SETTINGS: &[&str] = &[
    "retention.",
    "local.retention.",
    "remote.",
    "min.insync.replicas",
    "unclean.leader.election.enable",
    "write.caching",
    "tidemark.",
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];
const CLEANUP_POLICY: &str = "cleanup.policy";
const MAX_MESSAGE_BYTES: &str = "max.message.bytes";

/// Returns whether a setting stays the target's own.
pub(crate) fn is_target_setting(key: &str) -> bool {
    TARGET_SETTINGS.iter().any(|prefix| key.starts_with(prefix))
}

/// The settings of a topic that matter to a mirror.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TopicSettings {
    /// The settings that a copy of this topic gets.
    pub mirrored: BTreeMap<String, String>,
    /// The settings that are set on the topic itself.
    pub overrides: BTreeMap<String, String>,
    pub is_compacted: bool,
    /// `tidemark.hold.bytes`, if the topic holds records until they are mirrored.
    pub hold_bytes: Option<u64>,
    max_message_bytes: Option<u64>,
}

impl TopicSettings {
    pub async fn read(client: &Client, side: Side, topic: &str) -> Result<Self, ClientError> {
        let described = client.admin().describe_configs(&[ConfigResource::Topic(topic.to_owned())]).await?.pop();
        let entries = described.map_or(Ok(Vec::new()), |(_, entries)| entries);
        Ok(Self::of(&entries.requires(side, "DescribeConfigs", topic)?))
    }

    fn of(entries: &[ConfigEntry]) -> Self {
        let value = |key| entries.iter().find(|entry| entry.name == key)?.value.as_deref().map(str::trim);
        let number = |key| value(key)?.parse().ok();
        let select = |is_wanted: fn(&ConfigEntry) -> bool| {
            let wanted = entries.iter().filter(|entry| is_wanted(entry));
            wanted.filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?))).collect()
        };
        let is_held = value("tidemark.hold.until.mirrored").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        Self {
            mirrored: select(|entry| match entry.source {
                ConfigSource::Topic => !is_target_setting(&entry.name),
                ConfigSource::Default => false,
                // A copy would lose or refuse records without these two, even if they come from the source's broker.
                _ => [CLEANUP_POLICY, MAX_MESSAGE_BYTES].contains(&entry.name.as_str()),
            }),
            overrides: select(|entry| entry.source == ConfigSource::Topic),
            is_compacted: value(CLEANUP_POLICY).is_some_and(|policy| policy.contains("compact")),
            hold_bytes: number("tidemark.hold.bytes").filter(|_| is_held),
            max_message_bytes: number(MAX_MESSAGE_BYTES),
        }
    }

    /// Returns the changes that make a copy follow these settings. `max.message.bytes` is never lowered, because larger
    /// batches may still be waiting at the source.
    fn changes_for(&self, copy: &Self) -> Vec<ConfigChange> {
        let set = self.mirrored.iter().filter(|(key, value)| copy.overrides.get(*key) != Some(*value));
        let set = set.map(|(key, value)| (key, ConfigOp::Set(value.clone())));
        let removed = copy.overrides.keys().filter(|key| !is_target_setting(key) && !self.mirrored.contains_key(*key));
        set.chain(removed.map(|key| (key, ConfigOp::Delete)))
            .filter(|(key, _)| *key != MAX_MESSAGE_BYTES || self.max_message_bytes > copy.max_message_bytes)
            .map(|(key, op)| ConfigChange { name: key.clone(), op })
            .collect()
    }

    /// Makes a copy follow these settings. Settings that the target rejects are logged and skipped.
    pub async fn apply_to(&self, target: &Client, copy: &str) -> Result<(), ClientError> {
        let changes = self.changes_for(&Self::read(target, Side::Target, copy).await?);
        // Some changes are valid only together, so they are tried one by one only after a rejection.
        if changes.is_empty() || alter(target, copy, &changes).await?.is_none() {
            return Ok(());
        }
        for change in &changes {
            if let Some(error) = alter(target, copy, std::slice::from_ref(change)).await? {
                tracing::warn!(copy, setting = change.name, %error, "the target rejects a setting of the source");
            }
        }
        Ok(())
    }
}

/// Returns the target's error if it rejects the changes permanently.
async fn alter(target: &Client, copy: &str, changes: &[ConfigChange]) -> Result<Option<ClientError>, ClientError> {
    let altered = target.admin().alter_configs(&ConfigResource::Topic(copy.to_owned()), changes, false).await;
    match altered.requires(Side::Target, "AlterConfigs", copy) {
        Err(error) if error.kafka_error().is_some() && !error.retryable() => Ok(Some(error)),
        altered => altered.map(|()| None),
    }
}
