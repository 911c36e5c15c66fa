//! The handle that everything else starts from.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use crate::{
    admin::{Admin, ListedOffset, OffsetSpec, list_offset},
    cluster::{Cluster, Creation, TopicMetadata},
    config::ClientConfig,
    connection::Traffic,
    error::{ClientError, ReadError},
    reader::{FetchLimits, Fetched, Isolation, fetch_once, fetch_partitions},
    retry::Backoff,
    security::mismatch,
};

/// A client of one cluster: metadata cache and connections. Clones share both and are cheap.
#[derive(Debug, Clone)]
pub struct Client {
    cluster: Arc<Cluster>,
}

impl Client {
    /// Asks the bootstrap brokers for the cluster until one answers.
    ///
    /// # Errors
    /// None answered within the retry timeout; the last one's error.
    pub async fn connect(config: ClientConfig) -> Result<Self, ClientError> {
        let retry = config.retry;
        let mut backoff = Backoff::new(&retry);
        let cluster = Arc::new(Cluster::new(config));
        loop {
            match Self::over(&cluster).await {
                Err(error) if error.retryable() => backoff.pause(error).await?,
                done => return done,
            }
        }
    }

    /// Asks each of the bootstrap brokers once, for somebody who would rather know at once than wait.
    ///
    /// # Errors
    /// None answered; the error of the one that is most likely to answer later.
    pub async fn connect_once(config: ClientConfig) -> Result<Self, ClientError> {
        Self::over(&Arc::new(Cluster::new(config))).await
    }

    async fn over(cluster: &Arc<Cluster>) -> Result<Self, ClientError> {
        match cluster.describe(Some(&[])).await {
            Ok(_) => Ok(Self { cluster: Arc::clone(cluster) }),
            Err(error) => Err(mismatch::explain(error, &cluster.config).await),
        }
    }

    /// Returns how much longer a broker throttles this kind of request because the client exceeded a quota.
    ///
    /// Requests made in that time do not fail; they wait. Use this to reject work instead of queueing it.
    pub fn throttled_for(&self, traffic: Traffic) -> Option<Duration> {
        self.cluster.throttled_until(traffic).map(|until| until - Instant::now())
    }

    /// Calls that look at the cluster or change it.
    pub fn admin(&self) -> Admin {
        Admin::new(self.clone())
    }

    /// A topic's partitions and leaders, from the cache where that is young enough. Never creates the topic.
    ///
    /// # Errors
    /// A topic that is still unknown after `unknown_topic_wait`, or no broker that answers.
    pub async fn topic(&self, name: &str) -> Result<Arc<TopicMetadata>, ClientError> {
        self.cluster.topic(name, Creation::Never).await
    }

    /// One fetch of one partition from its leader, without any state in between: waits up to `limits.wait_max` for
    /// `limits.bytes_min`. Leader changes and lost connections are retried; records below `offset` are left out.
    ///
    /// # Errors
    /// Those of [`ReadError`].
    pub async fn fetch_once(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
        limits: &FetchLimits,
    ) -> Result<Fetched, ReadError> {
        fetch_once(&self.cluster, topic, partition, offset, limits).await
    }

    /// One fetch of several partitions of a topic, each named once with its offset; one outcome for each, in the same order.
    /// `limits.bytes_max` is what each broker may send, shared evenly by its partitions.
    ///
    /// Each leader waits by itself, and all are waited for: to be answered by the first record, name partitions of one leader.
    pub async fn fetch_partitions(
        &self,
        topic: &str,
        places: &[(i32, i64)],
        limits: &FetchLimits,
    ) -> Vec<Result<Fetched, ReadError>> {
        fetch_partitions(&self.cluster, topic, places, limits).await
    }

    /// The offset that a partition has for `spec`.
    ///
    /// # Errors
    /// An unknown topic or partition, or what any request may meet.
    pub async fn list_offset(
        &self,
        topic: &str,
        partition: i32,
        spec: OffsetSpec,
    ) -> Result<ListedOffset, ClientError> {
        list_offset(&self.cluster, topic, partition, spec, Isolation::ReadUncommitted).await
    }

    pub(crate) fn into_cluster(self) -> Arc<Cluster> {
        self.cluster
    }

    pub(crate) fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }
}
