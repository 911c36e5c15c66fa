//! The state of a flow, in the compacted topic `mm2-positions.SOURCE.internal` of the target.
//!
//! ```text
//! key: COPY/PARTITION     value: the partition's `Position` as JSON
//! key: COPY               value: the topic's `Report` as JSON
//! key: /lease             value: none; the record shows standby processes that the flow is running
//! ```
//! MirrorMaker 2 treats the name as internal and does not copy the topic. The name is also the flow's transactional id.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidemark_client::{
    BatchProducer, Client, ClientError, Isolation, PartitionBatches, ReadError, Record, admin::TopicListing,
};
use tidemark_record::BatchBuilder;

use super::{batches::build, cursor::Cursor, position::Position};
use crate::{Report, lookup::readable_offsets, permission::is_denied, system};

const PREFIX: &str = "mm2-positions.";
const SUFFIX: &str = ".internal";
const LEASE_KEY: &str = "/lease";
const BATCH_BYTES: usize = 256 << 10;

/// The name of a copy and a partition number.
pub(crate) type PartitionKey = (String, i32);

/// The content of a state topic, or a change to it.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub positions: BTreeMap<PartitionKey, Position>,
    pub reports: BTreeMap<String, Report>,
}

pub(crate) fn topic_name(source_alias: &str) -> String {
    format!("{PREFIX}{source_alias}{SUFFIX}")
}

pub(crate) fn is_state_topic(topic: &str) -> bool {
    topic.starts_with(PREFIX) && topic.ends_with(SUFFIX)
}

impl State {
    /// Reads a state topic. With `ReadUncommitted` as `end` it waits for open transactions, as the owner of the flow
    /// must; with `ReadCommitted` it stops before them. Aborted records never count.
    pub async fn read(client: &Client, topic: &str, end: Isolation) -> Result<Self, ReadError> {
        let mut cursor = Cursor::new(client, topic, 0, readable_offsets(client, topic, 0, end).await?);
        let mut state = Self::default();
        while let Some(record) = cursor.next().await? {
            // Ignoring an unreadable position would copy records twice.
            state.apply(&record).map_err(|error| {
                ClientError::Invalid(format!(
                    "topic {topic} has an invalid position at offset {}: {error}",
                    record.offset
                ))
            })?;
        }
        Ok(state)
    }

    /// Reads the state of every flow into a cluster, by state topic. Positions of deleted copies are left out.
    pub async fn read_all(client: &Client) -> Result<Vec<(String, Self)>, ReadError> {
        let topics = client.admin().list_topics().await?;
        let mut states = Vec::new();
        for topic in &topics {
            if is_state_topic(&topic.name) {
                let mut state = match Self::read(client, &topic.name, Isolation::ReadCommitted).await {
                    // The flow belongs to another user.
                    Err(error) if error.kafka_error().is_some_and(|error| is_denied(&error)) => continue,
                    state => state?,
                };
                state.positions.retain(|(copy, _), position| exists(&topics, copy, position));
                states.push((topic.name.clone(), state));
            }
        }
        Ok(states)
    }

    /// Returns the positions of one copy by partition.
    pub fn positions_of(&self, copy: &str) -> Vec<(i32, &Position)> {
        let range = (copy.to_owned(), 0)..=(copy.to_owned(), i32::MAX);
        self.positions.range(range).map(|((_, partition), position)| (*partition, position)).collect()
    }

    fn apply(&mut self, record: &Record) -> Result<(), serde_json::Error> {
        let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
        let Some((copy, partition)) = key.split_once('/') else {
            let value = record.value.as_ref().and_then(|value| serde_json::from_slice::<Value>(value).ok());
            self.reports.extend(value.as_ref().and_then(Report::from_json).map(|report| (key.to_string(), report)));
            return Ok(());
        };
        if let Ok(partition) = partition.parse() {
            let key = (copy.to_owned(), partition);
            match &record.value {
                Some(value) => self.positions.insert(key, serde_json::from_slice(value)?),
                None => self.positions.remove(&key),
            };
        }
        Ok(())
    }

    /// Writes these entries in the producer's transaction and commits it. Without entries, it renews the lease.
    pub async fn commit(&self, producer: &mut BatchProducer, topic: &str) -> Result<(), ClientError> {
        let batches = self.encode(topic)?;
        for outcome in producer.write(vec![batches]).await? {
            outcome.rejection.map_or(Ok(()), Err)?;
        }
        producer.commit().await
    }

    fn encode(&self, topic: &str) -> Result<PartitionBatches, ClientError> {
        let positions = self.positions.iter().map(|((copy, index), at)| (format!("{copy}/{index}"), json!(at)));
        let reports = self.reports.iter().map(|(copy, report)| (copy.clone(), report.to_json()));
        let (mut full, mut builder, now_ms) = (Vec::new(), BatchBuilder::new(), system::wall_ms());
        for (key, value) in positions.chain(reports) {
            if builder.size_in_bytes() > BATCH_BYTES {
                full.push(std::mem::take(&mut builder));
            }
            builder.append_plain(now_ms, Some(key.as_bytes()), Some(value.to_string().as_bytes()));
        }
        if builder.records_count() == 0 {
            builder.append_plain(now_ms, Some(LEASE_KEY.as_bytes()), None);
        }
        let batches: Result<_, _> = full.into_iter().chain([builder]).map(build).collect();
        let batches = batches.map_err(|error| ClientError::Invalid(error.to_string()))?;
        Ok(PartitionBatches { topic: topic.to_owned(), partition: 0, batches })
    }
}

/// `topics` is sorted by name.
fn exists(topics: &[TopicListing], copy: &str, position: &Position) -> bool {
    let found = topics.binary_search_by(|topic| topic.name.as_str().cmp(copy));
    found.is_ok_and(|index| position.copy_id.is_none() || topics[index].id.map(|id| id.to_string()) == position.copy_id)
}
