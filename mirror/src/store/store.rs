//! Names the keys of the topic, and reads and writes their values.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::try_join_all;
use serde_json::Value;
use tidemark_client::{
    Client, ClientError, Compression, KafkaError, ProduceError, Producer, ProducerConfig, ProducerRecord, ReadError,
    admin::MirroredTopic, wire::own_topics::MIRROR_STATE,
};
use tokio::sync::Mutex;
use uuid::Uuid;

use super::{StateTopic, reader::StoreReader};
use crate::permission::{Side, denied, is_denied};

pub(crate) const TOPIC: &str = MIRROR_STATE.name;
/// The partition for the decisions of operators.
pub(crate) const OPERATOR_PARTITION: i32 = 0;

const LINGER: Duration = Duration::from_millis(2);
const BUFFER_BYTES: usize = 1 << 20;

/// Why the mirror's state cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// A request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Reading failed.
    #[error("{}", explain(.0, .0.kafka_error().as_ref(), "Read"))]
    Read(#[from] ReadError),
    /// Writing failed.
    #[error("{}", explain(.0, .0.kafka_error(), "Write"))]
    Write(#[from] ProduceError),
}

impl StoreError {
    /// Returns whether the message names a permission that the user lacks.
    pub fn is_denied(&self) -> bool {
        self.to_string().contains(crate::permission::DENIES)
    }

    /// Names the topic of a prefix where the message has the shared one.
    pub(super) fn naming(self, topic: &StateTopic) -> Self {
        match self {
            Self::Read(_) | Self::Write(_) if topic.prefix().is_some() => {
                ClientError::Invalid(self.to_string().replacen(TOPIC, topic.name(), 1)).into()
            }
            other => other,
        }
    }
}

fn explain(error: &dyn std::error::Error, code: Option<&KafkaError>, operation: &str) -> String {
    match code.is_some_and(is_denied) {
        true => denied(Side::Target, operation, format_args!("topic {TOPIC}")),
        false => format!("topic {TOPIC} of the target: {error}"),
    }
}

/// Builds the keys of one copy.
#[derive(Debug, Clone)]
pub(crate) struct Keys(String);

impl Keys {
    pub fn new(copy_id: Uuid, source_cluster: &str) -> Self {
        Self(format!("{copy_id}/{source_cluster}/"))
    }

    pub fn of(copy: &MirroredTopic) -> Self {
        Self::new(copy.topic_id, &copy.source.cluster_id)
    }

    pub fn report(&self) -> String {
        format!("{}report", self.0)
    }

    pub fn history(&self, partition: i32) -> String {
        format!("{}history/{partition}", self.0)
    }

    pub fn group(&self, group: &str, is_share_group: bool) -> String {
        format!("{}{}/{group}", self.0, if is_share_group { "share-group" } else { "group" })
    }

    pub fn queue(&self, group: &str) -> String {
        format!("{}queue/{group}", self.0)
    }

    pub fn work(&self, partition: i32) -> String {
        format!("{}work/{partition}", self.0)
    }

    /// Returns the keys of what the source's groups had finished at the last break.
    pub fn before_break(&self) -> Self {
        Self(format!("{}before-break/", self.0))
    }

    /// The retention that somebody has chosen for the source, which a promotion needs even if the source is lost.
    pub fn lifetime(&self) -> String {
        format!("{}lifetime", self.0)
    }

    pub fn promotion(&self) -> String {
        format!("{}promotion", self.0)
    }

    pub fn inherited(&self) -> String {
        format!("{}inherited", self.0)
    }

    pub fn starts(&self) -> String {
        format!("{}starts", self.0)
    }

    pub fn exit(&self) -> String {
        format!("{}exit", self.0)
    }

    /// Whether the mirror process with this epoch has exited.
    pub fn has_exited(&self, values: &Values, epoch: i32) -> bool {
        values.get(&self.exit()).is_some_and(|exited| *exited == epoch)
    }
}

/// The latest value of each key.
pub(crate) type Values = BTreeMap<String, Value>;

/// Returns the entries whose keys start with `prefix`, without that prefix.
pub(crate) fn with_prefix(values: &Values, prefix: String) -> impl Iterator<Item = (&str, &Value)> {
    values.range(prefix.clone()..).map_while(move |(key, value)| Some((key.strip_prefix(prefix.as_str())?, value)))
}

/// Reads and writes the values of one source cluster. Clones share the producer and what was read.
#[derive(Debug, Clone)]
pub(crate) struct Store {
    pub topic: StateTopic,
    pub(super) target: Client,
    producer: Producer,
    reader: Arc<Mutex<StoreReader>>,
    pub(super) source_cluster: String,
}

impl Store {
    /// Opens the store of a copy, or of all copies with a prefix, and creates its topic if necessary.
    pub async fn open(target: &Client, copy: &str, source_cluster: &str) -> Result<Self, StoreError> {
        let topic = StateTopic::of(target, copy).await?;
        topic.prepare(target).await?;
        Ok(Self::existing(target, topic, source_cluster))
    }

    /// Like [`Self::open`], for a caller that reads next. A topic for a prefix that has values needs no preparation.
    pub async fn open_to_read(target: &Client, topic: StateTopic, source_cluster: &str) -> Result<Self, StoreError> {
        let store = Self::existing(target, topic, source_cluster);
        if store.topic.prefix().is_none() || store.read().await?.is_empty() {
            store.topic.prepare(target).await?;
        }
        Ok(store)
    }

    /// Opens a store whose topic exists.
    pub fn existing(target: &Client, topic: StateTopic, source_cluster: &str) -> Self {
        Self::with_timeout(target, topic, source_cluster, ProducerConfig::default().delivery_timeout)
    }

    /// Like [`Self::existing`], and a write is given up after this time.
    pub fn with_timeout(target: &Client, topic: StateTopic, source_cluster: &str, delivery_timeout: Duration) -> Self {
        // The reports of several topics are much alike, and they are most of what an idle mirror sends.
        let config = ProducerConfig {
            buffer_bytes: BUFFER_BYTES,
            compression: Compression::Lz4,
            linger: LINGER,
            delivery_timeout,
            waits_while_acknowledged: true,
            ..ProducerConfig::default()
        };
        let (target, producer) = (target.clone(), Producer::new(target.clone(), config));
        Self { topic, target, producer, reader: Arc::default(), source_cluster: source_cluster.to_owned() }
    }

    pub fn keys(&self, copy_id: Uuid) -> Keys {
        Keys::new(copy_id, &self.source_cluster)
    }

    /// Writes a value and waits until it is committed. [`Value::Null`] deletes the key.
    pub async fn write(&self, key: String, value: Value) -> Result<(), StoreError> {
        self.write_to(self.topic.partition_of(&self.source_cluster), key, value).await
    }

    /// Writes several values concurrently.
    pub async fn write_all(&self, values: Values) -> Result<(), StoreError> {
        try_join_all(values.into_iter().map(|(key, value)| self.write(key, value))).await.map(drop)
    }

    pub async fn write_to(&self, partition: i32, key: String, value: Value) -> Result<(), StoreError> {
        let record = ProducerRecord::new(self.topic.name()).partition(partition).key(key);
        let sent = self.producer.send(if value.is_null() { record } else { record.value(value.to_string()) }).await;
        sent.map(drop).map_err(|error| StoreError::from(error).naming(&self.topic))
    }

    /// Deletes all values of a copy.
    pub async fn clear(&self, copy_id: Uuid) -> Result<(), StoreError> {
        let prefix = self.keys(copy_id).0;
        let keys = self.read().await?.into_keys().filter(|key| key.starts_with(&prefix));
        self.write_all(keys.map(|key| (key, Value::Null)).collect()).await
    }

    /// Returns the values that operators have set.
    pub async fn read_operator_values(&self) -> Result<Values, StoreError> {
        if self.topic.prefix().is_some() {
            self.read().await
        } else {
            self.topic.read_operator_values(&self.target).await
        }
    }

    /// Returns the values of this source cluster, and all others if the topic is not the shared one.
    pub async fn read(&self) -> Result<Values, StoreError> {
        let cluster = self.source_cluster.as_str();
        let only = self.topic.prefix().is_none().then_some(cluster);
        self.reader.lock().await.read(&self.target, &self.topic, self.topic.partition_of(cluster), only).await
    }
}
