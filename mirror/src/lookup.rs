//! Looks up a single topic's metadata and offsets.

use std::{ops::Range, sync::Arc};

use tidemark_client::{Client, ClientError, Isolation, KafkaError, admin::OffsetSpec, cluster::TopicMetadata};

/// Returns fresh metadata of a topic, or `None` if it does not exist.
pub(crate) async fn find_topic(client: &Client, topic: &str) -> Result<Option<Arc<TopicMetadata>>, ClientError> {
    match client.admin().describe_topics(&[topic]).await?.pop() {
        Some((_, Err(error))) if has_code(&error, KafkaError::UNKNOWN_TOPIC_OR_PARTITION) => Ok(None),
        described => described.map(|(_, topic)| topic.map(Arc::new)).transpose(),
    }
}

/// Returns fresh metadata of a topic that must exist.
pub(crate) async fn describe_topic(client: &Client, topic: &str) -> Result<Arc<TopicMetadata>, ClientError> {
    find_topic(client, topic).await?.ok_or_else(|| ClientError::Invalid(format!("topic {topic} does not exist")))
}

/// Returns the offsets that a consumer with this isolation can read.
pub(crate) async fn readable_offsets(
    client: &Client,
    topic: &str,
    partition: i32,
    isolation: Isolation,
) -> Result<Range<i64>, ClientError> {
    let wanted = [OffsetSpec::Earliest, OffsetSpec::Latest].map(|spec| (topic, partition, spec));
    let mut listed = client.admin().list_offsets_for(&wanted, isolation).await.into_iter();
    let mut next = || listed.next().map_or(Ok(0), |(.., listed)| listed.map(|listed| listed.offset.unwrap_or(0)));
    Ok(next()?..next()?)
}

pub(crate) fn has_code(error: &ClientError, code: i16) -> bool {
    error.kafka_error().is_some_and(|error| error.code == code)
}
