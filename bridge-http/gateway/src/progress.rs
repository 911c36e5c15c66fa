//! The progress of a producer that numbers its records, across the partitions of a topic.

use futures_util::{StreamExt, TryStreamExt, stream};
use tidemark_client::ClientError;
use tidemark_record::dedup::Sequence;

use crate::Session;

/// How many partitions one request contacts at the same time.
pub const CONCURRENT_PARTITIONS: usize = 32;

/// Why a producer may not send a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SequenceError {
    /// The producer has written in this later epoch.
    StaleEpoch(i64),
    /// Numbers are missing.
    Gap {
        /// The next number.
        expected: i64,
        /// The number that was sent.
        number: i64,
    },
}

/// A producer's last record in each partition.
pub struct Progress(Vec<Option<Sequence>>);

impl Progress {
    /// Asks the leaders of all partitions.
    ///
    /// # Errors
    /// The topic is unknown, or a leader does not respond.
    pub async fn load(session: &Session, topic: &str, id: u128) -> Result<Self, ClientError> {
        let count = i32::try_from(session.client.topic(topic).await?.partitions.len()).unwrap_or(i32::MAX);
        let lookups = stream::iter(0..count).map(|partition| session.idempotent.last_sequence(topic, partition, id));
        Ok(Self(lookups.buffered(CONCURRENT_PARTITIONS).try_collect().await?))
    }

    /// Returns the latest record of all partitions.
    pub fn last(&self) -> Option<Sequence> {
        self.0.iter().flatten().max().copied()
    }

    /// Whether this partition has a record of the epoch with at least this number.
    pub fn has_reached(&self, partition: i32, epoch: i64, number: i64) -> bool {
        let last = usize::try_from(partition).ok().and_then(|index| *self.0.get(index)?);
        last.is_some_and(|last| last.epoch == epoch && last.number >= number)
    }

    /// Checks that the producer may send `number`, and returns its highest number in `epoch`. An epoch may begin with
    /// any number, because a producer is forgotten after 24 hours of silence.
    ///
    /// # Errors
    /// The epoch is stale, or numbers are missing before this one.
    pub fn check(&self, epoch: i64, number: i64) -> Result<Option<i64>, SequenceError> {
        let follows_invalid = self.0.iter().flatten().any(|last| last.epoch == epoch && number <= last.resume_at);
        match self.last().filter(|last| last.epoch >= epoch) {
            Some(last) if last.epoch > epoch => Err(SequenceError::StaleEpoch(last.epoch)),
            Some(last) if number - 1 > last.number && !follows_invalid => {
                Err(SequenceError::Gap { expected: last.number + 1, number })
            }
            last => Ok(last.map(|last| last.number)),
        }
    }
}
