//! Reads a range of one partition record by record. The range must not lose records meanwhile.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    ops::Range,
    time::Duration,
};

use tidemark_client::{
    Bound, Client, ClientError, Event, Isolation, MissCause, Missed, Order, Position, ReadError, Record, TopicReader,
    TopicReaderConfig,
};
use tokio::time::Instant;

use crate::lookup::readable_offsets;

/// How long an open transaction may hide the rest of the range. It exceeds Kafka's default transaction timeout.
const STALL_MAX: Duration = Duration::from_secs(90);

const FETCH_BYTES: usize = 1 << 20;

/// The records of a range of offsets.
pub(crate) struct RecordRange<'a> {
    client: &'a Client,
    topic: &'a str,
    partition: i32,
    range: Range<i64>,
    isolation: Isolation,
    /// Opened for the first record, because many ranges are empty.
    reader: Option<TopicReader>,
}

/// Hashes what a copy preserves of a record. A copy with `LogAppendTime` does not preserve the timestamp.
pub(crate) fn digest(record: &Record, with_timestamp: bool) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&record.key, &record.value, with_timestamp.then_some(record.timestamp_ms)).hash(&mut hasher);
    record.headers.iter().for_each(|header| (&header.name, &header.value).hash(&mut hasher));
    hasher.finish()
}

impl<'a> RecordRange<'a> {
    /// Reads the committed records of a range.
    pub fn new(client: &'a Client, topic: &'a str, partition: i32, range: Range<i64>) -> Self {
        Self { client, topic, partition, range, isolation: Isolation::ReadCommitted, reader: None }
    }

    /// Reads the committed records of a whole partition, and waits for the transactions that are open now.
    pub async fn whole(client: &'a Client, topic: &'a str, partition: i32) -> Result<Self, ClientError> {
        let range = readable_offsets(client, topic, partition, Isolation::ReadUncommitted).await?;
        Ok(Self::new(client, topic, partition, range))
    }

    /// Also returns the records of open and aborted transactions.
    pub fn with_uncommitted(mut self) -> Self {
        self.isolation = Isolation::ReadUncommitted;
        self
    }

    /// Returns the next record.
    ///
    /// # Errors
    /// [`ReadError::OffsetOutOfRange`] if records of the range were deleted or lost before their turn.
    pub async fn next(&mut self) -> Result<Option<Record>, ReadError> {
        let Self { client, topic, partition, ref range, isolation, ref mut reader } = *self;
        let reader = match reader {
            _ if range.is_empty() => return Ok(None),
            Some(reader) => reader,
            None => {
                let [from, to] = [range.start, range.end]
                    .map(|offset| Bound::Cursor([(partition, Position::at(offset))].into_iter().collect()));
                let config = TopicReaderConfig {
                    partitions: Some(vec![partition]),
                    from,
                    to,
                    order: Order::Arrival,
                    isolation,
                    fetch_bytes: FETCH_BYTES,
                    reads_ahead: false,
                    ..TopicReaderConfig::default()
                };
                reader.insert(TopicReader::open(client.clone(), topic, config).await?)
            }
        };
        let begun = Instant::now();
        loop {
            match reader.next().await {
                Ok(None) => return Ok(None),
                Ok(Some(Event::Record(_, record))) => return Ok(Some(record)),
                // The partition has never had the records of a gap.
                Ok(Some(Event::Missed(Missed { cause: MissCause::Gap, .. }))) => {}
                Ok(Some(Event::Missed(Missed { offsets, latest, .. }))) => {
                    let (topic, latest) = (topic.to_owned(), latest.unwrap_or(range.end));
                    let (offset, earliest) = (offsets.start, offsets.end);
                    return Err(ReadError::OffsetOutOfRange { topic, partition, offset, earliest, latest });
                }
                // The readable log ends before the range does.
                Err(ReadError::OffsetOutOfRange { offset, .. })
                    if offset == range.end && begun.elapsed() < STALL_MAX => {}
                Err(ReadError::OffsetOutOfRange { offset, latest, .. }) if offset == range.end => {
                    return Err(ClientError::Invalid(format!(
                        "partition {topic}-{partition} has no committed records from offset {latest} on; \
                         `tidemark txn list` shows open transactions"
                    ))
                    .into());
                }
                Err(error) => return Err(error),
            }
        }
    }

    pub async fn count(mut self) -> Result<u64, ReadError> {
        let mut count = 0;
        while self.next().await?.is_some() {
            count += 1;
        }
        Ok(count)
    }
}
