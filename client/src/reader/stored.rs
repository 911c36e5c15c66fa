//! Fetches batches exactly as the broker stores them, including transaction markers, for copying a log.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use kafka_protocol::messages::{
    FetchRequest,
    fetch_request::{FetchPartition, FetchTopic},
    fetch_response::PartitionData,
};
use tidemark_record::BatchHeader;
use uuid::Uuid;

use super::{
    fetch::{by_partition, fetched_from, millis},
    fetched::next_batch,
};
use crate::{Client, ClientError, KafkaError, ReadError, cluster::TopicMetadata, error::Subject};

/// A partition and its fetch offset.
#[derive(Debug, Clone)]
pub struct StoredPlace {
    /// The topic's metadata. [`Client::fetch_stored`] sends its leader epoch, so that a truncation after a leader
    /// change is not missed.
    pub topic: Arc<TopicMetadata>,
    /// The number.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
}

/// Bounds of one such fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredLimits {
    /// The approximate size limit of the response. The first batch is always sent whole.
    pub bytes_max: i32,
    /// The approximate size limit per partition.
    pub partition_bytes_max: i32,
    /// How long the broker may wait for the first byte.
    pub wait_max: Duration,
}

/// The batches of a partition from the fetch offset on.
#[derive(Debug, Clone)]
pub struct Stored {
    /// The offset after the last committed record.
    pub high_watermark: i64,
    /// The log start offset.
    pub log_start_offset: i64,
    /// Whole batches with verified checksums. The first may begin before the fetch offset.
    pub records: Bytes,
    /// Their headers.
    pub headers: Vec<BatchHeader>,
}

impl Client {
    /// Fetches one partition from its current leader, without retries.
    ///
    /// # Errors
    /// The request failed, or the topic no longer has this id.
    pub async fn fetch_stored_at(
        &self,
        (name, id): (&str, Uuid),
        partition: i32,
        offset: i64,
        bytes_max: i32,
    ) -> Result<Stored, ReadError> {
        let fetching = async {
            let (leader, topic) = self.cluster().leader(name, partition, crate::cluster::Creation::Never).await?;
            let limits = StoredLimits { bytes_max, partition_bytes_max: bytes_max, wait_max: Duration::ZERO };
            let place = [StoredPlace { topic, partition, offset }];
            let stored = if place[0].topic.id == Some(id) {
                self.fetch_stored(leader, &place, &limits).await?.pop()
            } else {
                None
            };
            stored.unwrap_or_else(|| {
                Err(ClientError::kafka(Subject::Topic(name.to_owned()), KafkaError::new(KafkaError::UNKNOWN_TOPIC_ID))
                    .into())
            })
        };
        fetching.await.inspect_err(|_| self.cluster().invalidate(name))
    }

    /// Fetches distinct partitions from their leader without retries, and returns one result for each, in order.
    ///
    /// # Errors
    /// The request failed. Each partition also has its own result, such as OFFSET_OUT_OF_RANGE (1).
    pub async fn fetch_stored(
        &self,
        leader: i32,
        places: &[StoredPlace],
        limits: &StoredLimits,
    ) -> Result<Vec<Result<Stored, ReadError>>, ClientError> {
        let cluster = self.cluster();
        let response = fetched_from(cluster, leader, limits.wait_max, |_| request(places, limits)).await?;
        if let Some(error) = KafkaError::from_code(response.error_code) {
            return Err(ClientError::kafka(Subject::Named(format!("broker {leader}")), error));
        }
        let mut responses = by_partition(response);
        let results = places.iter().map(|place| {
            // Newer versions identify topics by id, and older ones by name.
            let StoredPlace { topic, partition, .. } = place;
            let named = responses.remove(&(Uuid::nil(), topic.name.clone(), *partition));
            let data = named.or_else(|| responses.remove(&(topic.id.unwrap_or_default(), String::new(), *partition)));
            place.read(data)
        });
        Ok(results.collect())
    }
}

fn request(places: &[StoredPlace], limits: &StoredLimits) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for StoredPlace { topic, partition, offset } in places {
        let leader_epoch = topic.partition(*partition).map_or(-1, |known| known.leader_epoch);
        let partition = FetchPartition::default()
            .with_partition(*partition)
            .with_current_leader_epoch(leader_epoch)
            .with_fetch_offset(*offset)
            .with_partition_max_bytes(limits.partition_bytes_max);
        super::fetch::add_partition(&mut topics, topic, partition);
    }
    FetchRequest::default()
        .with_max_wait_ms(millis(limits.wait_max))
        .with_min_bytes(1)
        .with_max_bytes(limits.bytes_max)
        .with_topics(topics)
}

impl StoredPlace {
    fn read(&self, data: Option<PartitionData>) -> Result<Stored, ReadError> {
        let subject = || Subject::Partition(self.topic.name.clone(), self.partition);
        let Some(data) = data else {
            let error = KafkaError::new(KafkaError::UNKNOWN_TOPIC_OR_PARTITION);
            let error = error.with_message(Some("the response omits the partition"));
            return Err(ClientError::kafka(subject(), error).into());
        };
        if let Some(error) = KafkaError::from_code(data.error_code) {
            return Err(ClientError::kafka(subject(), error).into());
        }
        let all = data.records.unwrap_or_default();
        let (mut rest, mut headers) = (all.clone(), Vec::new());
        while !rest.is_empty() {
            match next_batch(&mut rest) {
                Ok(batch) => headers.push(batch.header),
                // The next fetch starts with the incomplete or corrupt batch.
                Err(_) if !headers.is_empty() => break,
                Err(cause) => {
                    let (topic, partition, offset) = (self.topic.name.clone(), self.partition, self.offset);
                    return Err(ReadError::Damaged { topic, partition, offset, cause });
                }
            }
        }
        let len: usize = headers.iter().map(BatchHeader::size_in_bytes).sum();
        Ok(Stored {
            high_watermark: data.high_watermark,
            log_start_offset: data.log_start_offset,
            records: all.slice(..len),
            headers,
        })
    }
}
