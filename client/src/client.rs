//! The client handle, from which producers, readers, consumers and the admin handle are created.

use std::{fmt::Display, sync::Arc, time::Duration};

use tidemark_system::{Environment, States};
use tokio::time::Instant;

use crate::{
    cluster::{Cluster, Creation, TopicMetadata},
    config::ClientConfig,
    connection::{Traffic, mismatch},
    error::ClientError,
};

/// A client of one cluster: metadata cache and connections. Clones share both and are cheap.
#[derive(Debug, Clone)]
pub struct Client {
    cluster: Arc<Cluster>,
    states: Arc<States>,
}

impl Client {
    /// Connects to a bootstrap broker, with retries.
    ///
    /// # Errors
    /// Returns the last error if no broker responded within the retry timeout.
    pub async fn connect(config: ClientConfig) -> Result<Self, ClientError> {
        let cluster = Cluster::new(config);
        let mut backoff = cluster.backoff();
        loop {
            match Self::over(&cluster).await {
                Err(error) if error.retryable() => backoff.pause(error).await?,
                done => return done,
            }
        }
    }

    /// Tries each bootstrap broker once, for callers that want to fail fast.
    ///
    /// # Errors
    /// No broker responded. The error is that of the broker which is most likely to respond later.
    pub async fn connect_once(config: ClientConfig) -> Result<Self, ClientError> {
        Self::over(&Cluster::new(config)).await
    }

    async fn over(cluster: &Arc<Cluster>) -> Result<Self, ClientError> {
        match cluster.describe(Some(&[])).await {
            Ok(_) => Ok(Self { cluster: Arc::clone(cluster), states: Arc::default() }),
            Err(error) => Err(mismatch::explain(error, &cluster.config).await),
        }
    }

    /// Returns a client with the same settings that shares no connection with this one. It connects when it is first used.
    #[must_use]
    pub fn with_own_connections(&self) -> Self {
        Self { cluster: self.cluster.without_connections(), states: Arc::default() }
    }

    /// Like [`Self::with_own_connections`], for a client that reads no large response while the process lacks memory.
    #[doc(hidden)]
    #[must_use]
    pub fn waiting_for_memory(&self) -> Self {
        let mut config = self.cluster.config.clone();
        config.connector.pace = crate::turns::Pace::WithMemory;
        Self { cluster: Cluster::new(config), states: Arc::default() }
    }

    /// Calls a function before this client or a clone retries a read or an administrative request, so that a program
    /// can tell its user why it waits. The function gets the error and the time since the first attempt. A client
    /// keeps its first observer.
    pub fn observe_retries(&self, observer: fn(&dyn Display, Duration)) {
        self.cluster.retry_observer.get_or_init(|| observer);
    }

    /// Returns the clock and the source of random numbers that the client was given.
    pub fn environment(&self) -> &Environment {
        self.cluster.environment()
    }

    /// Returns how much longer a broker throttles this kind of request because the client exceeded a quota.
    ///
    /// Requests made in that time do not fail; they wait. Use this to reject work instead of queueing it.
    pub fn throttled_for(&self, traffic: Traffic) -> Option<Duration> {
        self.cluster.throttled_until(traffic).map(|until| until - Instant::now())
    }

    /// Returns how many connections for fetches have failed or were closed by a broker. If the number has changed, a
    /// later fetch may have reached a broker that was restarted, or restored from a backup.
    pub fn fetch_connections_lost(&self) -> u64 {
        self.cluster.fetch_connections_lost()
    }

    /// Like [`Self::fetch_connections_lost`], for the connections that carry writes and administrative requests.
    pub fn other_connections_lost(&self) -> u64 {
        self.cluster.other_connections_lost()
    }

    /// Returns a topic's partitions and leaders, from the cache if it is fresh. It never creates the topic.
    ///
    /// # Errors
    /// The topic is still unknown after `unknown_topic_wait`, or no broker responds.
    pub async fn topic(&self, name: &str) -> Result<Arc<TopicMetadata>, ClientError> {
        self.cluster.topic(name, Creation::Never).await
    }

    pub(crate) fn into_cluster(self) -> Arc<Cluster> {
        self.cluster
    }

    pub(crate) fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// Returns what the clones of this client share for one purpose.
    pub(crate) fn shared<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.states.get()
    }
}
