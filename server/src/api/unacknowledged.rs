//! Tracks the unacknowledged batches of idempotent producers on one connection.
//!
//! A log accepts any sequence from a producer that it does not know. If the first batch is refused, for example because
//! the broker is not the leader yet, a pipelined second batch could be accepted. librdkafka would treat its
//! acknowledgement as covering the first batch too. `log` tracks the producers that it knows.

use std::{
    collections::{HashMap, hash_map::Entry},
    hash::{DefaultHasher, Hash, Hasher},
};

use kafka_protocol::error::ResponseError;
use tidemark_record::BatchHeader;
use tidemark_system::Mutex;

/// The most tracked pairs of producer and partition. Beyond it, the table is cleared and the behaviour is Kafka's.
const REMEMBERED_MAX: usize = 4096;

/// The partition, producer and base sequence of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchSequence {
    key: Key,
    base_sequence: i32,
}

/// A hash of the topic's name or id, the partition, the producer id and the epoch.
type Key = (u64, i32, i64, i16);

impl BatchSequence {
    /// Returns `None` for a batch without a sequence.
    pub fn of(topic: impl Hash, partition: i32, header: &BatchHeader) -> Option<Self> {
        if !header.has_producer_id() || header.base_sequence < 0 {
            return None;
        }
        let mut hasher = DefaultHasher::new();
        topic.hash(&mut hasher);
        let key = (hasher.finish(), partition, header.producer_id, header.producer_epoch);
        Some(Self { key, base_sequence: header.base_sequence })
    }
}

/// The first unacknowledged batch of each partition and producer.
#[derive(Debug, Default)]
pub struct UnacknowledgedBatches(Mutex<HashMap<Key, i32>>);

impl UnacknowledgedBatches {
    /// Records the arrival of a batch. Returns whether earlier batches of its producer are unacknowledged.
    pub fn begin(&self, batch: BatchSequence) -> bool {
        let mut first = self.0.lock();
        if first.len() >= REMEMBERED_MAX {
            first.clear();
        }
        let first = first.entry(batch.key).or_insert(batch.base_sequence);
        let follows_unacknowledged = batch.base_sequence > *first;
        *first = batch.base_sequence.min(*first);
        follows_unacknowledged
    }

    /// Records the outcome of a batch. After a success the log knows the producer, and after an error the client may
    /// resend.
    pub fn end(&self, batch: BatchSequence, refused: Option<ResponseError>) {
        if let Entry::Occupied(first) = self.0.lock().entry(batch.key)
            && refused.is_none_or(|error| !error.is_retriable() && *first.get() == batch.base_sequence)
        {
            first.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemark_record::BatchBuilder;

    use super::*;

    fn sent(partition: i32, sequence: i32) -> BatchSequence {
        let mut builder = BatchBuilder::new().producer(7, 0, sequence);
        builder.append_plain(0, None, Some(b"value"));
        BatchSequence::of("topic", partition, &BatchHeader::parse(&builder.build().unwrap()).unwrap()).unwrap()
    }

    #[test]
    fn a_batch_is_behind_others_until_the_first_is_acknowledged() {
        let connection = UnacknowledgedBatches::default();
        assert!(!connection.begin(sent(0, 0)) && connection.begin(sent(0, 5)) && !connection.begin(sent(1, 5)));
        connection.end(sent(0, 0), Some(ResponseError::NotLeaderOrFollower));
        connection.end(sent(0, 5), Some(ResponseError::OutOfOrderSequenceNumber));
        assert!(connection.begin(sent(0, 5)), "the first batch is retried");
        assert!(!connection.begin(sent(0, 0)));
        connection.end(sent(0, 0), None);
        assert!(!connection.begin(sent(0, 5)));
    }

    #[test]
    fn a_batch_that_is_never_retried_stops_blocking_others() {
        let connection = UnacknowledgedBatches::default();
        assert!(!connection.begin(sent(0, 0)));
        connection.end(sent(0, 0), Some(ResponseError::InvalidRecord));
        assert!(!connection.begin(sent(0, 1)));
    }
}
