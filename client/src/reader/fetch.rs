//! Sends Fetch requests, either for one partition with retries, or once for several partitions of one leader.

use std::{collections::HashMap, sync::Arc, time::Duration};

use kafka_protocol::{
    messages::{
        FetchRequest, FetchResponse, TopicName,
        fetch_request::{FetchPartition, FetchTopic},
        fetch_response::PartitionData,
    },
    protocol::StrBytes,
};
use uuid::Uuid;

use super::{FetchLimits, Fetched, Isolation, fetched::AbortedTransaction};
use crate::{
    ClientError, KafkaError, ReadError,
    admin::{OffsetSpec, list_offset},
    cluster::{Cluster, Creation, Purpose, TopicMetadata},
    error::Subject,
    retry::Backoff,
};

/// A partition and its fetch offset.
#[derive(Debug, Clone)]
pub(crate) struct FetchPosition {
    pub(crate) topic: Arc<TopicMetadata>,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
}

/// One fetch; see [`Client::fetch_once`](crate::Client::fetch_once).
pub(crate) async fn fetch_once(
    cluster: &Cluster,
    topic: &str,
    partition: i32,
    offset: i64,
    limits: &FetchLimits,
) -> Result<Fetched, ReadError> {
    let mut backoff = Backoff::new(cluster.retry());
    loop {
        match from_leader(cluster, topic, partition, offset, limits).await {
            Err(ReadError::Client(error)) if error.retryable() => {
                // After any retriable error, the leader may have moved.
                cluster.invalidate(topic);
                backoff.pause(error).await?;
            }
            done => return done,
        }
    }
}

async fn from_leader(
    cluster: &Cluster,
    topic: &str,
    partition: i32,
    offset: i64,
    limits: &FetchLimits,
) -> Result<Fetched, ReadError> {
    let (leader, topic) = cluster.leader(topic, partition, Creation::Never).await?;
    let place = FetchPosition { topic, partition, offset };
    let mut response = fetch_from(cluster, leader, std::slice::from_ref(&place), limits, limits.bytes_max).await?;
    response.pop().unwrap_or_else(|| Err(place.left_out().into()))
}

/// Fetches distinct partitions from their leader and returns one result for each, in order.
pub(crate) async fn fetch_from(
    cluster: &Cluster,
    leader: i32,
    places: &[FetchPosition],
    limits: &FetchLimits,
    partition_bytes_max: i32,
) -> Result<Vec<Result<Fetched, ReadError>>, ClientError> {
    let response =
        fetched_from(cluster, leader, limits.wait_max, || request(places, limits, partition_bytes_max)).await?;
    if let Some(error) = KafkaError::from_code(response.error_code) {
        let subject = places.first().map_or(Subject::Cluster, FetchPosition::subject);
        return Err(ClientError::kafka(subject, error));
    }
    let mut responses = by_partition(response);
    let mut results = Vec::with_capacity(places.len());
    for place in places {
        let topic = place.topic.as_ref();
        // Newer versions identify topics by id, and older ones by name.
        let named = responses.remove(&(Uuid::nil(), topic.name.clone(), place.partition));
        let data = named.or_else(|| responses.remove(&(topic.id.unwrap_or_default(), String::new(), place.partition)));
        results.push(match data {
            Some(data) => place.outcome(cluster, data, limits).await,
            None => Err(place.left_out().into()),
        });
    }
    Ok(results)
}

/// Sends a Fetch request. `wait_max` is the request's maximum wait time.
pub(super) async fn fetched_from(
    cluster: &Cluster,
    leader: i32,
    wait_max: Duration,
    request: impl Fn() -> FetchRequest,
) -> Result<FetchResponse, ClientError> {
    let connection = cluster.lend(leader, Purpose::Fetch).await?;
    let answer_in = cluster.config.request_timeout.saturating_add(wait_max);
    let response = loop {
        let response = connection.call_within(answer_in, |_| request()).await?;
        // A throttled client gets a response without partitions. The next request waits for the throttle time.
        if response.throttle_time_ms <= 0 || response.error_code != 0 || !response.responses.is_empty() {
            break response;
        }
    };
    cluster.give_back(Purpose::Fetch, connection);
    Ok(response)
}

fn request(places: &[FetchPosition], limits: &FetchLimits, partition_bytes_max: i32) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for place in places {
        let partition = FetchPartition::default()
            .with_partition(place.partition)
            .with_fetch_offset(place.offset)
            .with_partition_max_bytes(partition_bytes_max);
        match topics.last_mut().filter(|topic| topic.topic.as_str() == place.topic.name) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(
                FetchTopic::default()
                    .with_topic(TopicName(StrBytes::from_string(place.topic.name.clone())))
                    .with_topic_id(place.topic.id.unwrap_or_default())
                    .with_partitions(vec![partition]),
            ),
        }
    }
    FetchRequest::default()
        .with_max_wait_ms(millis(limits.wait_max))
        .with_min_bytes(limits.bytes_min)
        .with_max_bytes(limits.bytes_max)
        .with_isolation_level(i8::from(limits.isolation == Isolation::ReadCommitted))
        .with_topics(topics)
}

/// Indexes a response by topic id or name, and partition.
pub(super) fn by_partition(response: FetchResponse) -> HashMap<(Uuid, String, i32), PartitionData> {
    let topics = response.responses.into_iter().flat_map(|topic| {
        let (id, name) = (topic.topic_id, topic.topic.to_string());
        topic.partitions.into_iter().map(move |data| ((id, name.clone(), data.partition_index), data))
    });
    topics.collect()
}

impl FetchPosition {
    async fn outcome(
        &self,
        cluster: &Cluster,
        data: PartitionData,
        limits: &FetchLimits,
    ) -> Result<Fetched, ReadError> {
        match KafkaError::from_code(data.error_code) {
            None => self.read(data, limits),
            Some(error) if error.code == KafkaError::OFFSET_OUT_OF_RANGE => {
                Err(self.out_of_range(cluster, limits.isolation).await?)
            }
            Some(error) => Err(ClientError::kafka(self.subject(), error).into()),
        }
    }

    fn read(&self, data: PartitionData, limits: &FetchLimits) -> Result<Fetched, ReadError> {
        let mut fetched = Fetched {
            topic: self.topic.name.clone(),
            partition: self.partition,
            offset: self.offset,
            next_offset: self.offset,
            high_watermark: data.high_watermark,
            last_stable_offset: data.last_stable_offset,
            log_start_offset: data.log_start_offset,
            batches: Vec::new(),
            inflated_bytes_max: 0,
        };
        let aborted = |aborted: Vec<kafka_protocol::messages::fetch_response::AbortedTransaction>| {
            let aborted = aborted.into_iter();
            aborted
                .map(|txn| AbortedTransaction { producer_id: txn.producer_id.0, first_offset: txn.first_offset })
                .collect()
        };
        let aborted = match limits.isolation {
            Isolation::ReadUncommitted => None,
            Isolation::ReadCommitted => Some(data.aborted_transactions.map(aborted).unwrap_or_default()),
        };
        fetched.take_batches(data.records.unwrap_or_default(), aborted, limits)?;
        Ok(fetched)
    }

    async fn out_of_range(&self, cluster: &Cluster, isolation: Isolation) -> Result<ReadError, ClientError> {
        let bound = async |spec| {
            let listed = list_offset(cluster, &self.topic.name, self.partition, spec, isolation).await?;
            Ok::<_, ClientError>(listed.offset.unwrap_or(-1))
        };
        let (earliest, latest) = (bound(OffsetSpec::Earliest).await?, bound(OffsetSpec::Latest).await?);
        let (topic, partition, offset) = (self.topic.name.clone(), self.partition, self.offset);
        Ok(ReadError::OffsetOutOfRange { topic, partition, offset, earliest, latest })
    }

    fn left_out(&self) -> ClientError {
        let error = KafkaError::new(KafkaError::UNKNOWN_TOPIC_OR_PARTITION);
        ClientError::kafka(self.subject(), error.with_message(Some("the response omits the partition")))
    }

    fn subject(&self) -> Subject {
        Subject::Partition(self.topic.name.clone(), self.partition)
    }
}

/// Converts to milliseconds, saturating at `i32::MAX`.
pub(super) fn millis(wait: Duration) -> i32 {
    i32::try_from(wait.as_millis()).unwrap_or(i32::MAX)
}
