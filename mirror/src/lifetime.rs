//! Gives a copy the longer retention that somebody has chosen for its source. It never shortens one. `retention` warns of
//! records that a copy deletes on arrival.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidemark_client::{
    Admin, ClientError,
    admin::{ConfigChange, ConfigEntry, ConfigOp, ConfigResource, ConfigSource},
    wire::lifetime::{RETENTION_BYTES, RETENTION_MS, Rule},
};

use crate::settings::{CLEANUP_POLICY, TopicSettings};

const LIMITS: [(&str, Rule); 2] = [("retention.ms", RETENTION_MS), ("retention.bytes", RETENTION_BYTES)];
const SETTINGS: [&str; 3] = [CLEANUP_POLICY, "retention.ms", "retention.bytes"];

/// Which of the target's values give way. One that an operator has set on the topic never does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Yielding {
    BuiltIn,
    AnyDefault,
}

/// The limits that somebody has chosen for a topic, by key. `cleanup.policy` is among them if the topic deletes, because a
/// compacted copy is then about to delete, too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lifetime(pub BTreeMap<String, String>);

/// Returns a setting's value, and whether somebody has chosen it. Kafka can call a value from `log.retention.hours` a default.
fn find<'a>(settings: &'a TopicSettings, key: &str, rule: &Rule) -> Option<(&'a ConfigEntry, &'a str, bool)> {
    let entry = settings.0.iter().find(|entry| entry.name == key)?;
    let value = entry.value.as_deref()?;
    Some((entry, value, entry.source != ConfigSource::Default || !rule.is_same(value, rule.built_in)))
}

impl Lifetime {
    pub fn of(settings: &TopicSettings) -> Self {
        let chosen = LIMITS.iter().filter_map(|(key, rule)| {
            let value = find(settings, key, rule).filter(|(.., is_chosen)| *is_chosen).map(|(_, value, _)| value);
            Some(((*key).to_owned(), if settings.deletes() { value? } else { "-1" }.to_owned()))
        });
        let mut limits = BTreeMap::from_iter(chosen);
        if settings.deletes() && !limits.is_empty() {
            limits.insert(CLEANUP_POLICY.to_owned(), "delete".to_owned());
        }
        Self(limits)
    }

    pub async fn read(admin: &Admin, topic: &str) -> Result<Self, ClientError> {
        Ok(Self::of(&TopicSettings(admin.describe_topic_configs(topic, &SETTINGS).await?)))
    }

    pub fn from_json(value: Option<&serde_json::Value>) -> Self {
        value.and_then(|value| Self::deserialize(value).ok()).unwrap_or_default()
    }

    /// Returns a sentence for each chosen limit, and the changes that the copy needs. A value that equals the source's
    /// `former` one has followed the source before, and does so again.
    fn compare(
        &self,
        former: &Self,
        name: &str,
        copy: &TopicSettings,
        yielding: Yielding,
    ) -> (Vec<String>, Vec<ConfigChange>) {
        let mut sentences = Vec::new();
        let mut changes = Vec::new();
        for (key, rule) in LIMITS.iter().filter(|_| copy.deletes() || self.0.contains_key(CLEANUP_POLICY)) {
            let Some((wanted, (entry, own, is_chosen))) = self.0.get(*key).zip(find(copy, key, rule)) else { continue };
            let gives_way = match entry.source {
                ConfigSource::Topic => former.0.get(*key).is_some_and(|former| rule.is_same(former, own)),
                _ => !is_chosen || yielding == Yielding::AnyDefault,
            };
            if rule.covers(own, wanted) {
                sentences.push(format!("topic {name} has {key}={own}, and its source has {wanted}"));
            } else if gives_way {
                sentences.push(format!("topic {name} gets {key}={wanted} from its source, in place of {own}"));
                changes.push(ConfigChange { name: (*key).to_owned(), op: ConfigOp::Set(wanted.clone()) });
            } else {
                sentences.push(format!("warning: topic {name} keeps less than its source, because the target has set {key}={own}; `tidemark topic config set {name} {key}={wanted}` there keeps as much"));
            }
        }
        (sentences, changes)
    }

    /// Raises the limits of a copy to these, and says what it has then. A refusal becomes a warning.
    pub async fn extend(
        &self,
        former: &Self,
        target: &Admin,
        copy: &str,
        yielding: Yielding,
    ) -> Result<Vec<String>, ClientError> {
        if self.0.is_empty() {
            return Ok(Vec::new());
        }
        let extending = async {
            let own = TopicSettings(target.describe_topic_configs(copy, &SETTINGS).await?);
            let (sentences, changes) = self.compare(former, copy, &own, yielding);
            if !changes.is_empty() {
                target.alter_configs(&ConfigResource::Topic(copy.to_owned()), &changes, false).await?;
            }
            Ok::<_, ClientError>(sentences)
        };
        match extending.await {
            Err(error) if !error.retryable() && error.kafka_error().is_some_and(|code| !code.metadata_stale()) => {
                Ok(vec![format!(
                    "warning: topic {copy} may keep less than its source, because its retention cannot be set: {error}"
                )])
            }
            extended => extended,
        }
    }

    /// Like [`Self::extend`] for a running mirror, which replaces only the built-in retention and logs the result.
    pub async fn follow(&self, former: &Self, target: &Admin, copy: &str) -> Result<(), ClientError> {
        if LIMITS.iter().all(|(key, rule)| self.0.get(*key).is_none_or(|own| rule.covers(rule.built_in, own))) {
            return Ok(());
        }
        for sentence in self.extend(former, target, copy, Yielding::BuiltIn).await? {
            match sentence.strip_prefix("warning: ") {
                Some(warning) => tracing::warn!("{warning}"),
                None => tracing::info!("{sentence}"),
            }
        }
        Ok(())
    }
}
