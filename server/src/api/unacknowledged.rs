//! Batches of idempotent producers that came on one connection and are not acknowledged. A producer sends the next ones meanwhile, and
//! a log that does not know it takes any sequence: where the first batch was refused, because the broker does not lead yet, the
//! second would be taken, and librdkafka takes its acknowledgement for one of all that came before. Not here: what a log knows of its
//! producers.

use std::{
    collections::{HashMap, hash_map::Entry},
    hash::{DefaultHasher, Hash, Hasher},
    sync::{Mutex, MutexGuard, PoisonError},
};

use kafka_protocol::error::ResponseError;
use tidemark_record::BatchHeader;

/// So many producers and partitions are remembered. One more, and all are forgotten: what follows is as in Kafka.
const REMEMBERED_MAX: usize = 4096;

/// A batch as its producer numbers it: to which partition, by whom, and its first sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Numbered {
    key: Key,
    base_sequence: i32,
}

/// Checksum of the topic as the request names it, partition, producer, epoch.
type Key = (u64, i32, i64, i16);

impl Numbered {
    /// `None`: it has no number.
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

/// The first of them by partition and producer.
#[derive(Debug, Default)]
pub struct Unacknowledged(Mutex<HashMap<Key, i32>>);

impl Unacknowledged {
    fn lock(&self) -> MutexGuard<'_, HashMap<Key, i32>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A batch came. Whether others of its producer came before.
    pub fn begin(&self, batch: Numbered) -> bool {
        let mut first = self.lock();
        if first.len() >= REMEMBERED_MAX {
            first.clear();
        }
        let first = first.entry(batch.key).or_insert(batch.base_sequence);
        let follows_unacknowledged = batch.base_sequence > *first;
        *first = batch.base_sequence.min(*first);
        follows_unacknowledged
    }

    /// It is acknowledged, and then the log knows its producer; or it is not, and then it comes again or never.
    pub fn end(&self, batch: Numbered, refused: Option<ResponseError>) {
        if let Entry::Occupied(first) = self.lock().entry(batch.key)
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

    fn sent(partition: i32, sequence: i32) -> Numbered {
        let mut builder = BatchBuilder::new().producer(7, 0, sequence);
        builder.append_plain(0, None, Some(b"value"));
        Numbered::of("topic", partition, &BatchHeader::parse(&builder.build().unwrap()).unwrap()).unwrap()
    }

    #[test]
    fn a_batch_is_behind_others_until_the_first_is_acknowledged() {
        let connection = Unacknowledged::default();
        assert!(!connection.begin(sent(0, 0)) && connection.begin(sent(0, 5)) && !connection.begin(sent(1, 5)));
        connection.end(sent(0, 0), Some(ResponseError::NotLeaderOrFollower));
        connection.end(sent(0, 5), Some(ResponseError::OutOfOrderSequenceNumber));
        assert!(connection.begin(sent(0, 5)), "the first comes again");
        assert!(!connection.begin(sent(0, 0)));
        connection.end(sent(0, 0), None);
        assert!(!connection.begin(sent(0, 5)));
    }

    #[test]
    fn nobody_waits_for_a_batch_that_never_comes_again() {
        let connection = Unacknowledged::default();
        assert!(!connection.begin(sent(0, 0)));
        connection.end(sent(0, 0), Some(ResponseError::InvalidRecord));
        assert!(!connection.begin(sent(0, 1)));
    }
}
