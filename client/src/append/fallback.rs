//! Recognises repeated records in the client, for brokers without IdempotentAppend.
//!
//! Before each decision the table of a partition catches up with the log. It therefore knows every finished write, but
//! not one that another writer is sending at the same moment. Reads and writes run in tasks of their own, so that a
//! caller's timeout does not release the table while a write is in flight.

use std::{collections::HashMap, ops::Range, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use tidemark_record::{
    BatchHeader,
    dedup::{Gaps, Position, RECORDS_MAX, STAMP_HEADER, Search, Sequence, Table, Verdict, WINDOW_MS},
};
use tidemark_system::Mutex;
use tokio::{sync::OwnedMutexGuard, time::Instant};
use uuid::Uuid;

use super::idempotent::{StampedRecord, timed_out};
use crate::{
    Client, ClientError, FetchLimits, ProduceError, Producer, ProducerConfig, ProducerRecord, ReadError,
    admin::OffsetSpec, cluster::Creation, error::Subject, tasks,
};

/// The number of partitions whose tables are kept. The least recently used one is dropped and read again if needed.
const PARTITIONS_MAX: usize = 256;
/// Large enough for the records of one call to form one batch.
const BATCH_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The topic id is part of the key, because a topic can be deleted and created again.
type PartitionKey = (String, Option<Uuid>, i32);

#[derive(Debug)]
pub(super) struct Fallback {
    client: Client,
    partitions: Mutex<HashMap<PartitionKey, (Arc<PartitionState>, Instant)>>,
}

#[derive(Debug)]
struct PartitionState {
    /// The lock is held during a write.
    table: Arc<tokio::sync::Mutex<LogTable>>,
    /// The id of the first record of the running write.
    writing: Mutex<Option<u128>>,
    producer: Producer,
}

#[derive(Debug, Default)]
struct LogTable {
    table: Table,
    /// The offset up to which the log has been read.
    next_offset: Option<i64>,
}

impl Fallback {
    pub(super) fn new(client: Client) -> Self {
        Self { client, partitions: Mutex::default() }
    }

    pub(super) fn append<'a>(
        &'a self,
        topic: &'a str,
        partition: i32,
        records: &'a [StampedRecord],
        gaps: Gaps,
    ) -> BoxFuture<'a, Result<Vec<Verdict>, ClientError>> {
        Box::pin(async move {
            let state = self.state(topic, partition).await?;
            let first_id = records.first().map(|first| first.stamp.id);
            if records.len() == 1 && *state.writing.lock() == first_id {
                return Ok(vec![Verdict::InProgress]);
            }
            let mut guard = self.lock_table(&state, topic, partition).await?;
            let search = self.search(&guard.table, topic, partition, records).await?;
            let (name, records) = (topic.to_owned(), records.to_vec());
            let task = tasks::spawn(async move {
                *state.writing.lock() = first_id;
                let verdicts =
                    write(&state.producer, (&mut guard.table, &search), (&name, partition), records, gaps).await;
                *state.writing.lock() = None;
                verdicts
            });
            task.await.map_err(|_| timed_out(topic))?.map_err(|error| match error {
                ProduceError::Client(error) => error,
                ProduceError::Refused { topic, error, .. } => {
                    ClientError::kafka(Subject::Partition(topic, partition), error)
                }
                _ => timed_out(topic),
            })
        })
    }

    pub(super) async fn last_sequence(
        &self,
        topic: &str,
        partition: i32,
        id: u128,
    ) -> Result<Option<Sequence>, ClientError> {
        let state = self.state(topic, partition).await?;
        let guard = self.lock_table(&state, topic, partition).await?;
        Ok(guard.table.last_sequence(id, self.client.environment().now_ms()))
    }

    pub(super) async fn compare(
        &self,
        topic: &str,
        partition: i32,
        records: &[StampedRecord],
    ) -> Result<Vec<Option<Verdict>>, ClientError> {
        let state = self.state(topic, partition).await?;
        let table = &self.lock_table(&state, topic, partition).await?.table;
        let (search, now_ms) =
            (self.search(table, topic, partition, records).await?, self.client.environment().now_ms());
        Ok(records.iter().map(|stamped| table.compare(&search, &stamped.stamp, now_ms)).collect())
    }

    pub(super) async fn skip(
        &self,
        topic: &str,
        partition: i32,
        id: u128,
        epoch: i64,
        next: i64,
    ) -> Result<(), ClientError> {
        let state = self.state(topic, partition).await?;
        self.lock_table(&state, topic, partition).await?.table.skip(id, epoch, next);
        Ok(())
    }

    /// Reads the records from the log that the table has evicted.
    async fn search(
        &self,
        table: &Table,
        topic: &str,
        partition: i32,
        records: &[StampedRecord],
    ) -> Result<Search, ClientError> {
        let stamps: Vec<_> = records.iter().map(|stamped| stamped.stamp).collect();
        let mut search = table.search(&stamps, self.client.environment().now_ms());
        while let Some(offset) = search.next_offset() {
            let read = read_batches(&self.client, (topic, partition), offset..offset + 1, |header, batch| {
                search.read(header, batch)
            });
            let next_offset = read.await?;
            search.skip_to(next_offset.unwrap_or(i64::MAX));
        }
        Ok(search)
    }

    async fn state(&self, topic: &str, partition: i32) -> Result<Arc<PartitionState>, ClientError> {
        let metadata = self.client.cluster().fetch_topic(topic, Creation::Never).await?;
        let mut partitions = self.partitions.lock();
        let (state, used) = partitions.entry((topic.to_owned(), metadata.id, partition)).or_insert_with(|| {
            let config = ProducerConfig {
                batch_bytes: BATCH_BYTES_MAX,
                request_bytes_max: BATCH_BYTES_MAX,
                buffer_bytes: BATCH_BYTES_MAX,
                linger: Duration::from_secs(10),
                in_flight_max: 1,
                ..ProducerConfig::default()
            };
            let producer = Producer::new(self.client.clone(), config);
            (Arc::new(PartitionState { table: Arc::default(), writing: Mutex::default(), producer }), Instant::now())
        });
        *used = Instant::now();
        let state = Arc::clone(state);
        if partitions.len() > PARTITIONS_MAX {
            let idle = partitions.iter().filter(|(_, (state, _))| Arc::strong_count(state) == 1);
            if let Some(oldest) = idle.min_by_key(|(_, (_, used))| *used).map(|(key, _)| key.clone()) {
                partitions.remove(&oldest);
            }
        }
        Ok(state)
    }

    /// Locks the table, and brings it up to date.
    async fn lock_table(
        &self,
        state: &PartitionState,
        topic: &str,
        partition: i32,
    ) -> Result<OwnedMutexGuard<LogTable>, ClientError> {
        let mut guard = Arc::clone(&state.table).lock_owned().await;
        let (client, name) = (self.client.clone(), topic.to_owned());
        let task = tasks::spawn(async move {
            catch_up(&mut guard, &client, &name, partition).await?;
            Ok(guard)
        });
        task.await.map_err(|_| timed_out(topic))?
    }
}

async fn write(
    producer: &Producer,
    (table, search): (&mut Table, &Search),
    (topic, partition): (&str, i32),
    records: Vec<StampedRecord>,
    gaps: Gaps,
) -> Result<Vec<Verdict>, ProduceError> {
    let stamps: Vec<_> = records.iter().map(|stamped| stamped.stamp).collect();
    let mut verdicts = table.begin_after(search, &stamps, gaps, producer.now_ms());
    // The table's lock already excludes other requests.
    stamps.iter().for_each(|stamp| table.finish(stamp));
    let (mut deliveries, mut failure) = (Vec::new(), None);
    for (StampedRecord { record, stamp }, verdict) in records.into_iter().zip(&mut verdicts) {
        if verdict.is_none() && failure.is_none() {
            let mut encoded = Vec::new();
            stamp.encode(&mut encoded);
            let record = ProducerRecord { topic: topic.to_owned(), ..record }.partition(partition);
            match producer.queue(record.header(STAMP_HEADER, encoded)).await {
                Ok(delivery) => deliveries.push((delivery, verdict)),
                Err(error) => failure = Some(error),
            }
        }
    }
    producer.flush().await;
    for (delivery, verdict) in deliveries {
        match delivery.await.map(|written| (written.offset, written.timestamp_ms)) {
            Ok((Some(offset), timestamp_ms)) => {
                *verdict = Some(Verdict::Written(Position { offset, timestamp_ms }));
            }
            // The broker has the record but did not return its offset. The retry reads it from the log.
            Ok((None, _)) => return Err(ProduceError::Closed),
            Err(error) if error.maybe_written() => return Err(error),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    failure.map_or_else(|| Ok(verdicts.into_iter().flatten().collect()), Err)
}

/// The first call reads the records of the last 24 hours. Kafka can only search by the records' own timestamps, which
/// may be older than the write, so [`RECORDS_MAX`] records before them are read as well.
async fn catch_up(log: &mut LogTable, client: &Client, topic: &str, partition: i32) -> Result<(), ClientError> {
    let now_ms = client.environment().now_ms();
    let end = client.list_offset(topic, partition, OffsetSpec::Latest).await?.offset.unwrap_or(0);
    let mut offset = match log.next_offset.filter(|offset| *offset <= end) {
        Some(offset) => offset,
        None => {
            *log = LogTable::default();
            let recent =
                client.list_offset(topic, partition, OffsetSpec::Timestamp((now_ms - WINDOW_MS).max(0))).await?;
            recent.offset.unwrap_or(end).saturating_sub(RECORDS_MAX as i64).max(0)
        }
    };
    while offset < end {
        let insert = |header: &_, batch: &_| log.table.insert_batch(header, batch, now_ms);
        let Some(next_offset) = read_batches(client, (topic, partition), offset..end, insert).await? else { break };
        (offset, log.next_offset) = (next_offset, Some(next_offset));
    }
    Ok(())
}

/// Visits the first batches of a committed range. Returns the offset at which to continue, or `None` if compaction has
/// removed the rest of the log.
async fn read_batches(
    client: &Client,
    (topic, partition): (&str, i32),
    offsets: Range<i64>,
    mut visit: impl FnMut(&BatchHeader, &[u8]),
) -> Result<Option<i64>, ClientError> {
    match client.fetch_once(topic, partition, offsets.start, &FetchLimits::default()).await {
        Ok(fetched) if fetched.is_empty() && fetched.high_watermark < offsets.end => Err(timed_out(topic)),
        Ok(fetched) if fetched.is_empty() => Ok(None),
        Ok(fetched) => {
            fetched.batches().iter().for_each(|batch| visit(&batch.header, &batch.bytes));
            Ok(Some(fetched.next_offset))
        }
        Err(ReadError::OffsetOutOfRange { earliest, .. }) if earliest > offsets.start => Ok(Some(earliest)),
        Err(ReadError::Client(error)) => Err(error),
        Err(error) => Err(ClientError::Invalid(error.to_string())),
    }
}
