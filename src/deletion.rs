//! Tells the user how many records of which ages a command deletes, and whether that can be undone. The notes go to stderr,
//! because scripts read the results.

use futures_util::{StreamExt, stream};
use tidemark_client::{
    Admin,
    admin::{ConfigChange, ConfigOp, ConfigResource, ConfigSource},
    wire::{
        amount::{Amount, rough_span},
        lifetime::RETENTION_MS,
    },
};
use tidemark_operations::{
    REPORTS_AT_ONCE,
    deletion::{Limits, records_beyond, records_of, settings_of},
};

use crate::{failure::Failure, output, time};

const TOPICS_SHOWN_MAX: usize = 20;
/// Under the built-in settings, a segment takes records for a week and stays for another.
const BUILT_IN_AGE_MAX_MS: i64 = 14 * 86_400_000;

/// Returns a text such as `300 records (2 hours to 365 days old)` for all records of a topic.
pub(crate) async fn content(admin: &Admin, topic: &str) -> String {
    match records_of(admin, topic).await {
        Ok(amount) => amount.describe(time::now_ms()),
        Err(error) => format!("records that cannot be counted ({error})"),
    }
}

/// Returns a sentence that says how long the deleted records of a topic can be restored.
pub(crate) async fn way_back(admin: &Admin, topic: &str) -> String {
    match admin.undo_ms().await {
        Ok(Some(ms @ 1..)) => format!(
            "`tidemark topic restore {topic}` can bring them back for {}, while the disks have room",
            rough_span(ms)
        ),
        Ok(Some(_)) => "this cannot be undone, because tidemark.undo.ms is 0".to_owned(),
        Ok(None) => "this cannot be undone, which takes Tidemark at feature level 3".to_owned(),
        Err(error) => format!("the cluster has not said whether this can be undone ({error})"),
    }
}

/// What limits do to the records that topics have now.
#[derive(Default)]
pub(crate) struct Effect {
    sentences: Vec<String>,
    /// The records that retention deletes.
    pub expired: Amount,
    /// The topics that have them.
    topics: Vec<String>,
}

impl Effect {
    pub async fn of(admin: &Admin, mut limits: Vec<(String, Limits)>) -> Self {
        let now_ms = time::now_ms();
        limits.retain(|(_, limits)| *limits != Limits::default());
        let counts = limits
            .iter()
            .map(|(topic, limits)| async move { (topic, limits, records_beyond(admin, topic, *limits, now_ms).await) });
        let counts: Vec<_> = stream::iter(counts).buffered(REPORTS_AT_ONCE).collect().await;
        let mut effect = Self::default();
        for (topic, limits, counted) in counts {
            match counted {
                Ok(Amount { records: 0, .. }) => {}
                Ok(amount) => {
                    let about = if limits.bytes.is_some() { "about " } else { "" };
                    let span = limits.ms.map(|ms| format!(" of {}", rough_span(ms))).unwrap_or_default();
                    effect.sentences.push(format!(
                        "topic {topic} loses {about}{} under its retention{span}",
                        amount.describe(now_ms)
                    ));
                    effect.expired = [effect.expired, amount].into_iter().sum();
                    effect.topics.push(topic.clone());
                }
                Err(error) => {
                    effect.sentences.push(format!("topic {topic} may lose records, which cannot be counted ({error})"))
                }
            }
            if limits.compacts
                && let Ok(amount @ Amount { records: 1.., .. }) = records_of(admin, topic).await
            {
                effect.sentences.push(format!(
                    "topic {topic} has {}, of which compaction keeps the last for each key; that cannot be undone",
                    amount.describe(now_ms)
                ));
            }
        }
        effect
    }

    /// Counts what the present retention of these topics deletes.
    pub async fn of_retention(admin: &Admin, topics: &[String]) -> Result<Self, Failure> {
        let settings = settings_of(admin, topics).await?.into_iter();
        Ok(Self::of(
            admin,
            settings.map(|(topic, own)| (topic, Limits { compacts: false, ..Limits::of(&own) })).collect(),
        )
        .await)
    }

    pub fn warn(&self) {
        for sentence in self.sentences.iter().take(TOPICS_SHOWN_MAX) {
            output::note(&format!("warning: {sentence}"));
        }
        if self.topics.len() > 1 || self.sentences.len() > TOPICS_SHOWN_MAX {
            output::note(&format!(
                "warning: {} topics lose {} in all",
                self.topics.len(),
                self.expired.describe(time::now_ms())
            ));
        }
    }

    pub async fn warn_with_way_back(&self, admin: &Admin) {
        self.warn();
        match &self.topics[..] {
            [] => {}
            [only] => output::note(&way_back(admin, only).await),
            _ => output::note(&way_back(admin, "TOPIC").await),
        }
    }
}

/// Protects the topics of a backup that lacks its brokers' defaults. Records that the built-in retention would have deleted
/// before the backup show that somebody had chosen a longer one.
pub(crate) async fn keep_unexplained_history(admin: &Admin, topics: &[String], backup_ms: i64) -> Result<(), Failure> {
    let key = RETENTION_MS.topic_key.unwrap_or_default();
    for (topic, settings) in settings_of(admin, topics).await? {
        let is_built_in = settings.iter().any(|entry| entry.name == key && entry.source == ConfigSource::Default);
        if !is_built_in || Limits::of(&settings).ms.is_none() {
            continue;
        }
        let limits = Limits { ms: Some(BUILT_IN_AGE_MAX_MS), ..Limits::default() };
        if records_beyond(admin, &topic, limits, backup_ms).await.is_ok_and(|old| old.records == 0) {
            continue;
        }
        let unlimited = ConfigChange { name: key.to_owned(), op: ConfigOp::Set("-1".to_owned()) };
        admin.alter_configs(&ConfigResource::Topic(topic.clone()), &[unlimited], false).await?;
        output::note(&format!(
            "topic {topic} gets {key}=-1, because it had kept older records than the built-in retention does"
        ));
    }
    Ok(())
}
