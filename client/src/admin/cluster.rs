//! Describes the cluster and its log directories.

use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::messages::{DescribeLogDirsRequest, describe_log_dirs_response::DescribeLogDirsResult};
use kafka_protocol::messages::{TopicName, describe_log_dirs_request::DescribableLogDirTopic};
use tokio::time::timeout;

use super::Admin;
use crate::cluster::TopicMetadata;
pub use crate::wire::follower_lag::FollowerLag;
use crate::{
    ClientError, KafkaError,
    cluster::Broker,
    error::Subject,
    wire::{
        Call,
        follower_lag::{TAG, decode},
    },
};

/// A cluster and its brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The id.
    pub cluster_id: String,
    /// Node id of the controller, or of a broker that passes requests on to it; None if unknown.
    pub controller_id: Option<i32>,
    /// The brokers, sorted by id.
    pub brokers: Vec<Broker>,
}

/// Log directories by the node ids of their brokers.
pub type LogDirOutcomes = Vec<(i32, Result<Vec<LogDir>, ClientError>)>;

/// A log directory of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDir {
    /// The path of the directory on the broker.
    pub path: String,
    /// The size of the volume, if the broker reports it.
    pub total_bytes: Option<i64>,
    /// The free space of the volume, if the broker reports it.
    pub usable_bytes: Option<i64>,
    /// The replicas in the directory.
    pub replicas: Vec<LogDirReplica>,
}

/// A replica in a log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDirReplica {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// Bytes of its segments.
    pub size_bytes: i64,
    /// The number of offsets by which it trails its high watermark, or `None` if the replica is unusable.
    pub offset_lag: Option<i64>,
    /// The lag of the followers, if this replica is the leader. Kafka does not report it.
    pub followers: Vec<FollowerLag>,
}

impl Admin {
    /// The cluster's id, controller and brokers.
    ///
    /// # Errors
    /// The request failed.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, ClientError> {
        // Metadata has the same information as DescribeCluster, and every broker supports it.
        let response = self.with_retries(|| async { self.cluster().describe(Some(&[])).await }).await?;
        let mut brokers = response.brokers;
        brokers.sort_by_key(|broker| broker.id);
        let cluster_id = response.cluster_id.unwrap_or_default();
        Ok(ClusterDescription { cluster_id, controller_id: response.controller, brokers })
    }

    /// Describes the log directories of all live brokers concurrently. A broker that takes longer than `wait_max` times
    /// out.
    ///
    /// # Errors
    /// The brokers could not be listed. Each broker also has its own result.
    pub async fn describe_all_log_dirs(&self, wait_max: Duration) -> Result<LogDirOutcomes, ClientError> {
        self.describe_log_dirs_of(None, wait_max).await
    }

    /// Like [`Self::describe_all_log_dirs`], with only the replicas of `topic` if there is one.
    ///
    /// # Errors
    /// The brokers could not be listed. Each broker also has its own result.
    pub async fn describe_log_dirs_of(
        &self,
        topic: Option<&TopicMetadata>,
        wait_max: Duration,
    ) -> Result<LogDirOutcomes, ClientError> {
        let brokers = self.describe_cluster().await?.brokers;
        let calls = brokers.into_iter().map(|broker| async move {
            let dirs = timeout(wait_max, self.log_dirs(broker.id, topic)).await;
            let late = |_| ClientError::Timeout {
                address: broker.address(),
                api: DescribeLogDirsRequest::NAME,
                after: wait_max,
            };
            (broker.id, dirs.map_err(late).and_then(|dirs| dirs))
        });
        Ok(join_all(calls).await)
    }

    /// The log directories of one broker with all they hold.
    ///
    /// # Errors
    /// The request failed or the broker rejected it.
    pub async fn describe_log_dirs(&self, broker: i32) -> Result<Vec<LogDir>, ClientError> {
        self.log_dirs(broker, None).await
    }

    async fn log_dirs(&self, broker: i32, topic: Option<&TopicMetadata>) -> Result<Vec<LogDir>, ClientError> {
        let only = |topic: &TopicMetadata| {
            let named = DescribableLogDirTopic::default().with_topic(TopicName(topic.name.clone().into()));
            vec![named.with_partitions(topic.partitions.iter().map(|one| one.partition).collect())]
        };
        let subject = || Subject::Named(format!("broker {broker}"));
        let build = |_| DescribeLogDirsRequest::default().with_topics(topic.map(only));
        let response = self.with_retries(|| async { self.cluster().broker(broker).await?.call(build).await }).await?;
        if let Some(error) = KafkaError::from_code(response.error_code) {
            return Err(ClientError::kafka(subject(), error));
        }
        response.results.into_iter().map(|dir| read_dir(dir, subject)).collect()
    }
}

fn read_dir(dir: DescribeLogDirsResult, subject: impl Fn() -> Subject) -> Result<LogDir, ClientError> {
    if let Some(error) = KafkaError::from_code(dir.error_code) {
        return Err(ClientError::kafka(subject(), error));
    }
    let replicas = dir.topics.into_iter().flat_map(|topic| {
        let name = topic.name.to_string();
        topic.partitions.into_iter().map(move |partition| LogDirReplica {
            topic: name.clone(),
            partition: partition.partition_index,
            size_bytes: partition.partition_size,
            offset_lag: Some(partition.offset_lag).filter(|lag| *lag >= 0),
            followers: partition.unknown_tagged_fields.get(&TAG).map(|bytes| decode(bytes)).unwrap_or_default(),
        })
    });
    Ok(LogDir {
        path: dir.log_dir.to_string(),
        total_bytes: Some(dir.total_bytes).filter(|bytes| *bytes >= 0),
        usable_bytes: Some(dir.usable_bytes).filter(|bytes| *bytes >= 0),
        replicas: replicas.collect(),
    })
}
