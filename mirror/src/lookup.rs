//! Looks up a single topic's metadata, offsets and batches.

use std::{ops::Range, sync::Arc, time::Duration};

use tidemark_client::{
    Admin, Client, ClientError, Isolation, KafkaError, ReadError, Stored, StoredLimits, StoredPlace,
    admin::{MirrorState, MirroredTopic, OffsetSpec},
    cluster::TopicMetadata,
    wire::continuation::Continuation,
};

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

/// Returns one offset of each partition of a topic, in order.
pub(crate) async fn offsets_of(
    admin: &Admin,
    topic: &str,
    partitions: i32,
    spec: OffsetSpec,
) -> Result<Vec<i64>, ClientError> {
    let wanted: Vec<_> = (0..partitions).map(|partition| (topic, partition, spec)).collect();
    admin.list_offsets(&wanted).await.into_iter().map(|(.., listed)| Ok(listed?.offset.unwrap_or(0))).collect()
}

/// Returns whether any partition of a topic has ever had a record.
pub(crate) async fn was_written(admin: &Admin, topic: &TopicMetadata) -> Result<bool, ClientError> {
    let ends = offsets_of(admin, &topic.name, topic.partitions.len() as i32, OffsetSpec::Latest).await?;
    Ok(ends.iter().any(|end| *end > 0))
}

/// Fetches the batch at or after an offset, and further ones up to `bytes_max`.
pub(crate) async fn fetch_at(
    client: &Client,
    topic: &Arc<TopicMetadata>,
    partition: i32,
    offset: i64,
    bytes_max: i32,
) -> Result<Stored, ReadError> {
    let leader = topic.partition(partition).and_then(|known| known.leader).unwrap_or(-1);
    let limits = StoredLimits { bytes_max, partition_bytes_max: bytes_max, wait_max: Duration::ZERO };
    let fetched =
        client.fetch_stored(leader, &[StoredPlace { topic: topic.clone(), partition, offset }], &limits).await?;
    let omitted =
        || Err(ClientError::Invalid(format!("the response omits partition {}-{partition}", topic.name)).into());
    fetched.into_iter().next().unwrap_or_else(omitted)
}

/// Returns the first offset in a range that belongs to a batch with records, and not to a marker or a hole.
pub(crate) async fn first_record_in(
    client: &Client,
    topic: &str,
    partition: i32,
    mut offsets: Range<i64>,
) -> Result<Option<i64>, ReadError> {
    while !offsets.is_empty() {
        let fetched =
            client.fetch_existing(topic, partition, offsets.start, 16 << 10, Isolation::ReadUncommitted).await?;
        if let Some(batch) = fetched.batches().iter().find(|batch| batch.header.records_count > 0) {
            return Ok(Some(batch.header.base_offset.max(offsets.start)).filter(|offset| offsets.contains(offset)));
        }
        offsets.start = if fetched.is_empty() { offsets.end } else { fetched.next_offset };
    }
    Ok(None)
}

/// Describes the named copies of exact mode, or all if `names` is empty. Returns `None` if the cluster does not support
/// that mode. A topic that the mirror gave back has no source, and is left out; see `exact::empty_topic`.
pub(crate) async fn exact_copies(cluster: &Admin, names: &[&str]) -> Result<Option<Vec<MirroredTopic>>, ClientError> {
    let mut copies = match cluster.describe_mirrors(names).await {
        Err(ClientError::UnsupportedVersion { .. }) => return Ok(None),
        copies => copies?,
    };
    copies.retain(|copy| copy.state != MirrorState::Writable || !copy.source.topic.is_empty());
    Ok(Some(copies))
}

/// Returns the breaks and the offset maps of a copy.
pub(crate) async fn continuation_of(cluster: &Client, copy: &str) -> Result<Continuation, ClientError> {
    Ok(cluster.admin().describe_continuations(&[copy]).await?.and_then(|mut all| all.pop()).unwrap_or_default())
}

pub(crate) fn is_out_of_range(error: &ReadError) -> bool {
    error.kafka_error().is_some_and(|error| error.code == KafkaError::OFFSET_OUT_OF_RANGE)
}

pub(crate) fn has_code(error: &ClientError, code: i16) -> bool {
    error.kafka_error().is_some_and(|error| error.code == code)
}
