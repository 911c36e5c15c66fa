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
    BatchProducer, Client, ClientError, Isolation, PartitionBatches, ProducerRecord, ReadError, Record,
    admin::TopicListing, wire::own_topics::RELAY_STATE,
};
use tidemark_record::BatchBuilder;
use uuid::Uuid;

use super::{batches::build, position::Position, records::RecordRange, reports::Reports};
use crate::{
    lookup::{find_topic, readable_offsets},
    permission::is_denied,
    report::StoredReport,
};

const PREFIX: &str = RELAY_STATE.name;
const SUFFIX: &str = ".internal";
const LEASE_KEY: &str = "/lease";
const BATCH_BYTES: usize = 256 << 10;

/// The name of a copy and a partition number.
pub(crate) type PartitionKey = (String, i32);

/// The content of a state topic, or a change to it.
#[derive(Debug, Clone, Default)]
pub(crate) struct State {
    pub positions: BTreeMap<PartitionKey, Position>,
    pub reports: Reports,
    /// The id of the topic that was read, and the offset up to which it was.
    pub read_until: (Option<Uuid>, i64),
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
        let mut state = Self::default();
        state.catch_up(client, topic, end).await?;
        Ok(state)
    }

    /// Like [`Self::read`], but reads only the records that this state lacks.
    pub async fn catch_up(&mut self, client: &Client, topic: &str, end: Isolation) -> Result<(), ReadError> {
        let (log, found) = tokio::try_join!(readable_offsets(client, topic, 0, end), find_topic(client, topic))?;
        let id = found.and_then(|topic| topic.id);
        if id.is_none() || id != self.read_until.0 || !(log.start..=log.end).contains(&self.read_until.1) {
            *self = Self { read_until: (id, log.start), ..Self::default() };
        }
        let mut records = RecordRange::new(client, topic, 0, self.read_until.1..log.end);
        while let Some(record) = records.next().await? {
            // Ignoring an unreadable position would copy records twice.
            self.apply(&record).map_err(|error| {
                ClientError::Invalid(format!(
                    "topic {topic} has an invalid position at offset {}: {error}",
                    record.offset
                ))
            })?;
            self.read_until.1 = record.offset + 1;
        }
        Ok(())
    }

    /// Adds positions that the owner of the flow has committed, whose records end before `next_offset`.
    pub fn apply_own(&mut self, positions: BTreeMap<PartitionKey, Position>, next_offset: i64) {
        self.positions.extend(positions);
        self.read_until.1 = next_offset;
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
            if let Some(report) = value.as_ref().and_then(StoredReport::from_json) {
                self.reports.insert(key.to_string(), StoredReport { stored_ms: record.timestamp_ms, ..report });
            }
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

    /// Writes these entries in the producer's transaction and commits it. Without entries, it renews the lease. Returns
    /// the offset after the entries.
    pub async fn commit(&self, producer: &mut BatchProducer, topic: &str) -> Result<i64, ClientError> {
        let (batches, mut next_offset) = (self.encode(topic, producer.environment().now_ms())?, 0);
        let records = batches.batches.last().map_or(0, |batch| i64::from(batch.header.records_count));
        for outcome in producer.write(vec![batches]).await? {
            outcome.rejection.map_or(Ok(()), Err)?;
            next_offset = outcome.base_offsets.last().map_or(0, |base_offset| base_offset + records);
        }
        producer.commit().await?;
        Ok(next_offset)
    }

    /// Returns the entries as records for a producer outside the transaction.
    pub fn to_records(&self, topic: &str) -> Vec<ProducerRecord> {
        let record = |(key, value): (String, Option<String>)| {
            let record = ProducerRecord::new(topic).partition(0).key(key);
            value.into_iter().fold(record, ProducerRecord::value)
        };
        self.entries().map(record).collect()
    }

    /// Returns the keys and values, or the lease if there are none.
    fn entries(&self) -> impl Iterator<Item = (String, Option<String>)> {
        let positions = self.positions.iter().map(|((copy, index), at)| (format!("{copy}/{index}"), json!(at)));
        let reports = self.reports.iter().map(|(copy, report)| (copy.clone(), report.to_json()));
        let lease = (self.positions.is_empty() && self.reports.is_empty()).then(|| (LEASE_KEY.to_owned(), None));
        positions.chain(reports).map(|(key, value)| (key, Some(value.to_string()))).chain(lease)
    }

    fn encode(&self, topic: &str, now_ms: i64) -> Result<PartitionBatches, ClientError> {
        let (mut full, mut builder) = (Vec::new(), BatchBuilder::new());
        for (key, value) in self.entries() {
            if builder.size_in_bytes() > BATCH_BYTES {
                full.push(std::mem::take(&mut builder));
            }
            builder.append_plain(now_ms, Some(key.as_bytes()), value.as_ref().map(String::as_bytes));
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
