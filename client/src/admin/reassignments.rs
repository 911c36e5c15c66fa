//! Partition reassignments and preferred leader elections.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ElectLeadersRequest, ListPartitionReassignmentsRequest,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    elect_leaders_request::TopicPartitions,
};

use super::{
    Admin, PartitionOutcomes,
    admin::{left_out, outcome, topic_name},
};
use crate::{ClientError, KafkaError, error::Subject};

/// Kafka's number for the election of the preferred leader.
const PREFERRED: i8 = 0;

/// A requested reassignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionMove {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The target replicas with the preferred leader first, or `None` to cancel a reassignment.
    pub brokers: Option<Vec<i32>>,
}

/// A reassignment in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OngoingMove {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The current and the target replicas.
    pub replicas: Vec<i32>,
    /// The replicas that are being added.
    pub adding: Vec<i32>,
    /// The replicas that are being removed.
    pub removing: Vec<i32>,
}

type PartitionResults = BTreeMap<(String, i32), Result<(), KafkaError>>;

impl Admin {
    /// Starts or cancels reassignments. They continue after the response; see [`Self::list_partition_reassignments`].
    ///
    /// # Errors
    /// The request failed as a whole. Each partition also has its own result.
    pub async fn alter_partition_reassignments(
        &self,
        moves: &[PartitionMove],
    ) -> Result<PartitionOutcomes<()>, ClientError> {
        let build = |_| {
            AlterPartitionReassignmentsRequest::default()
                .with_timeout_ms(self.timeout_ms())
                .with_topics(reassignable(moves))
        };
        let response = self.command(build).await?;
        whole(response.error_code, response.error_message)?;
        moves.iter().for_each(|one| self.cluster().invalidate(&one.topic));
        let mut results = PartitionResults::new();
        for topic in response.responses {
            let name = topic.name.to_string();
            for partition in topic.partitions {
                let result = outcome(partition.error_code, partition.error_message, ());
                results.insert((name.clone(), partition.partition_index), result);
            }
        }
        Ok(in_request_order(moves.iter().map(|one| (one.topic.as_str(), one.partition)), &results))
    }

    /// The moves that are under way.
    ///
    /// # Errors
    /// The request failed or the broker rejected it.
    pub async fn list_partition_reassignments(&self) -> Result<Vec<OngoingMove>, ClientError> {
        let build =
            |_| ListPartitionReassignmentsRequest::default().with_timeout_ms(self.timeout_ms()).with_topics(None);
        let response = self.with_retries(|| async { self.cluster().controller().await?.call(build).await }).await?;
        whole(response.error_code, response.error_message)?;
        let ids = |brokers: Vec<BrokerId>| brokers.into_iter().map(|broker| broker.0).collect();
        let moves = response.topics.into_iter().flat_map(|topic| {
            let name = topic.name.to_string();
            topic.partitions.into_iter().map(move |partition| OngoingMove {
                topic: name.clone(),
                partition: partition.partition_index,
                replicas: ids(partition.replicas),
                adding: ids(partition.adding_replicas),
                removing: ids(partition.removing_replicas),
            })
        });
        Ok(moves.collect())
    }

    /// Elects the preferred leaders of these partitions, or with `None` of all that need it. A named partition that
    /// already has its preferred leader fails with ELECTION_NOT_NEEDED.
    ///
    /// # Errors
    /// The request failed as a whole. Each partition also has its own result.
    pub async fn elect_leaders(
        &self,
        partitions: Option<&[(&str, i32)]>,
    ) -> Result<PartitionOutcomes<()>, ClientError> {
        let build = |_| {
            ElectLeadersRequest::default()
                .with_election_type(PREFERRED)
                .with_topic_partitions(partitions.map(electable))
                .with_timeout_ms(self.timeout_ms())
        };
        let response = self.command(build).await?;
        whole(response.error_code, None)?;
        let mut results = PartitionResults::new();
        for topic in response.replica_election_results {
            let name = topic.topic.to_string();
            self.cluster().invalidate(&name);
            for partition in topic.partition_result {
                let result = outcome(partition.error_code, partition.error_message, ());
                results.insert((name.clone(), partition.partition_id), result);
            }
        }
        Ok(match partitions {
            Some(partitions) => in_request_order(partitions.iter().copied(), &results),
            None => results.into_iter().map(to_outcome).collect(),
        })
    }
}

fn reassignable(moves: &[PartitionMove]) -> Vec<ReassignableTopic> {
    let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
    for one in moves {
        let brokers = one.brokers.as_ref().map(|brokers| brokers.iter().copied().map(BrokerId).collect());
        let partition = ReassignablePartition::default().with_partition_index(one.partition).with_replicas(brokers);
        topics.entry(&one.topic).or_default().push(partition);
    }
    let topics = topics.into_iter();
    topics
        .map(|(name, partitions)| ReassignableTopic::default().with_name(topic_name(name)).with_partitions(partitions))
        .collect()
}

fn electable(partitions: &[(&str, i32)]) -> Vec<TopicPartitions> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    let topics = topics.into_iter();
    topics
        .map(|(name, partitions)| TopicPartitions::default().with_topic(topic_name(name)).with_partitions(partitions))
        .collect()
}

fn whole(code: i16, message: Option<kafka_protocol::protocol::StrBytes>) -> Result<(), ClientError> {
    outcome(code, message, ()).map_err(|error| ClientError::kafka(Subject::Cluster, error))
}

/// Sorts results into request order. A missing result becomes an error.
fn in_request_order<'a>(
    requested: impl Iterator<Item = (&'a str, i32)>,
    results: &PartitionResults,
) -> PartitionOutcomes<()> {
    requested
        .map(|(topic, partition)| {
            let at = (topic.to_owned(), partition);
            let result = results.get(&at).cloned().unwrap_or_else(|| Err(left_out()));
            to_outcome((at, result))
        })
        .collect()
}

fn to_outcome(
    ((topic, partition), result): ((String, i32), Result<(), KafkaError>),
) -> (String, i32, Result<(), ClientError>) {
    let subject = Subject::Partition(topic.clone(), partition);
    (topic, partition, result.map_err(|error| ClientError::kafka(subject, error)))
}
