//! The metadata cache: brokers, topics and leaders. `pool` holds the connections, and `choice` picks a broker.
//!
//! The slow paths return boxed futures. Nearly every request awaits them, and would otherwise carry the state of a
//! handshake and a login.

mod choice;
mod metadata;
mod pool;

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, OnceLock, Weak, atomic::Ordering},
    time::Duration,
};

use futures_util::future::BoxFuture;
pub use metadata::{Broker, PartitionMetadata, TopicMetadata};
use pool::Pool;
pub(crate) use pool::Purpose;
use tidemark_system::{Environment, RwLock};
use tokio::time::Instant;

use crate::{
    ClientConfig, ClientError, KafkaError,
    connection::{Connection, Traffic, direct::Direct},
    error::Subject,
    retry::{Backoff, RetryConfig, RetryObserver, after},
};

/// Whether a metadata request may create a missing topic, as those of Kafka's producers do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Creation {
    Allowed,
    Never,
}

/// The client's view of the cluster. No lock is held during a request.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) config: ClientConfig,
    pub(crate) retry_observer: OnceLock<RetryObserver>,
    pool: Pool,
    known: RwLock<MetadataCache>,
    experience: choice::Experience,
}

#[derive(Debug, Default)]
struct MetadataCache {
    brokers: BTreeMap<i32, Broker>,
    /// The addresses of the brokers that were listed earlier.
    departed: BTreeMap<i32, String>,
    controller: Option<i32>,
    topics: HashMap<String, CachedTopic>,
}

#[derive(Debug)]
struct CachedTopic {
    topic: Arc<TopicMetadata>,
    /// `None` marks the entry as stale.
    fetched: Option<Instant>,
}

impl Cluster {
    pub(crate) fn new(config: ClientConfig) -> Arc<Self> {
        Arc::new_cyclic(|cluster: &Weak<Self>| Self {
            pool: Pool::new((!config.connector.has_own_broker).then(|| cluster.clone() as _)),
            known: RwLock::default(),
            experience: choice::Experience::default(),
            retry_observer: OnceLock::new(),
            config,
        })
    }

    /// Returns a new view with the same settings. It first tries the bootstrap brokers that have responded to this one.
    pub(crate) fn without_connections(&self) -> Arc<Self> {
        Self::new(ClientConfig { bootstrap: self.bootstrap_for_sibling(), ..self.config.clone() })
    }

    /// Returns a topic from the cache if the entry is fresh.
    pub(crate) fn cached(&self, name: &str) -> Option<Arc<TopicMetadata>> {
        let known = self.known.read();
        let cached = known.topics.get(name)?;
        let fetched = cached.fetched?;
        (fetched.elapsed() < self.config.metadata_age_max).then(|| Arc::clone(&cached.topic))
    }

    /// Marks a topic's metadata as stale.
    pub(crate) fn invalidate(&self, name: &str) {
        let mut known = self.known.write();
        if let Some(cached) = known.topics.get_mut(name) {
            cached.fetched = None;
        }
    }

    /// Returns a topic from the cache or from a broker. An unknown topic is retried for `unknown_topic_wait`, because a
    /// new topic does not reach all brokers at once.
    pub(crate) async fn topic(&self, name: &str, creation: Creation) -> Result<Arc<TopicMetadata>, ClientError> {
        match self.cached(name) {
            Some(topic) => Ok(topic),
            None => self.fetch_topic_with_retries(name, creation).await,
        }
    }

    /// Like [`Self::topic`], for a caller that must notice new partitions sooner than others.
    pub(crate) async fn topic_within(&self, name: &str, age_max: Duration) -> Result<Arc<TopicMetadata>, ClientError> {
        let fetched = self.known.read().topics.get(name).and_then(|cached| cached.fetched);
        if fetched.is_some_and(|fetched| fetched.elapsed() > age_max) {
            self.invalidate(name);
        }
        self.topic(name, Creation::Never).await
    }

    fn fetch_topic_with_retries<'a>(
        &'a self,
        name: &'a str,
        creation: Creation,
    ) -> BoxFuture<'a, Result<Arc<TopicMetadata>, ClientError>> {
        Box::pin(async move {
            let mut backoff = self.backoff();
            let unknown_deadline = after(self.config.unknown_topic_wait);
            // An automatically created topic appears in the next response, so one retry is allowed after any delay.
            let mut may_be_created = creation == Creation::Allowed;
            loop {
                match self.fetch_topic(name, creation).await {
                    Err(error)
                        if is_unknown(&error)
                            && !std::mem::take(&mut may_be_created)
                            && Instant::now() >= unknown_deadline =>
                    {
                        return Err(error.into_permanent());
                    }
                    Err(error) if error.retryable() => backoff.pause(error).await?,
                    done => return done,
                }
            }
        })
    }

    /// Fetches a topic's metadata without retries.
    pub(crate) fn fetch_topic<'a>(
        &'a self,
        name: &'a str,
        creation: Creation,
    ) -> BoxFuture<'a, Result<Arc<TopicMetadata>, ClientError>> {
        Box::pin(async move {
            let response = self.metadata(Some(&[name]), creation).await?;
            let found = response.topics.into_iter().find(|(topic, _)| topic == name);
            let result = match found {
                Some((_, Ok(topic))) => Ok(Arc::new(topic)),
                Some((_, Err(error))) => Err(ClientError::kafka(Subject::Topic(name.to_owned()), error)),
                None => Err(ClientError::kafka(
                    Subject::Topic(name.to_owned()),
                    KafkaError::new(KafkaError::UNKNOWN_TOPIC_OR_PARTITION),
                )),
            };
            let mut known = self.known.write();
            match &result {
                Ok(topic) => {
                    let cached = CachedTopic { topic: Arc::clone(topic), fetched: Some(Instant::now()) };
                    known.topics.insert(name.to_owned(), cached);
                }
                Err(_) => drop(known.topics.remove(name)),
            }
            result
        })
    }

    /// Fetches metadata. It updates the cached brokers but not the cached topics.
    pub(crate) fn describe<'a>(
        &'a self,
        topics: Option<&'a [&'a str]>,
    ) -> BoxFuture<'a, Result<metadata::ClusterMetadata, ClientError>> {
        Box::pin(async move { self.metadata(topics, Creation::Never).await })
    }

    /// The leader of a partition, by node id, and its topic.
    pub(crate) async fn leader(
        &self,
        topic: &str,
        partition: i32,
        creation: Creation,
    ) -> Result<(i32, Arc<TopicMetadata>), ClientError> {
        let subject = || Subject::Partition(topic.to_owned(), partition);
        let mut metadata = self.topic(topic, creation).await?;
        if metadata.partition(partition).is_none() {
            // The partition may be newer than the cache entry.
            self.invalidate(topic);
            metadata = self.topic(topic, creation).await?;
        }
        let Some(found) = metadata.partition(partition) else {
            let error = KafkaError::new(KafkaError::UNKNOWN_TOPIC_OR_PARTITION);
            return Err(ClientError::kafka(subject(), error).into_permanent());
        };
        match found.leader {
            Some(leader) => Ok((leader, metadata)),
            None => {
                self.invalidate(topic);
                Err(ClientError::kafka(subject(), KafkaError::new(KafkaError::LEADER_NOT_AVAILABLE)))
            }
        }
    }

    /// A connection to a broker by node id.
    pub(crate) fn broker(&self, id: i32) -> BoxFuture<'_, Result<Connection, ClientError>> {
        Box::pin(async move {
            // The id may come from another response than Metadata, which this client has perhaps never asked for.
            if self.address_of(id).is_err() {
                self.describe(Some(&[])).await?;
            }
            self.pool.connection(&self.address_of(id)?, &self.config).await
        })
    }

    /// Borrows an exclusive connection for a request that the broker may delay. Return it with [`Self::give_back`].
    pub(crate) fn lend(&self, id: i32, purpose: Purpose) -> BoxFuture<'_, Result<Connection, ClientError>> {
        Box::pin(async move { self.pool.lend(&self.address_of(id)?, purpose, &self.config).await })
    }

    fn address_of(&self, id: i32) -> Result<String, ClientError> {
        let known = self.known.read();
        known.brokers.get(&id).map(Broker::address).ok_or_else(|| {
            let subject = Subject::Named(format!("broker {id}"));
            ClientError::kafka(subject, KafkaError::new(KafkaError::LEADER_NOT_AVAILABLE))
        })
    }

    /// Returns a borrowed connection to the pool. A connection that is dropped instead closes.
    pub(crate) fn give_back(&self, purpose: Purpose, connection: Connection) {
        self.pool.give_back(purpose, connection);
    }

    /// Connects to the controller, or else to any broker, which forwards the request (KIP-590).
    pub(crate) fn controller(&self) -> BoxFuture<'_, Result<Connection, ClientError>> {
        Box::pin(async move {
            let controller = self.known.read().controller;
            match controller {
                Some(id) => match self.broker(id).await {
                    Ok(connection) => Ok(connection),
                    Err(_) => self.any().await,
                },
                None => self.any().await,
            }
        })
    }

    pub(crate) fn throttled_until(&self, traffic: Traffic) -> Option<Instant> {
        let direct = (traffic == Traffic::Produce).then(|| self.pool.direct_throttle.ahead());
        self.pool.throttle(traffic).ahead().max(direct.flatten())
    }

    /// Whether a broker is in this process, and takes writes without a connection.
    pub(crate) fn is_direct(&self, broker: i32) -> bool {
        self.config.connector.direct_writes.as_ref().is_some_and(|writes| writes.broker_id() == broker)
    }

    /// Returns the way to such a broker.
    pub(crate) fn direct(&self, broker: i32) -> Option<Direct> {
        let writes = self.config.connector.direct_writes.clone().filter(|_| self.is_direct(broker))?;
        Some(Direct { writes, throttle: Arc::clone(&self.pool.direct_throttle) })
    }

    pub(crate) fn fetch_connections_lost(&self) -> u64 {
        self.pool.fetch_losses.load(Ordering::Relaxed)
    }

    pub(crate) fn other_connections_lost(&self) -> u64 {
        self.pool.other_losses.load(Ordering::Relaxed)
    }

    pub(crate) fn retry(&self) -> &RetryConfig {
        &self.config.retry
    }

    pub(crate) fn environment(&self) -> &Environment {
        self.config.environment()
    }

    /// Starts the retries of one operation.
    pub(crate) fn backoff(&self) -> Backoff<'_> {
        Backoff::new(self.retry(), self.environment().random()).observed_by(self.retry_observer.get().copied())
    }

    /// Returns the backoff after `failures` consecutive failures.
    pub(crate) fn pause(&self, failures: u32) -> Duration {
        self.retry().pause(failures, self.environment().random())
    }
}

impl MetadataCache {
    fn learn_brokers(&mut self, brokers: &[Broker], controller: Option<i32>) {
        if !brokers.is_empty() {
            self.departed.extend(self.brokers.values().map(|broker| (broker.id, broker.address())));
            self.departed.retain(|_, address| brokers.iter().all(|broker| broker.address() != *address));
            self.brokers = brokers.iter().map(|broker| (broker.id, broker.clone())).collect();
        }
        self.controller = controller;
    }
}

fn is_unknown(error: &ClientError) -> bool {
    error.kafka_error().is_some_and(|error| error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION)
}
