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
use tokio::time::Instant;
use uuid::Uuid;

use super::{FetchLimits, Fetched, fetched::AbortedTransaction};
use crate::{
    ClientError, Isolation, KafkaError, ReadError,
    admin::{OffsetSpec, list_offset},
    cluster::{Cluster, Creation, Purpose, TopicMetadata},
    error::Subject,
    wire::{wanted_keys, wanted_keys::WantedKeys, wanted_records, wanted_records::WantedRecords},
};

/// The first versions of Fetch with the current and with the last fetched leader epoch.
const CURRENT_EPOCH_SINCE: i16 = 9;
const LAST_EPOCH_SINCE: i16 = 12;
const TAGS_SINCE: i16 = 12;
/// How long a fetch is throttled without records before the user is told.
const WITHHELD_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A partition and its fetch offset.
#[derive(Debug, Clone)]
pub(crate) struct FetchPosition {
    pub(crate) topic: Arc<TopicMetadata>,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    /// A leader epoch in which the log reached the offset.
    pub(crate) epoch: Option<i32>,
    /// This is the same for all partitions of a request.
    pub(crate) wanted: Option<Arc<Wanted>>,
}

/// What lets a Tidemark broker leave records out.
#[derive(Debug, Clone, Default)]
pub(crate) struct Wanted {
    pub(crate) keys: Option<Arc<WantedKeys>>,
    pub(crate) records: Option<WantedRecords>,
}

impl Wanted {
    fn tagged_fields(&self) -> impl Iterator<Item = (i32, bytes::Bytes)> {
        let keys = self.keys.iter().map(|keys| (wanted_keys::TAG, keys.encode()));
        keys.chain(self.records.iter().map(|records| (wanted_records::TAG, records.encode())))
    }
}

/// One fetch; see [`Client::fetch_once`](crate::Client::fetch_once).
pub(crate) async fn fetch_once(
    cluster: &Cluster,
    topic: &str,
    partition: i32,
    offset: i64,
    limits: &FetchLimits,
) -> Result<Fetched, ReadError> {
    let mut backoff = cluster.backoff();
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
    let place = FetchPosition { topic, partition, offset, epoch: None, wanted: None };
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
    let data = fetch_data(cluster, leader, places, limits, (partition_bytes_max, false)).await?;
    let mut results = Vec::with_capacity(places.len());
    for (place, data) in places.iter().zip(data) {
        results.push(match data {
            Some(data) => place.outcome(cluster, data, limits).await,
            None => Err(place.left_out().into()),
        });
    }
    Ok(results)
}

/// Returns each partition's part of the response, in order. With `checks_epochs`, the broker refuses the fetch unless
/// it has the leader epoch of the metadata, and reports a log that has diverged from the position (KIP-320, KIP-595).
pub(super) async fn fetch_data(
    cluster: &Cluster,
    leader: i32,
    places: &[FetchPosition],
    limits: &FetchLimits,
    (partition_bytes_max, checks_epochs): (i32, bool),
) -> Result<Vec<Option<PartitionData>>, ClientError> {
    let build = |version| {
        let request = request(places, limits, partition_bytes_max, checks_epochs.then_some(version));
        let wanted = places.iter().take(1).flat_map(|first| &first.wanted).filter(|_| version >= TAGS_SINCE);
        request.with_unknown_tagged_fields(wanted.flat_map(|wanted| wanted.tagged_fields()).collect())
    };
    let response = fetched_from(cluster, leader, limits.wait_max, build).await?;
    if let Some(error) = KafkaError::from_code(response.error_code) {
        let subject = places.first().map_or(Subject::Cluster, FetchPosition::subject);
        return Err(ClientError::kafka(subject, error));
    }
    let mut responses = by_partition(response);
    let data = places.iter().map(|FetchPosition { topic, partition, .. }| {
        // Newer versions identify topics by id, and older ones by name.
        let by_id = responses.remove(&(topic.id.unwrap_or_default(), String::new(), *partition));
        by_id.or_else(|| responses.remove(&(Uuid::nil(), topic.name.clone(), *partition)))
    });
    Ok(data.collect())
}

/// Sends a Fetch request. `wait_max` is the request's maximum wait time.
pub(super) async fn fetched_from(
    cluster: &Cluster,
    leader: i32,
    wait_max: Duration,
    request: impl Fn(i16) -> FetchRequest,
) -> Result<FetchResponse, ClientError> {
    let connection = cluster.lend(leader, Purpose::Fetch).await?;
    let answer_in = cluster.config.request_timeout.saturating_add(wait_max);
    let mut warns_at = Instant::now() + WITHHELD_WARNING_INTERVAL;
    let response = loop {
        let response = connection.call_within(answer_in, &request).await?;
        // A throttled client gets a response without partitions. The next request waits for the throttle time.
        if response.throttle_time_ms <= 0 || response.error_code != 0 || !response.responses.is_empty() {
            break response;
        }
        if Instant::now() >= warns_at {
            tracing::warn!(
                broker = leader,
                "the broker keeps withholding records because of this client's quota; if a batch is larger than the \
                 quota allows in one window, raise consumer_byte_rate"
            );
            warns_at = Instant::now() + WITHHELD_WARNING_INTERVAL;
        }
    };
    cluster.give_back(Purpose::Fetch, connection);
    Ok(response)
}

/// Adds a partition to the topics of a request, which has the partitions of one topic together.
pub(super) fn add_partition(topics: &mut Vec<FetchTopic>, topic: &TopicMetadata, partition: FetchPartition) {
    match topics.last_mut().filter(|last| last.topic.as_str() == topic.name) {
        Some(last) => last.partitions.push(partition),
        None => topics.push(
            FetchTopic::default()
                .with_topic(TopicName(StrBytes::from_string(topic.name.clone())))
                .with_topic_id(topic.id.unwrap_or_default())
                .with_partitions(vec![partition]),
        ),
    }
}

/// `checked_version` is the request's version if it has leader epochs.
fn request(
    places: &[FetchPosition],
    limits: &FetchLimits,
    partition_bytes_max: i32,
    checked_version: Option<i16>,
) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for place in places {
        let since = |first, epoch: Option<i32>| epoch.filter(|_| checked_version >= Some(first)).unwrap_or(-1);
        let current = place.topic.partition(place.partition).map(|known| known.leader_epoch);
        let partition = FetchPartition::default()
            .with_partition(place.partition)
            .with_current_leader_epoch(since(CURRENT_EPOCH_SINCE, current))
            .with_last_fetched_epoch(since(LAST_EPOCH_SINCE, place.epoch))
            .with_fetch_offset(place.offset)
            .with_partition_max_bytes(partition_bytes_max);
        add_partition(&mut topics, &place.topic, partition);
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

    pub(super) fn read(&self, data: PartitionData, limits: &FetchLimits) -> Result<Fetched, ReadError> {
        let mut fetched = Fetched {
            high_watermark: data.high_watermark,
            last_stable_offset: data.last_stable_offset,
            log_start_offset: data.log_start_offset,
            leader_epoch: self.epoch,
            ..Fetched::empty(&self.topic.name, self.partition, self.offset)
        };
        let aborted = |aborted: Vec<kafka_protocol::messages::fetch_response::AbortedTransaction>| {
            let aborted = aborted.into_iter();
            aborted
                .map(|txn| AbortedTransaction { producer_id: txn.producer_id.0, first_offset: txn.first_offset })
                .collect()
        };
        fetched.aborted =
            data.aborted_transactions.iter().flatten().map(|txn| (txn.producer_id.0, txn.first_offset)).collect();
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

    pub(super) fn left_out(&self) -> ClientError {
        let error = KafkaError::new(KafkaError::UNKNOWN_TOPIC_OR_PARTITION);
        ClientError::kafka(self.subject(), error.with_message(Some("the response omits the partition")))
    }

    pub(super) fn subject(&self) -> Subject {
        Subject::Partition(self.topic.name.clone(), self.partition)
    }
}

/// Converts to milliseconds, saturating at `i32::MAX`.
pub(super) fn millis(wait: Duration) -> i32 {
    i32::try_from(wait.as_millis()).unwrap_or(i32::MAX)
}
