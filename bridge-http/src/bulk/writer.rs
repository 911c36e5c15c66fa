//! Writes the chunks of an upload, and tells the failure of one record from a failure that ends the upload.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tidemark_client::{IdempotentWriter, KafkaError, ProduceError, ProducerRecord, RecordPosition, StampedRecord};
use tidemark_record::dedup::{Gaps, Sequence, Verdict};
use tokio::time::{Instant, sleep};

use super::reader::Line;
use crate::{
    bridge::Bridge,
    error::{Kind, Problem},
    identity::{self, Identity, Name, StoredRecord},
    input::{Input, ItemFormat},
    produce::{check_partition, write_failed},
    producers::{CONCURRENT_PARTITIONS, Progress},
};

/// The pause before records are sent again that another request is still writing.
const IN_PROGRESS_PAUSE: Duration = Duration::from_millis(20);
/// MESSAGE_TOO_LARGE, RECORD_LIST_TOO_LARGE, INVALID_TIMESTAMP and INVALID_RECORD, which single records can cause.
const RECORD_ERROR_CODES: [i16; 4] = [10, 18, 32, 87];

/// What became of one record.
pub(super) enum Outcome {
    /// The upload continues.
    Done(Result<StoredRecord, Problem>),
    /// The upload ends here. This record and later ones may or may not be in the log.
    Fatal(Problem),
}

/// Outcomes by the index of their record in the chunk. Records after a fatal outcome may have none.
type Outcomes = Vec<(usize, Outcome)>;

#[derive(Clone, Copy)]
enum Mode {
    /// Records have no identity.
    Plain,
    /// Each record is identified by its CloudEvent's source and id.
    Events,
    /// `next` is the number of the chunk's first record, and `known` the highest that was written before this upload.
    Numbered { id: u128, epoch: i64, next: i64, known: Option<i64> },
}

pub(super) struct Writer {
    bridge: Bridge,
    topic: String,
    pub(super) partition_count: i32,
    mode: Mode,
}

impl Writer {
    /// Looks up the topic and checks the producer's epoch and first number.
    pub(super) async fn open(
        bridge: &Bridge,
        topic: String,
        identity: Option<Identity<'_>>,
        format: ItemFormat,
    ) -> Result<Self, Problem> {
        let partition_count = bridge.idempotent.partition_count(&topic, true).await?;
        let numbering = identity.map(|identity| match identity {
            Identity::Key(key) => (Name::Upload(key), 0, 0),
            Identity::Producer { name, epoch, number } => (Name::Producer(name), epoch, number.unwrap_or(0)),
        });
        let mode = match numbering {
            Some((name, epoch, next)) => {
                let id = name.id(bridge, &topic);
                Mode::Numbered { id, epoch, next, known: Progress::load(bridge, &topic, id).await?.check(epoch, next)? }
            }
            None if format == ItemFormat::CloudEvent => Mode::Events,
            None => Mode::Plain,
        };
        Ok(Self { bridge: bridge.clone(), topic, partition_count, mode })
    }

    /// Writes a chunk and returns the outcomes with their line numbers, in order.
    pub(super) async fn write(&mut self, chunk: Vec<Line>) -> Vec<(u64, Outcome)> {
        let started = Instant::now();
        let (mut lines, mut valid, mut outcomes) = (Vec::new(), Vec::new(), Outcomes::new());
        for (index, Line { number, input }) in chunk.into_iter().enumerate() {
            lines.push((
                number,
                input.as_ref().ok().and_then(|input| input.record.value.as_ref()).map_or(0, Bytes::len),
            ));
            match input.and_then(|input| check_partition(&input.record, self.partition_count).map(|()| input)) {
                Ok(input) => valid.push((index, input)),
                Err(problem) => outcomes.push((index, Outcome::Done(Err(problem)))),
            }
        }
        match self.mode {
            Mode::Plain => outcomes.extend(self.produce(valid).await),
            Mode::Events => outcomes.extend(self.append(valid).await),
            Mode::Numbered { id, epoch, next, known } => {
                // Repeated records are compared first, so that the end of a different file is not appended.
                let new = valid.split_off(valid.partition_point(|(index, _)| Some(next + *index as i64) <= known));
                outcomes.extend(self.append(valid).await);
                if !outcomes.iter().any(|(_, outcome)| matches!(outcome, Outcome::Fatal(_))) {
                    outcomes.extend(self.append(new).await);
                }
                self.mode = Mode::Numbered { id, epoch, next: next + lines.len() as i64, known };
            }
        }
        outcomes.sort_by_key(|(index, _)| *index);
        let new =
            outcomes.iter().filter(|(_, outcome)| matches!(outcome, Outcome::Done(Ok(stored)) if !stored.is_repeat));
        let elapsed = started.elapsed();
        new.for_each(|(index, _)| self.bridge.counters.written(lines[*index].1, elapsed));
        outcomes.into_iter().map(|(index, outcome)| (lines[index].0, outcome)).collect()
    }

    /// Writes records without an identity through the shared producer.
    async fn produce(&self, inputs: Vec<(usize, Input)>) -> Outcomes {
        let (mut deliveries, mut outcomes) = (Vec::with_capacity(inputs.len()), Outcomes::new());
        for (index, Input { record, .. }) in inputs {
            let queued = self.bridge.producer.queue(ProducerRecord { topic: self.topic.clone(), ..record }).await;
            let is_fatal = queued.as_ref().is_err_and(|error| !matches!(error, ProduceError::RecordTooLarge { .. }));
            deliveries.push((index, queued));
            if is_fatal {
                break;
            }
        }
        for (index, queued) in deliveries {
            let result = async { queued?.await }.await;
            outcomes.push((index, produced(result)));
            if matches!(outcomes.last(), Some((_, Outcome::Fatal(_)))) {
                break;
            }
        }
        outcomes
    }

    /// Stamps records and writes them to their partitions concurrently.
    async fn append(&self, inputs: Vec<(usize, Input)>) -> Outcomes {
        let first = inputs.first().map_or(0, |(index, _)| *index as i64);
        let mut partitions = BTreeMap::<i32, (Vec<usize>, Vec<StampedRecord>)>::new();
        for (index, input) in inputs {
            let (id, sequence) = match self.mode {
                Mode::Numbered { id, epoch, next, .. } => {
                    (id, Some(Sequence { epoch, number: next + index as i64, resume_at: next + first }))
                }
                _ => (input.event.as_ref().map_or(0, |event| Name::Event(event).id(&self.bridge, &self.topic)), None),
            };
            let stamped = identity::stamp(input, id, sequence);
            let (indexes, records) =
                partitions.entry(IdempotentWriter::partition_of(&stamped, self.partition_count)).or_default();
            indexes.push(index);
            records.push(stamped);
        }
        if partitions.len() == 1 {
            let records = partitions.values_mut().flat_map(|(_, records)| records);
            for sequence in records.filter_map(|stamped| stamped.stamp.sequence.as_mut()) {
                sequence.resume_at = sequence.number + 1;
            }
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
            match self.bridge.idempotent.append(&self.topic, partition, batch, Gaps::Allow).await {
                Ok(verdicts)
                    if matches!(self.mode, Mode::Numbered { .. }) && verdicts.first() == Some(&Verdict::InProgress) =>
                {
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
            let again =
                self.bridge.idempotent.append(&self.topic, partition, std::slice::from_ref(record), Gaps::Allow);
            verdict = Box::pin(again).await.ok().and_then(|mut verdicts| verdicts.pop()).unwrap_or(verdict);
        }
        match StoredRecord::of(verdict, partition) {
            Err(problem) if is_numbered && verdict.stops_producer() => Outcome::Fatal(problem),
            result => Outcome::Done(result),
        }
    }
}

fn produced(result: Result<RecordPosition, ProduceError>) -> Outcome {
    match result {
        Ok(position) => Outcome::Done(Ok(StoredRecord { position, is_repeat: false })),
        Err(error @ ProduceError::RecordTooLarge { .. }) => Outcome::Done(Err(error.into())),
        Err(error) if is_about_records(error.kafka_error()) => Outcome::Done(Err(error.into())),
        Err(error) => Outcome::Fatal(error.into()),
    }
}

fn is_about_records(error: Option<&KafkaError>) -> bool {
    error.is_some_and(|error| RECORD_ERROR_CODES.contains(&error.code))
}
