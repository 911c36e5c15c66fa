//! Finds the earlier attempts of a write, which are in another partition if the topic has gained partitions since.

use std::{collections::BTreeMap, time::Duration};

use futures_util::{StreamExt, TryStreamExt, stream};
use tidemark_client::{ClientError, IdempotentWriter, StampedRecord};
use tidemark_record::dedup::{Verdict, WINDOW_MS};
use tidemark_system::Mutex;
use tokio::time::Instant;

use crate::{Progress, Session};

/// Each of these requests may hold a copy of all records.
const CONCURRENT_COMPARISONS: usize = 8;
const TOPICS_MAX: usize = 10_000;

/// The partition that has a record with the same identity, and whether that is a duplicate or a mismatch.
pub type Attempt = Option<(i32, Verdict)>;

/// The numbers of partitions with which this gateway has placed stamped records, and when it last did, by topic.
#[derive(Default)]
pub struct PartitionCounts(Mutex<BTreeMap<String, BTreeMap<i32, Instant>>>);

impl PartitionCounts {
    /// Notes that records are placed among `count` partitions. Returns the smaller numbers that retries may still meet.
    pub fn earlier(&self, topic: &str, count: i32) -> Vec<i32> {
        let (mut topics, now) = (self.0.lock(), Instant::now());
        let Some(counts) = topics.get_mut(topic) else {
            if topics.len() >= TOPICS_MAX {
                topics.pop_first();
            }
            topics.insert(topic.to_owned(), BTreeMap::from([(count, now)]));
            return Vec::new();
        };
        counts.retain(|_, used| now - *used < Duration::from_millis(WINDOW_MS.unsigned_abs()));
        counts.insert(count, now);
        counts.range(..count).map(|(earlier, _)| *earlier).collect()
    }
}

/// Compares records with those that a topic of `count` partitions already has. Nothing is written.
pub struct Attempts<'a> {
    /// The writer's session.
    pub session: &'a Session,
    /// The counts of the whole gateway.
    pub counts: &'a PartitionCounts,
    /// The topic.
    pub topic: &'a str,
    /// Its number of partitions.
    pub count: i32,
}

impl Attempts<'_> {
    /// Looks in the partitions to which this gateway sent such records before the topic grew. There usually are none.
    pub async fn before_growth(&self, records: &[StampedRecord]) -> Result<Vec<Attempt>, ClientError> {
        let (earlier, mut found) = (self.counts.earlier(self.topic, self.count), vec![None; records.len()]);
        for count in earlier {
            let (then, now) = (places(records, count), places(records, self.count));
            self.find(records, &mut found, |partition, index| then[index] == partition && now[index] != partition)
                .await?;
        }
        Ok(found)
    }

    /// Looks for numbered records in their own partitions, and then in all others that have reached their numbers.
    pub async fn of_numbers(
        &self,
        progress: &Progress,
        records: &[StampedRecord],
    ) -> Result<Vec<Attempt>, ClientError> {
        let (own, mut found) = (places(records, self.count), vec![None; records.len()]);
        let has_reached = |partition, index: usize| {
            records[index].stamp.sequence.is_some_and(|own| progress.has_reached(partition, own.epoch, own.number))
        };
        self.find(records, &mut found, |partition, index| own[index] == partition && has_reached(partition, index))
            .await?;
        let may_have_moved =
            |partition, index: usize| own[index] != partition && records[index].record.partition.is_none();
        self.find(records, &mut found, |partition, index| {
            may_have_moved(partition, index) && has_reached(partition, index)
        })
        .await?;
        Ok(found)
    }

    /// Fills the gaps of `found`. `may_have` says whether to ask a partition for the record with an index.
    async fn find(
        &self,
        records: &[StampedRecord],
        found: &mut [Attempt],
        may_have: impl Fn(i32, usize) -> bool + Sync,
    ) -> Result<(), ClientError> {
        let missing: Vec<_> = (0..records.len()).filter(|index| found[*index].is_none()).collect();
        let (missing, may_have) = (&missing, &may_have);
        let comparisons = stream::iter(0..self.count).map(|partition| async move {
            let indexes: Vec<_> = missing.iter().copied().filter(|index| may_have(partition, *index)).collect();
            let asked: Vec<_> = indexes.iter().map(|index| records[*index].clone()).collect();
            let verdicts = match asked.is_empty() {
                true => Vec::new(),
                false => self.session.idempotent.compare(self.topic, partition, &asked).await?,
            };
            Ok::<_, ClientError>((partition, indexes, verdicts))
        });
        let mut comparisons = comparisons.buffer_unordered(CONCURRENT_COMPARISONS);
        while let Some((partition, indexes, verdicts)) = comparisons.try_next().await? {
            for (index, verdict) in indexes.into_iter().zip(verdicts) {
                match verdict {
                    // A broker that cannot compare old records says this for every old number.
                    Some(Verdict::Duplicate(None))
                        if IdempotentWriter::partition_of(&records[index], self.count) != partition => {}
                    Some(verdict @ Verdict::Duplicate(_)) => found[index] = Some((partition, verdict)),
                    Some(verdict) => _ = found[index].get_or_insert((partition, verdict)),
                    None => {}
                }
            }
        }
        Ok(())
    }
}

fn places(records: &[StampedRecord], count: i32) -> Vec<i32> {
    records.iter().map(|record| IdempotentWriter::partition_of(record, count)).collect()
}
