//! Prepares a topic for dead letters, for `tidemark queue set` and for the settings from a core.

use tidemark_client::{
    Admin, KafkaError,
    admin::{ConfigChange, ConfigOp, ConfigResource, NewTopic},
    wire::queue::{DEAD_LETTER_SETTINGS, TAKES_DEAD_LETTERS},
};
use tidemark_query::time::format_span;

use crate::failure::Failure;

/// Creates the topic for dead letters, or lets an existing one take them. Returns a note for the user.
pub async fn prepare_dead_letters(admin: &Admin, topic: &str) -> Result<Option<String>, Failure> {
    let entries = match admin.describe_topic_configs(topic, &[TAKES_DEAD_LETTERS, "retention.ms"]).await {
        Err(error) if error.kafka_error().is_some_and(|error| error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION) => {
            let new =
                DEAD_LETTER_SETTINGS.into_iter().fold(NewTopic::new(topic), |new, (key, value)| new.config(key, value));
            let brokers = admin.describe_cluster().await?.brokers.len()
                + admin.fenced_brokers().await.map_or(0, |stopped| stopped.len());
            let new = new.replication_factor(brokers.clamp(1, 3) as i16);
            admin.create_topics(&[new], false).await?.into_iter().try_for_each(|(_, created)| created.map(drop))?;
            return Ok(Some(format!("created topic {topic}")));
        }
        entries => entries?,
    };
    let value = |name| entries.iter().find(|entry| entry.name == name)?.value.as_deref();
    if value(TAKES_DEAD_LETTERS) != Some("true") {
        admin
            .alter_configs(
                &ConfigResource::Topic(topic.to_owned()),
                &[ConfigChange { name: TAKES_DEAD_LETTERS.to_owned(), op: ConfigOp::Set("true".to_owned()) }],
                false,
            )
            .await?;
    }
    let retention = value("retention.ms").and_then(|ms| ms.parse().ok()).filter(|ms| *ms >= 0).map(format_span);
    Ok(retention
        .map(|span| format!("topic {topic} removes dead letters after {span}; its setting retention.ms changes that")))
}
