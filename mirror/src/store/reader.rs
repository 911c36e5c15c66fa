//! Reads one partition of the mirror's state topic. A second read transfers only what was written since the first.

use std::time::Duration;

use serde_json::Value;
use tidemark_client::{Client, Isolation, Reader, ReaderConfig, Start};
use tokio::time::Instant;
use uuid::Uuid;

use super::{StateTopic, StoreError, Values};
use crate::{
    lookup::{describe_topic, readable_offsets},
    report::STORED_MS,
};

/// Older values are read again in full, because compaction may have removed the tombstones that they lack.
const AGE_MAX: Duration = Duration::from_secs(3600);

/// The values of a partition up to an offset.
#[derive(Debug, Default)]
pub(crate) struct StoreReader {
    values: Values,
    next_offset: i64,
    topic_id: Option<Uuid>,
    read_at: Option<Instant>,
    /// The connections that were lost before the last read. A cluster that was restored has used its offsets again.
    connections_lost: u64,
}

impl StoreReader {
    /// Reads up to the end of the partition. With `source_cluster`, the keys of other clusters are left out.
    pub async fn read(
        &mut self,
        target: &Client,
        topic: &StateTopic,
        partition: i32,
        source_cluster: Option<&str>,
    ) -> Result<Values, StoreError> {
        let offsets = readable_offsets(target, topic.name(), partition, Isolation::ReadUncommitted);
        let (described, log) = tokio::try_join!(biased; describe_topic(target, topic.name()), offsets)?;
        let topic_id = described.id;
        let connections_lost = target.other_connections_lost();
        let is_recent =
            self.read_at.is_some_and(|at| at.elapsed() < AGE_MAX) && connections_lost == self.connections_lost;
        if !is_recent || topic_id != self.topic_id || !(log.start..=log.end).contains(&self.next_offset) {
            *self = Self {
                values: Values::new(),
                next_offset: log.start,
                topic_id,
                read_at: Some(Instant::now()),
                connections_lost,
            };
        }
        if self.next_offset < log.end {
            self.read_until(target, topic, partition, log.end, source_cluster)
                .await
                .map_err(|error| error.naming(topic))?;
        }
        self.read_at = Some(Instant::now());
        Ok(self.values.clone())
    }

    async fn read_until(
        &mut self,
        target: &Client,
        topic: &StateTopic,
        partition: i32,
        end: i64,
        source_cluster: Option<&str>,
    ) -> Result<(), StoreError> {
        let start = Start::Offset(self.next_offset);
        let mut reader = Reader::open(target.clone(), topic.name(), partition, start, ReaderConfig::default()).await?;
        while self.next_offset < end {
            let fetched = reader.fetch(Duration::from_secs(1)).await?;
            if fetched.is_empty() {
                // Compaction has removed all remaining records.
                break;
            }
            for record in fetched.records() {
                let record = record?;
                let Some(key) = record.key.and_then(|key| String::from_utf8(key.to_vec()).ok()) else { continue };
                if source_cluster.is_some() && key.split('/').nth(1) != source_cluster {
                    continue;
                }
                match record.value.and_then(|value| serde_json::from_slice(&value).ok()) {
                    Some(Value::Object(mut report)) if key.ends_with("/report") => {
                        report.insert(STORED_MS.to_owned(), record.timestamp_ms.into());
                        self.values.insert(key, report.into())
                    }
                    Some(value) => self.values.insert(key, value),
                    None => self.values.remove(&key),
                };
            }
            self.next_offset = reader.position();
        }
        Ok(())
    }
}
