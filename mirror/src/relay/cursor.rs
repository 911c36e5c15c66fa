//! Reads a range of one partition record by record.

use std::{
    collections::VecDeque,
    hash::{DefaultHasher, Hash, Hasher},
    ops::Range,
    time::Duration,
};

use tidemark_client::{Client, ClientError, FetchLimits, Isolation, ReadError, Record};
use tokio::time::Instant;

use crate::lookup::readable_offsets;

/// How long an open transaction may hide the rest of the range. It exceeds Kafka's default transaction timeout.
const STALL_MAX: Duration = Duration::from_secs(90);

/// A read position within a range of offsets.
pub(crate) struct Cursor<'a> {
    client: &'a Client,
    topic: &'a str,
    partition: i32,
    range: Range<i64>,
    limits: FetchLimits,
    records: VecDeque<Record>,
}

/// Hashes what a copy preserves of a record. A copy with `LogAppendTime` does not preserve the timestamp.
pub(crate) fn digest(record: &Record, with_timestamp: bool) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&record.key, &record.value, with_timestamp.then_some(record.timestamp_ms)).hash(&mut hasher);
    record.headers.iter().for_each(|header| (&header.name, &header.value).hash(&mut hasher));
    hasher.finish()
}

impl<'a> Cursor<'a> {
    /// Reads the committed records of a range.
    pub fn new(client: &'a Client, topic: &'a str, partition: i32, range: Range<i64>) -> Self {
        let limits = FetchLimits { isolation: Isolation::ReadCommitted, ..FetchLimits::default() };
        Self { client, topic, partition, range, limits, records: VecDeque::new() }
    }

    /// Reads the committed records of a whole partition, and waits for the transactions that are open now.
    pub async fn whole(client: &'a Client, topic: &'a str, partition: i32) -> Result<Self, ClientError> {
        let range = readable_offsets(client, topic, partition, Isolation::ReadUncommitted).await?;
        Ok(Self::new(client, topic, partition, range))
    }

    /// Also returns the records of open and aborted transactions.
    pub fn with_uncommitted(mut self) -> Self {
        self.limits.isolation = Isolation::ReadUncommitted;
        self
    }

    pub async fn next(&mut self) -> Result<Option<Record>, ReadError> {
        let mut stalled_since = None;
        while self.records.is_empty() && !self.range.is_empty() {
            let fetched = self.client.fetch_once(self.topic, self.partition, self.range.start, &self.limits).await?;
            if !fetched.is_empty() {
                stalled_since = None;
            } else if fetched.last_stable_offset >= self.range.end {
                // Compaction has removed the rest of the range.
                break;
            } else if stalled_since.get_or_insert_with(Instant::now).elapsed() > STALL_MAX {
                return Err(ClientError::Invalid(format!(
                    "partition {}-{} has no committed records from offset {} on; `tidemark txn list` shows open transactions",
                    self.topic, self.partition, self.range.start
                ))
                .into());
            }
            self.range.start = fetched.next_offset;
            self.records = fetched.into_records()?.into();
        }
        Ok(self.records.pop_front().filter(|record| record.offset < self.range.end))
    }

    pub async fn count(mut self) -> Result<u64, ReadError> {
        let mut count = 0;
        while self.next().await?.is_some() {
            count += 1;
        }
        Ok(count)
    }
}
