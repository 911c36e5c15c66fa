//! Looks up the offsets of partitions, and deletes records.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    BrokerId, DeleteRecordsRequest, DeleteRecordsResponse, ListOffsetsRequest, ListOffsetsResponse,
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
    delete_records_response::DeleteRecordsPartitionResult,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    list_offsets_response::ListOffsetsPartitionResponse,
};

use super::{
    Admin,
    admin::{left_out, outcome, topic_name},
};
use crate::{
    Client, ClientError, Isolation, KafkaError,
    cluster::{Cluster, Creation},
    error::Subject,
    wire::Call,
};

/// The offset to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The offset that the next record will get.
    Latest,
    /// The offset of the record with the largest timestamp.
    MaxTimestamp,
    /// The offset of the first record at or after this time, in milliseconds since 1970.
    Timestamp(i64),
}

/// The result of an offset lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedOffset {
    /// The offset, or `None` if no record matches.
    pub offset: Option<i64>,
    /// The record's timestamp, for lookups by time.
    pub timestamp_ms: Option<i64>,
    /// The leader epoch, if the broker reports it.
    pub leader_epoch: Option<i32>,
}

/// One result per requested partition, in the order of the request.
pub type PartitionOutcomes<T> = Vec<(String, i32, Result<T, ClientError>)>;

impl OffsetSpec {
    /// Returns the wire value: a timestamp, or one of Kafka's negative constants.
    pub(crate) fn code(self) -> i64 {
        match self {
            Self::Latest => -1,
            Self::Earliest => -2,
            Self::MaxTimestamp => -3,
            Self::Timestamp(timestamp_ms) => timestamp_ms,
        }
    }
}

impl Client {
    /// Looks up an offset of a partition.
    ///
    /// # Errors
    /// The topic or partition is unknown, or the request failed.
    pub async fn list_offset(
        &self,
        topic: &str,
        partition: i32,
        spec: OffsetSpec,
    ) -> Result<ListedOffset, ClientError> {
        list_offset(self.cluster(), topic, partition, spec, Isolation::ReadUncommitted).await
    }
}

impl Admin {
    /// Offsets of many partitions, each from its leader.
    pub async fn list_offsets(&self, partitions: &[(&str, i32, OffsetSpec)]) -> PartitionOutcomes<ListedOffset> {
        self.list_offsets_for(partitions, Isolation::ReadUncommitted).await
    }

    /// Like [`Self::list_offsets`] with an isolation level. For `ReadCommitted`, the latest offset is the last stable
    /// offset.
    pub async fn list_offsets_for(
        &self,
        partitions: &[(&str, i32, OffsetSpec)],
        isolation: Isolation,
    ) -> PartitionOutcomes<ListedOffset> {
        list_offsets(self.cluster(), partitions, isolation).await
    }

    /// Deletes the records below an offset in each partition, or all for -1. Returns the new log start offsets.
    pub async fn delete_records(&self, partitions: &[(&str, i32, i64)]) -> PartitionOutcomes<i64> {
        let topic = |name: &str, requested: &BTreeMap<i32, i64>| {
            let partition = |(&partition, &offset): (&i32, &i64)| {
                DeleteRecordsPartition::default().with_partition_index(partition).with_offset(offset)
            };
            let partitions = requested.iter().map(partition).collect();
            DeleteRecordsTopic::default().with_name(topic_name(name)).with_partitions(partitions)
        };
        let build = |requested: &PartitionQueries<'_, i64>| {
            let topics = requested.iter().map(|(name, requested)| topic(name, requested)).collect();
            DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(self.timeout_ms())
        };
        let read = |response: DeleteRecordsResponse| {
            let results = response.topics.into_iter().flat_map(|topic| {
                let result = |partition: DeleteRecordsPartitionResult| {
                    (partition.partition_index, outcome(partition.error_code, None, partition.low_watermark))
                };
                let name = topic.name.to_string();
                topic.partitions.into_iter().map(move |partition| (name.clone(), result(partition)))
            });
            results.collect()
        };
        from_leaders(self.cluster(), partitions, build, read).await
    }
}

/// Looks up one offset of one partition.
pub(crate) async fn list_offset(
    cluster: &Cluster,
    topic: &str,
    partition: i32,
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<ListedOffset, ClientError> {
    let mut listed = list_offsets(cluster, &[(topic, partition, spec)], isolation).await;
    listed.pop().map_or_else(|| Err(missing(topic, partition)), |(_, _, listed)| listed)
}

/// Offsets of many partitions, each from its leader.
pub(crate) async fn list_offsets(
    cluster: &Cluster,
    partitions: &[(&str, i32, OffsetSpec)],
    isolation: Isolation,
) -> PartitionOutcomes<ListedOffset> {
    let topic = |name: &str, requested: &BTreeMap<i32, OffsetSpec>| {
        let partition = |(&partition, spec): (&i32, &OffsetSpec)| {
            ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(spec.code())
        };
        let partitions = requested.iter().map(partition).collect();
        ListOffsetsTopic::default().with_name(topic_name(name)).with_partitions(partitions)
    };
    let build = |requested: &PartitionQueries<'_, OffsetSpec>| {
        ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_isolation_level(i8::from(isolation == Isolation::ReadCommitted))
            .with_topics(requested.iter().map(|(name, requested)| topic(name, requested)).collect())
    };
    let read = |response: ListOffsetsResponse| {
        let results = response.topics.into_iter().flat_map(|topic| {
            let name = topic.name.to_string();
            topic.partitions.into_iter().map(move |partition| (name.clone(), listed(&partition)))
        });
        results.collect()
    };
    from_leaders(cluster, partitions, build, read).await
}

fn listed(partition: &ListOffsetsPartitionResponse) -> (i32, Result<ListedOffset, KafkaError>) {
    let listed = ListedOffset {
        offset: Some(partition.offset).filter(|offset| *offset >= 0),
        timestamp_ms: Some(partition.timestamp).filter(|timestamp| *timestamp >= 0),
        leader_epoch: Some(partition.leader_epoch).filter(|epoch| *epoch >= 0),
    };
    (partition.partition_index, outcome(partition.error_code, None, listed))
}

/// The arguments of one request by topic and partition. Brokers reject a request that repeats a partition.
pub(super) type PartitionQueries<'a, Q> = BTreeMap<&'a str, BTreeMap<i32, Q>>;
pub(super) type Answers<T> = Vec<(String, (i32, Result<T, KafkaError>))>;

/// Sends a request to each partition's leader, and retries the partitions with retriable errors.
pub(super) async fn from_leaders<'a, Q: Copy, T, C: Call>(
    cluster: &Cluster,
    questions: &[(&'a str, i32, Q)],
    build: impl Fn(&PartitionQueries<'a, Q>) -> C,
    read: impl Fn(C::Response) -> Answers<T>,
) -> PartitionOutcomes<T> {
    let mut results: Vec<_> = questions.iter().map(|(topic, partition, _)| Err(missing(topic, *partition))).collect();
    let mut backoff = cluster.backoff();
    let mut open: Vec<usize> = (0..questions.len()).collect();
    while !open.is_empty() {
        for ((leader, _), places) in rounds(cluster, questions, &open, &mut results).await {
            let mut requested = PartitionQueries::new();
            for &(topic, partition, question) in places.iter().filter_map(|at| questions.get(*at)) {
                requested.entry(topic).or_default().insert(partition, question);
            }
            let responses = async { cluster.broker(leader).await?.call(|_| build(&requested)).await };
            let mut responses = responses.await.map(&read);
            for at in places {
                if let (Some((topic, partition, _)), Some(result)) = (questions.get(at), results.get_mut(at)) {
                    *result = pick(&mut responses, topic, *partition);
                }
            }
        }
        open.retain(|at| matches!(results.get(*at), Some(Err(error)) if error.retryable()));
        open.iter().filter_map(|at| questions.get(*at)).for_each(|(topic, ..)| cluster.invalidate(topic));
        let Some(error) = open.first().and_then(|at| results.get(*at)?.as_ref().err()) else { break };
        if backoff.pause(error).await.is_err() {
            break;
        }
    }
    let named = questions.iter().zip(results);
    named.map(|(&(topic, partition, _), result)| (topic.to_owned(), partition, result)).collect()
}

/// Groups the queries by leader and round, so that no request repeats a partition. A failed leader lookup becomes the
/// result of its query.
async fn rounds<Q, T>(
    cluster: &Cluster,
    questions: &[(&str, i32, Q)],
    open: &[usize],
    results: &mut [Result<T, ClientError>],
) -> BTreeMap<(i32, usize), Vec<usize>> {
    let mut rounds: BTreeMap<(i32, usize), Vec<usize>> = BTreeMap::new();
    let mut times: BTreeMap<(&str, i32), usize> = BTreeMap::new();
    for &at in open {
        let (Some((topic, partition, _)), Some(result)) = (questions.get(at), results.get_mut(at)) else { continue };
        match cluster.leader(topic, *partition, Creation::Never).await {
            Ok((leader, _)) => {
                let round = times.entry((topic, *partition)).or_default();
                rounds.entry((leader, *round)).or_default().push(at);
                *round += 1;
            }
            Err(error) => *result = Err(error),
        }
    }
    rounds
}

/// Takes one partition's result out of a response.
fn pick<T>(responses: &mut Result<Answers<T>, ClientError>, topic: &str, partition: i32) -> Result<T, ClientError> {
    let responses = responses.as_mut().map_err(|error| error.clone())?;
    let at = responses.iter().position(|(results, (number, _))| results == topic && *number == partition);
    let (_, (_, result)) = at.map(|at| responses.swap_remove(at)).ok_or_else(|| missing(topic, partition))?;
    result.map_err(|error| ClientError::kafka(Subject::Partition(topic.to_owned(), partition), error))
}

fn missing(topic: &str, partition: i32) -> ClientError {
    ClientError::kafka(Subject::Partition(topic.to_owned(), partition), left_out())
}
