//! The settings of a share group, and their wording.

use serde_json::{Map, Value};
use tidemark_client::{
    Admin, ClientError,
    admin::{ConfigEntry, ConfigSource},
    wire::{
        queue::{DEAD_LETTER_TOPIC, ORDERED_KEYS},
        queue_admin::{HOLD, TOPICS},
    },
};
pub(super) use tidemark_query::time::format_span as span;

pub(super) const ATTEMPTS: &str = "share.delivery.count.limit";
pub(super) const LOCK: &str = "share.record.lock.duration.ms";
pub(super) const DELAY: &str = "tidemark.share.retry.delay.ms";
pub(super) const MULTIPLIER: &str = "tidemark.share.retry.multiplier";
pub(super) const DELAY_MAX: &str = "tidemark.share.retry.delay.max.ms";
pub(super) const AGE_MAX: &str = "tidemark.share.record.age.max.ms";
/// Kafka's number for the source of a value that is set on the group.
const OWN: ConfigSource = ConfigSource::Other(8);

pub(super) struct Settings(Vec<ConfigEntry>);

impl Settings {
    pub async fn read(admin: &Admin, group: &str) -> Result<Self, ClientError> {
        let mut entries = admin.describe_group_configs(group).await?;
        entries.retain(|entry| entry.name.contains("share.") || entry.name.starts_with("errors."));
        Ok(Self(entries))
    }

    pub fn has_own(&self) -> bool {
        self.0.iter().any(|entry| entry.source == OWN)
    }

    pub fn text(&self, name: &str) -> &str {
        self.0
            .iter()
            .find(|entry| entry.name == name)
            .and_then(|entry| entry.value.as_deref())
            .unwrap_or_default()
            .trim()
    }

    pub fn to_json(&self) -> Value {
        self.0.iter().map(|entry| (entry.name.clone(), entry.value.clone().into())).collect::<Map<_, _>>().into()
    }

    pub fn to_text(&self) -> String {
        let ms = |name| self.text(name).parse::<i64>().unwrap_or(-1);
        let delay = match ms(DELAY) {
            ..=0 => "no retry delay".to_owned(),
            first => format!(
                "retry delay {}, times {} up to {}",
                span(first),
                self.text(MULTIPLIER),
                span(ms(DELAY_MAX).max(first))
            ),
        };
        let age = if ms(AGE_MAX) < 0 { String::new() } else { format!("; records expire after {}", span(ms(AGE_MAX))) };
        let letters = match self.text(DEAD_LETTER_TOPIC) {
            "" => "no dead letters".to_owned(),
            topic => format!("dead letters in {topic}"),
        };
        let order = if self.text(ORDERED_KEYS).eq_ignore_ascii_case("true") { "; keys keep their order" } else { "" };
        let hold = match self.text(HOLD) {
            "release" if !self.text(TOPICS).is_empty() => "; holds its records",
            "refuse" if !self.text(TOPICS).is_empty() => "; holds its records, and slows its senders at the limit",
            _ => "",
        };
        format!("{} attempts; lock {}; {delay}{age}{order}{hold}; {letters}", self.text(ATTEMPTS), span(ms(LOCK)))
    }
}
