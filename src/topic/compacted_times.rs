//! Warns of a compacted topic that names a device's time, because compaction goes by offsets.

use tidemark_client::{
    Admin,
    wire::payload::{self, PayloadSettings},
};

use crate::output;

const POLICY: &str = "cleanup.policy";

/// `changed` has the keys that were just set. A user who may not see the settings gets no warning.
pub(super) async fn warn(admin: &Admin, topic: &str, changed: impl IntoIterator<Item = &String>) {
    if !changed.into_iter().any(|key| [POLICY, payload::FORMAT, payload::TIME].contains(&key.as_str())) {
        return;
    }
    let entries =
        admin.describe_topic_configs(topic, &[&[POLICY], &payload::KEYS[..]].concat()).await.unwrap_or_default();
    let value = |key: &str| entries.iter().find(|entry| entry.name == key)?.value.as_deref();
    if value(POLICY).is_some_and(|policy| policy.contains("compact"))
        && let Ok(Some(_)) = tidemark_query::open_clock(&PayloadSettings::from_fn(value))
    {
        output::note(&format!(
            "warning: compaction keeps the record of each key that arrived last, so in topic {topic} a backlog replaces a newer \
             reading; with {POLICY}=delete, --latest goes by the device's time"
        ));
    }
}
