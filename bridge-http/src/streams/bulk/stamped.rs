//! Writes the records of an upload that have an identity, so that none of them is written twice.

use std::{collections::BTreeMap, time::Duration};

use futures_util::{StreamExt, stream};
use tidemark_client::{IdempotentWriter, StampedRecord};
use tidemark_gateway::{Attempts, CONCURRENT_PARTITIONS};
use tidemark_record::dedup::{Gaps, Verdict};
use tokio::time::{Instant, sleep};

use super::writer::{Outcome, Outcomes, is_about_records};
use crate::{
    bridge::Bridge,
    http::error::{Kind, Problem},
    records::input::Input,
    streams::{
        identity::{self, Name, StoredRecord},
        produce::write_failed,
    },
};

/// The pause before records are sent again that another request is still writing.
const IN_PROGRESS_PAUSE: Duration = Duration::from_millis(20);

/// The topic of an upload. Its number of partitions is that at the beginning.
pub(super) struct Destination {
    pub(super) bridge: Bridge,
    pub(super) topic: String,
    pub(super) partition_count: i32,
}

impl Destination {
    pub(super) fn attempts(&self) -> Attempts<'_> {
        Attempts {
            session: &self.bridge.session,
            counts: &self.bridge.partition_counts,
            topic: &self.topic,
            count: self.partition_count,
        }
    }

    /// Writes CloudEvents, which their source and id identify.
    pub(super) async fn append_events(&self, inputs: Vec<(usize, Input)>) -> Outcomes {
        let stamp = |(index, input): (usize, Input)| {
            let id = input.event.as_ref().map_or(0, |event| Name::Event(event).id(&self.bridge, &self.topic));
            (index, identity::stamp(input, id, None, self.bridge.now_ms()))
        };
        let (indexes, records): (Vec<_>, Vec<_>) = inputs.into_iter().map(stamp).unzip();
        let attempts = match self.attempts().before_growth(&records).await {
            Ok(attempts) => attempts,
            Err(error) => return Vec::from_iter(indexes.first().map(|index| (*index, Outcome::Fatal(error.into())))),
        };
        let (mut outcomes, mut new) = (Outcomes::new(), Vec::new());
        for ((index, record), attempt) in indexes.into_iter().zip(records).zip(attempts) {
            match attempt {
                Some((partition, verdict)) => {
                    outcomes.push((index, Outcome::Done(StoredRecord::of(verdict, partition))))
                }
                None => new.push((index, record)),
            }
        }
        outcomes.extend(self.append(new).await);
        outcomes
    }

    /// Writes records to their partitions concurrently.
    pub(super) async fn append(&self, records: Vec<(usize, StampedRecord)>) -> Outcomes {
        let mut partitions = BTreeMap::<i32, (Vec<usize>, Vec<StampedRecord>)>::new();
        for (index, stamped) in records {
            let (indexes, records) =
                partitions.entry(IdempotentWriter::partition_of(&stamped, self.partition_count)).or_default();
            indexes.push(index);
            records.push(stamped);
        }
        let appends = stream::iter(partitions).map(|(partition, (indexes, records))| async move {
            indexes.into_iter().zip(self.append_to(partition, &records).await).collect::<Outcomes>()
        });
        appends.buffer_unordered(CONCURRENT_PARTITIONS).concat().await
    }

    /// Writes the records of one partition in order. A rejected batch is halved until the offending record is alone.
    async fn append_to(&self, partition: i32, records: &[StampedRecord]) -> Vec<Outcome> {
        let (mut outcomes, mut batch_len) = (Vec::with_capacity(records.len()), records.len());
        let mut progressed = Instant::now();
        while outcomes.len() < records.len() && !matches!(outcomes.last(), Some(Outcome::Fatal(_))) {
            let batch = &records[outcomes.len()..records.len().min(outcomes.len() + batch_len)];
            match self.bridge.session.idempotent.append(&self.topic, partition, batch, Gaps::Allow).await {
                Ok(verdicts) if batch[0].stamp.sequence.is_some() && verdicts.first() == Some(&Verdict::InProgress) => {
                    if progressed.elapsed() > self.bridge.config.delivery_timeout {
                        outcomes.push(Outcome::Fatal(Problem::new(
                            Kind::InProgress,
                            "another upload of this producer is running",
                        )));
                    }
                    sleep(IN_PROGRESS_PAUSE).await;
                }
                Ok(verdicts) => {
                    for (verdict, record) in verdicts.into_iter().zip(batch) {
                        outcomes.push(self.outcome(verdict, partition, record).await);
                    }
                    (batch_len, progressed) = (batch.len() * 2, Instant::now());
                }
                Err(error) if !is_about_records(error.kafka_error()) => {
                    outcomes.push(Outcome::Fatal(write_failed(&error)))
                }
                Err(error) if batch.len() == 1 => outcomes.push(Outcome::Done(Err(error.into()))),
                Err(_) => batch_len = batch.len() / 2,
            }
        }
        outcomes
    }

    async fn outcome(&self, mut verdict: Verdict, partition: i32, record: &StampedRecord) -> Outcome {
        let is_numbered = record.stamp.sequence.is_some();
        // An event that occurs twice in a batch was in progress until that batch was committed.
        if verdict == Verdict::InProgress && !is_numbered {
            let again = self.bridge.session.idempotent.append(
                &self.topic,
                partition,
                std::slice::from_ref(record),
                Gaps::Allow,
            );
            verdict = Box::pin(again).await.ok().and_then(|mut verdicts| verdicts.pop()).unwrap_or(verdict);
        }
        match StoredRecord::of(verdict, partition) {
            Err(problem) if is_numbered && verdict.stops_producer() => Outcome::Fatal(problem),
            result => Outcome::Done(result),
        }
    }
}
