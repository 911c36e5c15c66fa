//! Reads one partition sequentially.

use std::time::Duration;

use uuid::Uuid;

use super::{FetchLimits, Fetched, fetch_once};
use crate::{
    Client, KafkaError, ReadError,
    admin::{OffsetSpec, list_offset},
    error::{ClientError, Subject},
};

/// Where to start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// At the start of the log.
    Earliest,
    /// At the end of the log.
    Latest,
    /// At this offset. If it is out of range, the first fetch fails.
    Offset(i64),
    /// At the first record at or after this time in milliseconds since 1970, or else at the end of the log.
    Timestamp(i64),
}

/// Settings of a [`Reader`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReaderConfig {
    /// The limits of each fetch. The argument of [`Reader::fetch`] replaces `wait_max`.
    pub limits: FetchLimits,
}

/// Reads one partition and tracks its position. Unlike [`TopicReader`](crate::TopicReader), it passes the gaps of a
/// mirrored copy without a report.
#[derive(Debug)]
pub struct Reader {
    client: Client,
    topic: String,
    partition: i32,
    limits: FetchLimits,
    position: i64,
    /// The id of the topic to which the position refers, if the broker has topic ids.
    topic_id: Option<Uuid>,
}

impl Reader {
    /// Looks up the start offset without reading records.
    ///
    /// # Errors
    /// The topic or partition is unknown, or the request failed.
    pub async fn open(
        client: Client,
        topic: &str,
        partition: i32,
        start: Start,
        config: ReaderConfig,
    ) -> Result<Self, ReadError> {
        let mut partitions = client.topic(topic).await?.partitions.len();
        let exists = |partitions| usize::try_from(partition).is_ok_and(|partition| partition < partitions);
        if !exists(partitions) && partition >= 0 {
            // The partition may be newer than the cache entry.
            client.cluster().invalidate(topic);
            partitions = client.topic(topic).await?.partitions.len();
        }
        if exists(partitions) {
            let (topic, limits) = (topic.to_owned(), config.limits);
            let mut reader = Self { client, topic, partition, limits, position: 0, topic_id: None };
            reader.seek(start).await?;
            return Ok(reader);
        }
        let error = KafkaError::new(KafkaError::UNKNOWN_TOPIC_OR_PARTITION);
        let error = error.with_message(Some(format!("the topic has {partitions} partitions, numbered from 0")));
        Err(ClientError::kafka(Subject::Partition(topic.to_owned(), partition), error).into())
    }

    /// Returns the next records and advances the position. The result is empty after `wait_max` without records. The
    /// future is cancel-safe.
    ///
    /// # Errors
    /// See [`ReadError`]. The position is unchanged. If the topic was deleted and created again, every fetch fails with
    /// UNKNOWN_TOPIC_ID (100) until [`Self::seek`] is called.
    pub async fn fetch(&mut self, wait_max: Duration) -> Result<Fetched, ReadError> {
        self.limits.wait_max = wait_max;
        let cluster = self.client.cluster();
        let fetched = fetch_once(cluster, &self.topic, self.partition, self.position, &self.limits).await;
        // An offset of the old topic is meaningless in the new one, even if it is in range.
        if matches!(fetched, Ok(_) | Err(ReadError::OffsetOutOfRange { .. })) {
            self.check_topic()?;
        }
        let fetched = fetched?;
        self.position = fetched.next_offset;
        Ok(fetched)
    }

    /// Detects a recreated topic. A fetch with the old id has already refreshed the metadata.
    fn check_topic(&self) -> Result<(), ClientError> {
        let known = self.client.cluster().cached(&self.topic).and_then(|topic| topic.id);
        if self.topic_id.is_none() || known.is_none() || self.topic_id == known {
            return Ok(());
        }
        let error = KafkaError::new(KafkaError::UNKNOWN_TOPIC_ID);
        let error = error.with_message(Some("the topic was deleted and created again"));
        Err(ClientError::kafka(Subject::Partition(self.topic.clone(), self.partition), error).into_permanent())
    }

    /// Moves the position.
    ///
    /// # Errors
    /// The request failed, and the position is unchanged.
    pub async fn seek(&mut self, start: Start) -> Result<(), ReadError> {
        self.position = match start {
            Start::Offset(offset) => offset,
            Start::Earliest => self.listed(OffsetSpec::Earliest).await?.unwrap_or(0),
            Start::Latest => self.listed(OffsetSpec::Latest).await?.unwrap_or(0),
            Start::Timestamp(timestamp_ms) => {
                // The end is looked up first, so that no record falls between the two lookups.
                let end = self.listed(OffsetSpec::Latest).await?;
                self.listed(OffsetSpec::Timestamp(timestamp_ms)).await?.or(end).unwrap_or(0)
            }
        };
        self.topic_id = self.client.topic(&self.topic).await?.id;
        Ok(())
    }

    async fn listed(&self, spec: OffsetSpec) -> Result<Option<i64>, ClientError> {
        let cluster = self.client.cluster();
        let listed = list_offset(cluster, &self.topic, self.partition, spec, self.limits.isolation).await?;
        Ok(listed.offset)
    }

    /// Returns the offset of the next fetch. The next record has a higher offset if this one was removed.
    pub fn position(&self) -> i64 {
        self.position
    }

    /// The topic that is read.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// The partition that is read.
    pub fn partition(&self) -> i32 {
        self.partition
    }
}
