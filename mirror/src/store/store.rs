//! Names the keys of the topic, and reads and writes their values.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::try_join_all;
use serde_json::Value;
use tidemark_client::{
    Client, ClientError, KafkaError, ProduceError, Producer, ProducerConfig, ProducerRecord, ReadError,
    admin::{MirroredTopic, NewTopic},
    wire::copy_history::state_partition,
};
use tokio::sync::Mutex;
use uuid::Uuid;

use super::reader::StoreReader;
use crate::{
    lookup::{find_topic, has_code},
    permission::{PermissionContext, Side, denied, is_denied},
};

pub(crate) const TOPIC: &str = "__mirror_state";
/// The partition for the decisions of operators.
pub(crate) const OPERATOR_PARTITION: i32 = 0;
/// Fixed, so that adding partitions to the topic does not move any key.
const PARTITIONS: i32 = 8;
/// The settings of the topics in which both modes keep their state. A mirror reads its state at every start, so short
/// segments let compaction remove old values early. The target's clock dates the reports, because a site's may be wrong.
pub(crate) const STATE_SETTINGS: [(&str, &str); 2] =
    [("segment.ms", "600000"), ("message.timestamp.type", "LogAppendTime")];
const SEGMENT_BYTES: &str = "1048576";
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

    pub fn group(&self, group: &str) -> String {
        format!("{}group/{group}", self.0)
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
    target: Client,
    producer: Producer,
    reader: Arc<Mutex<StoreReader>>,
    source_cluster: String,
}

impl Store {
    /// Opens the store, and creates its topic if necessary.
    pub async fn open(target: &Client, source_cluster: &str) -> Result<Self, StoreError> {
        if find_topic(target, TOPIC).await.requires(Side::Target, "Create, Read and Write", TOPIC)?.is_none() {
            let topic = NewTopic::new(TOPIC)
                .partitions(PARTITIONS)
                .config("cleanup.policy", "compact")
                .config("segment.bytes", SEGMENT_BYTES);
            let topic = STATE_SETTINGS.iter().fold(topic, |topic, (name, value)| topic.config(*name, *value));
            for (_, created) in target.admin().create_topics(&[topic], false).await? {
                if !created.as_ref().is_err_and(|error| has_code(error, KafkaError::TOPIC_ALREADY_EXISTS)) {
                    created.requires(Side::Target, "Create", TOPIC)?;
                }
            }
        }
        Ok(Self::existing(target, source_cluster))
    }

    /// Opens a store whose topic exists.
    pub fn existing(target: &Client, source_cluster: &str) -> Self {
        let config =
            ProducerConfig { buffer_bytes: BUFFER_BYTES, waits_while_acknowledged: true, ..ProducerConfig::default() };
        let (target, producer) = (target.clone(), Producer::new(target.clone(), config));
        Self { target, producer, reader: Arc::default(), source_cluster: source_cluster.to_owned() }
    }

    pub fn keys(&self, copy_id: Uuid) -> Keys {
        Keys::new(copy_id, &self.source_cluster)
    }

    /// Writes a value and waits until it is committed. [`Value::Null`] deletes the key.
    pub async fn write(&self, key: String, value: Value) -> Result<(), StoreError> {
        self.write_to(state_partition(&self.source_cluster), key, value).await
    }

    /// Writes several values concurrently.
    pub async fn write_all(&self, values: Values) -> Result<(), StoreError> {
        try_join_all(values.into_iter().map(|(key, value)| self.write(key, value))).await.map(drop)
    }

    pub async fn write_to(&self, partition: i32, key: String, value: Value) -> Result<(), StoreError> {
        let record = ProducerRecord::new(TOPIC).partition(partition).key(key);
        self.producer.send(if value.is_null() { record } else { record.value(value.to_string()) }).await?;
        Ok(())
    }

    /// Deletes all values of a copy.
    pub async fn clear(&self, copy_id: Uuid) -> Result<(), StoreError> {
        let prefix = self.keys(copy_id).0;
        let keys = self.read().await?.into_keys().filter(|key| key.starts_with(&prefix));
        self.write_all(keys.map(|key| (key, Value::Null)).collect()).await
    }

    /// Returns the values of this source cluster.
    pub async fn read(&self) -> Result<Values, StoreError> {
        let cluster = self.source_cluster.as_str();
        self.reader.lock().await.read(&self.target, state_partition(cluster), Some(cluster)).await
    }
}

/// Returns the values of all source clusters.
pub(crate) async fn read_all(target: &Client) -> Result<Values, StoreError> {
    read_if_present(target, OPERATOR_PARTITION + 1..PARTITIONS).await
}

/// Returns the values that operators have set.
pub(crate) async fn read_operator_values(target: &Client) -> Result<Values, StoreError> {
    read_if_present(target, OPERATOR_PARTITION..OPERATOR_PARTITION + 1).await
}

async fn read_if_present(target: &Client, partitions: std::ops::Range<i32>) -> Result<Values, StoreError> {
    let mut values = Values::new();
    if find_topic(target, TOPIC).await.requires(Side::Target, "Read", TOPIC)?.is_some() {
        for partition in partitions {
            values.append(&mut StoreReader::default().read(target, partition, None).await?);
        }
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_partitions_are_stable() {
        let keys = Keys::new(Uuid::from_u128(7), "a");
        assert_eq!(keys.history(3), "00000000-0000-0000-0000-000000000007/a/history/3");
        assert_eq!(state_partition("a"), 1 + (0xe40c_292c_u32 % 7) as i32);
        let values: Values = [keys.report(), keys.group("x/y"), keys.history(0)].map(|key| (key, 1.into())).into();
        assert_eq!(with_prefix(&values, keys.group("")).map(|(group, _)| group).collect::<Vec<_>>(), ["x/y"]);
    }
}
