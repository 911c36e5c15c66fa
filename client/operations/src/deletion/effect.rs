//! Says what limits do to the records that topics have now.

use futures_util::{StreamExt, stream};
use tidemark_client::{
    Admin,
    admin::{ConfigChange, ConfigOp},
    wire::{
        amount::{Amount, rough_span},
        lifetime::topic_rules,
    },
};

use super::{Limits, records_beyond, settings_of, way_back};
use crate::{REPORTS_AT_ONCE, error::Result};

const SENTENCES_MAX: usize = 20;

/// The records that some topics lose.
#[derive(Debug, Default)]
pub struct Effect {
    /// A sentence for each of the first topics, and one for all together.
    pub sentences: Vec<String>,
    /// The records that retention deletes.
    pub expired: Amount,
    /// The topics that have them.
    topics: Vec<String>,
}

impl Effect {
    /// Counts what each topic loses under its limits.
    pub async fn of(admin: &Admin, mut limits: Vec<(String, Limits)>, now_ms: i64) -> Self {
        limits.retain(|(_, limits)| *limits != Limits::default());
        let counts = Vec::from_iter(limits.iter().map(|(topic, limits)| Self::of_one(admin, topic, *limits, now_ms)));
        let each: Vec<Self> = stream::iter(counts).buffered(REPORTS_AT_ONCE).collect().await;
        let mut all = Self { expired: each.iter().map(|one| one.expired).sum(), ..Self::default() };
        for one in each {
            all.sentences.extend(one.sentences);
            all.topics.extend(one.topics);
        }
        if all.topics.len() > 1 || all.sentences.len() > SENTENCES_MAX {
            all.sentences.truncate(SENTENCES_MAX);
            all.sentences.push(format!("{} topics lose {} in all", all.topics.len(), all.expired.describe(now_ms)));
        }
        all
    }

    async fn of_one(admin: &Admin, topic: &str, limits: Limits, now_ms: i64) -> Self {
        let mut effect = Self::default();
        match records_beyond(admin, topic, limits, now_ms).await {
            Ok(Amount { records: 0, .. }) => {}
            Ok(amount) => {
                let about = if limits.bytes.is_some() { "about " } else { "" };
                let span = limits.ms.map(|ms| format!(" of {}", rough_span(ms))).unwrap_or_default();
                let records = amount.describe(now_ms);
                effect.sentences.push(format!("topic {topic} loses {about}{records} under its retention{span}"));
                effect.expired = amount;
                effect.topics.push(topic.to_owned());
            }
            Err(error) => {
                effect.sentences.push(format!("topic {topic} may lose records, which cannot be counted ({error})"));
            }
        }
        if let Some(bytes) = limits.hold_bytes
            && let Ok(amount @ Amount { records: 1.., .. }) =
                records_beyond(admin, topic, Limits::of_size(bytes), now_ms).await
        {
            effect.sentences.push(format!(
                "topic {topic} loses about {} beyond tidemark.hold.bytes, unless a mirror has copied them",
                amount.describe(now_ms)
            ));
            effect.topics = vec![topic.to_owned()];
        }
        let older_than = |ms| if ms > 0 { Limits { ms: Some(ms), ..Limits::default() } } else { Limits::of_size(0) };
        if let Some(ms) = limits.compacts_after_ms
            && let Ok(amount @ Amount { records: 1.., .. }) = records_beyond(admin, topic, older_than(ms), now_ms).await
        {
            effect.sentences.push(format!(
                "topic {topic} has {}, of which compaction keeps the last for each key; that cannot be undone",
                amount.describe(now_ms)
            ));
        }
        effect
    }

    /// Counts what the present retention of these topics deletes.
    pub async fn of_retention(admin: &Admin, topics: &[String], now_ms: i64) -> Result<Self> {
        let settings = settings_of(admin, topics).await?.into_iter();
        let limits = settings
            .map(|(topic, own)| (topic, Limits { compacts_after_ms: None, is_held: false, ..Limits::of(&own) }));
        Ok(Self::of(admin, limits.collect(), now_ms).await)
    }

    /// Counts what a change of a topic's settings deletes beyond the present ones. Call it first, because a broker may
    /// delete the records at once.
    pub async fn of_change(admin: &Admin, topic: &str, changes: &[ConfigChange], now_ms: i64) -> Self {
        match tightened(admin, topic, changes).await {
            Ok(limits) => Self::of(admin, vec![(topic.to_owned(), limits)], now_ms).await,
            Err(error) => {
                let sentence = format!("the records that this deletes cannot be counted: {error}");
                Self { sentences: vec![sentence], ..Self::default() }
            }
        }
    }

    /// Says how the expired records can be restored, if there are any.
    pub async fn way_back(&self, admin: &Admin) -> Option<String> {
        match &self.topics[..] {
            [] => None,
            [only] => Some(way_back(admin, &self.topics, only).await),
            _ => Some(way_back(admin, &self.topics, "TOPIC").await),
        }
    }
}

/// Returns the limits that changes make tighter.
async fn tightened(admin: &Admin, topic: &str, changes: &[ConfigChange]) -> Result<Limits> {
    if !changes.iter().any(|change| Limits::KEYS.contains(&change.name.as_str())) {
        return Ok(Limits::default());
    }
    let mut settings = admin.describe_topic_configs(topic, &Limits::KEYS).await?;
    let former = Limits::of(&settings);
    for entry in &mut settings {
        match changes.iter().find(|change| change.name == entry.name).map(|change| &change.op) {
            Some(ConfigOp::Set(value)) => entry.value = Some(value.clone()),
            Some(_) => {
                let rule = topic_rules().find(|(key, _)| *key == entry.name);
                let built_in = rule.map(|(_, rule)| rule.built_in.to_owned());
                entry.value = admin.inherited_topic_config(topic, &entry.name).await?.or(built_in);
            }
            None => {}
        }
    }
    Ok(Limits::of(&settings).beyond(former))
}
