//! The one client that all callers share, and the creation of topics at their first use.

use std::{
    collections::BTreeMap,
    ops::Range,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::{
    Client, ClientConfig, ClientError, Damage, Delivery, Fetched, IdempotentWriter, KafkaError, ProduceError, Producer,
    ProducerConfig, ProducerRecord, RecordPosition, StampedRecord,
    admin::NewTopic,
    error::Subject,
    wire::{
        edge::{AlterNamespaceRequest, PREPARE},
        health::Loss,
        own_topics::{CLAIMS, OwnTopic, REPLICAS},
    },
};
use tidemark_jobs::{Job, Runner};
use tidemark_record::dedup::{Gaps, Verdict};
use tidemark_system::Mutex;
use tidemark_system::memory::{self, Pool};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    task::JoinHandle,
    time::timeout,
};

use super::{Actor, AutoCreation, LocalBroker, TopicView};

/// An operation fails after this time, which is enough for an election.
const PATIENCE: Duration = Duration::from_secs(15);
/// The share of the producer's buffer that one topic may hold, so that a topic without a leader stops no other.
const TOPIC_BYTES_MAX: usize = 4 << 20;
/// Above this number, the shares of idle topics are forgotten.
const SHARES_MAX: usize = 4096;
/// The size limit of a record in a topic that holds state.
const RECORD_BYTES_MAX: usize = 17 << 20;

/// The cluster as a gateway inside one of its brokers uses it.
pub struct LocalCluster {
    /// The broker.
    pub broker: Arc<dyn LocalBroker>,
    /// A client for the protocol's own state. Neither ACLs nor quotas apply to it.
    pub client: Client,
    /// The broker's runner of jobs.
    #[doc(hidden)]
    pub jobs: Runner,
    idempotent: IdempotentWriter,
    pub(crate) fencing: IdempotentWriter,
    patience: Duration,
    stopped: watch::Receiver<bool>,
    producer: Producer,
    shares: Mutex<BTreeMap<String, Arc<Semaphore>>>,
    /// Many callers usually miss the same topic at once.
    creating: crate::pending::Pending<Result<(), ClientError>>,
}

/// A queued record. It resolves with the commit, and holds a part of its topic's share until it is dropped.
pub struct PendingWrite {
    delivery: Delivery,
    _share: Option<OwnedSemaphorePermit>,
}

impl Future for PendingWrite {
    type Output = Result<RecordPosition, ProduceError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.delivery.poll_unpin(context)
    }
}

impl LocalCluster {
    /// Connects to the broker. The tasks of [`Self::spawn`] end when `stopped` turns true or loses its sender.
    ///
    /// # Errors
    /// The broker is stopping.
    pub fn connect(
        broker: Arc<dyn LocalBroker>,
        stopped: watch::Receiver<bool>,
    ) -> BoxFuture<'static, Result<Arc<Self>, ClientError>> {
        Self::connect_within(broker, stopped, PATIENCE).boxed()
    }

    /// Like [`Self::connect`], for a protocol whose writes fail after `patience`.
    ///
    /// # Errors
    /// The broker is stopping.
    pub async fn connect_within(
        broker: Arc<dyn LocalBroker>,
        stopped: watch::Receiver<bool>,
        patience: Duration,
    ) -> Result<Arc<Self>, ClientError> {
        let mut config = broker.client_config(None);
        config.retry.timeout = patience;
        let client = Client::connect_once(config).await?;
        Ok(Arc::new(Self {
            idempotent: IdempotentWriter::new(client.clone(), patience),
            fencing: IdempotentWriter::new(client.clone(), patience).only_fencing(),
            producer: Producer::new(client.clone(), producing(patience)).isolate_invalid_records(),
            shares: Mutex::default(),
            creating: Default::default(),
            patience,
            jobs: broker.jobs(),
            broker,
            client,
            stopped,
        }))
    }

    /// Returns the settings of the shared producer, for one that runs transactions.
    pub fn producer_config(&self) -> ProducerConfig {
        producing(self.patience)
    }

    /// Returns the milliseconds since 1970.
    pub fn now_ms(&self) -> i64 {
        self.client.environment().now_ms()
    }

    /// Runs a task until the broker stops.
    pub fn spawn(&self, task: BoxFuture<'static, ()>) -> JoinHandle<()> {
        let mut stopped = self.stopped.clone();
        let stopped = async move { drop(stopped.wait_for(|stopped| *stopped).await) };
        self.broker.spawn(true, futures_util::future::select(stopped.boxed(), task).map(drop).boxed())
    }

    /// Declares a job of this broker.
    #[doc(hidden)]
    pub fn job<'a>(&self, name: &'static str, consequence: impl Into<String>) -> Job<'a> {
        self.jobs.job(name, consequence)
    }

    /// Reports a batch that a reader has skipped, and returns the message. `noun` says what the records are. Each batch is one
    /// loss, however many readers meet it.
    #[doc(hidden)]
    pub fn report_damage(&self, noun: &str, Fetched { topic, partition, .. }: &Fetched, damage: &Damage) -> String {
        let Range { start, end } = damage.offsets;
        let message = format!("up to {} {noun} were skipped: {}", end - start, damage.error);
        let topic_id = self.broker.topic(topic).map(|view| view.id).unwrap_or_default();
        let id = format!("{noun}/{}/{partition}@{start}", topic_id.simple());
        self.broker.report_loss(Loss { version: end, ..Loss::counted(id, end - start, message.clone()) });
        message
    }

    /// Like [`Self::append`], for a record that the broker writes in its own name.
    ///
    /// # Errors
    /// Nothing was queued.
    pub fn queue(&self, record: ProducerRecord) -> BoxFuture<'_, Result<PendingWrite, ProduceError>> {
        Box::pin(self.enqueue(record))
    }

    pub(crate) async fn enqueue(&self, record: ProducerRecord) -> Result<PendingWrite, ProduceError> {
        let parts = record.headers.iter().map(|header| &header.value).chain([&record.key, &record.value]);
        let bytes: usize = parts.map(|part| 16 + part.as_ref().map_or(0, |part| part.len())).sum();
        let bytes = memory::cost(bytes).min(TOPIC_BYTES_MAX) as u32;
        let mut share = self.share_of(&record.topic).try_acquire_many_owned(bytes).ok();
        if share.is_none() {
            let waited = timeout(self.patience, self.share_of(&record.topic).acquire_many_owned(bytes)).await;
            share = waited.map_err(|_| timed_out(&record.topic))?.ok();
        }
        let topic = record.partition.is_none().then(|| self.broker.topic(&record.topic)).flatten();
        let delivery = self.producer.queue_among(record, topic.map(|topic| topic.partitions)).await?;
        Ok(PendingWrite { _share: share, delivery })
    }

    /// Commits those of the broker's own records that the partition does not have, as one batch.
    ///
    /// # Errors
    /// The result is unknown, and the call can be repeated.
    pub fn append_stamped<'a>(
        &'a self,
        topic: &'a str,
        partition: i32,
        records: &'a [StampedRecord],
    ) -> BoxFuture<'a, Result<Vec<Verdict>, ClientError>> {
        self.idempotent.append(topic, partition, records, Gaps::Allow).boxed()
    }

    fn share_of(&self, topic: &str) -> Arc<Semaphore> {
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(topic) {
            return share.clone();
        } else if shares.len() >= SHARES_MAX {
            shares.retain(|_, share| Arc::strong_count(share) > 1);
        }
        shares.entry(topic.to_owned()).or_insert(Arc::new(Semaphore::new(TOPIC_BYTES_MAX))).clone()
    }

    /// Waits for the records that are queued now, but not longer than `wait_max`.
    pub fn flush(&self, wait_max: Duration) -> BoxFuture<'_, ()> {
        timeout(wait_max, self.producer.flush()).map(drop).boxed()
    }

    /// Creates a topic if a producer of this caller could.
    ///
    /// # Errors
    /// The caller may not create it, or `auto.create.topics.enable` is off.
    pub fn create_for<'a>(&'a self, actor: &'a Actor, topic: &'a str) -> BoxFuture<'a, Result<TopicView, ClientError>> {
        self.create_by(Some(actor), NewTopic::new(topic))
    }

    /// Without a caller, only the settings decide.
    pub(crate) fn create_by<'a>(
        &'a self,
        actor: Option<&'a Actor>,
        topic: NewTopic,
    ) -> BoxFuture<'a, Result<TopicView, ClientError>> {
        Box::pin(async move {
            let name = topic.name.clone();
            let create = async {
                let replication_factor = match self.broker.auto_creation() {
                    AutoCreation::Off => return Err(failure(&name, KafkaError::UNKNOWN_TOPIC_OR_PARTITION)),
                    AutoCreation::WithDefaultReplicas => None,
                    AutoCreation::On => Some(self.replicas()),
                };
                create(self.broker.client_config(actor), NewTopic { replication_factor, ..topic }).await
            };
            self.create_with(&name, actor.map_or("", |actor| &actor.principal), create).await
        })
    }

    /// Creates a compacted topic for the gateway's own state unless it exists.
    ///
    /// # Errors
    /// As [`Self::create`].
    pub fn create_table<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<TopicView, ClientError>> {
        // The table of another program gets the settings of Tidemark's.
        let own = OwnTopic::of(name).unwrap_or(&CLAIMS);
        Box::pin(async move { self.create(name, Some(own.partitions), &Vec::from_iter(own.settings())).await })
    }

    /// Creates a topic with up to three replicas unless it exists.
    ///
    /// # Errors
    /// The controller has refused or cannot be reached.
    pub fn create<'a>(
        &'a self,
        name: &'a str,
        partitions: Option<i32>,
        settings: &'a [(&str, &str)],
    ) -> BoxFuture<'a, Result<TopicView, ClientError>> {
        if let Some(topic) = self.broker.topic(name) {
            return std::future::ready(Ok(topic)).boxed();
        }
        let topic = NewTopic { partitions, ..NewTopic::new(name).replication_factor(self.replicas()) };
        let topic = settings.iter().fold(topic, |topic, (key, value)| topic.config(*key, *value));
        let mut config = self.broker.client_config(None);
        config.retry.timeout = self.patience;
        self.create_with(name, "", create(config, topic)).boxed()
    }

    /// Encrypts under the cluster's secret, which the first use creates.
    ///
    /// # Errors
    /// The controller cannot be reached, or the secret has not arrived here yet.
    pub async fn seal(&self, plain: &[u8]) -> Result<String, ClientError> {
        if self.broker.secret().is_none() {
            self.client
                .admin()
                .alter_namespace(&AlterNamespaceRequest { action: PREPARE, ..Default::default() })
                .await?;
        }
        self.broker.secret().and_then(|secret| secret.seal(plain)).ok_or_else(|| ClientError::Kafka {
            subject: Subject::Named("the cluster's secret".to_owned()),
            error: KafkaError::new(KafkaError::REQUEST_TIMED_OUT),
        })
    }

    fn replicas(&self) -> i16 {
        self.broker.cluster_size().clamp(1, REPLICAS) as i16
    }

    async fn create_with(
        &self,
        topic: &str,
        creator: &str,
        create: impl Future<Output = Result<(), ClientError>>,
    ) -> Result<TopicView, ClientError> {
        if self.broker.topic(topic).is_none() {
            // Whoever reads the topic would wait for a partition that cannot be created.
            if self.broker.is_alone() && self.broker.has_no_space() {
                return Err(failure(topic, KafkaError::KAFKA_STORAGE_ERROR));
            }
            self.creating.join(format!("{topic} {creator}").as_bytes(), create).await?;
            let _ = timeout(PATIENCE, self.until_exists(topic)).await;
        }
        self.broker.topic(topic).ok_or_else(|| timed_out(topic))
    }

    /// Resolves when the broker knows a topic.
    pub async fn until_exists(&self, topic: &str) {
        let mut changes = self.broker.changes();
        while self.broker.topic(topic).is_none() && changes.changed().await.is_ok() {}
    }
}

fn producing(patience: Duration) -> ProducerConfig {
    ProducerConfig {
        delivery_timeout: patience,
        request_bytes_max: RECORD_BYTES_MAX,
        buffer_bytes: memory::share(Pool::Writes),
        ..Default::default()
    }
}

/// Connects anew, because a slow controller would hold up all later requests on the shared connection.
async fn create(config: ClientConfig, topic: NewTopic) -> Result<(), ClientError> {
    match Client::connect_once(config).await?.admin().create_topics(&[topic], false).await?.pop() {
        Some((_, Err(error)))
            if error.kafka_error().is_none_or(|error| error.code != KafkaError::TOPIC_ALREADY_EXISTS) =>
        {
            Err(error)
        }
        _ => Ok(()),
    }
}

fn failure(topic: &str, code: i16) -> ClientError {
    ClientError::Kafka { subject: Subject::Topic(topic.to_owned()), error: KafkaError::new(code) }
}

fn timed_out(topic: &str) -> ClientError {
    failure(topic, KafkaError::REQUEST_TIMED_OUT)
}

/// Returns 128 bits of SHA-256, as the id of a stamp has them.
pub fn digest(parts: &[&[u8]]) -> u128 {
    let mut digest = ring::digest::Context::new(&ring::digest::SHA256);
    parts.iter().for_each(|part| digest.update(part));
    digest.finish().as_ref().first_chunk().map_or(0, |first| u128::from_be_bytes(*first))
}
