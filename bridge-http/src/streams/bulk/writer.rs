//! Writes the chunks of an upload, and tells the failure of one record from a failure that ends the upload.

use std::time::Duration;

use bytes::Bytes;
use tidemark_client::{KafkaError, ProduceError, ProducerRecord, RecordPosition};
use tokio::time::Instant;

use super::{numbered::Numbering, reader::Line, stamped::Destination};
use crate::{
    bridge::Bridge,
    http::error::Problem,
    records::input::{Input, ItemFormat},
    streams::{
        identity::{Identity, Name, StoredRecord},
        produce::check_partition,
    },
};

/// MESSAGE_TOO_LARGE, RECORD_LIST_TOO_LARGE, INVALID_TIMESTAMP and INVALID_RECORD, which single records can cause.
const RECORD_ERROR_CODES: [i16; 4] = [10, 18, 32, 87];

/// A chunk that takes longer has met a slow broker or a quota.
const QUICK_WRITE: Duration = Duration::from_millis(100);

/// What became of one record.
pub(super) enum Outcome {
    /// The upload continues.
    Done(Result<StoredRecord, Problem>),
    /// The upload ends here. This record and later ones may or may not be in the log.
    Fatal(Problem),
}

/// Outcomes by the index of their record in the chunk. Records after a fatal outcome may have none.
pub(super) type Outcomes = Vec<(usize, Outcome)>;

enum Mode {
    /// Records have no identity.
    Plain,
    /// Each record is identified by its CloudEvent's source and id.
    Events,
    /// Each record is identified by its number in the upload.
    Numbered(Numbering),
}

pub(super) struct Writer {
    to: Destination,
    mode: Mode,
    /// Whether no chunk was written yet, so that the destination's number of partitions is recent.
    is_new: bool,
    /// Whether the last chunk was written quickly, and the next may have several batches for a partition.
    pub(super) takes_more: bool,
}

impl Writer {
    /// Looks up the topic and checks the producer's epoch and first number.
    pub(super) async fn open(
        bridge: &Bridge,
        topic: String,
        identity: Option<Identity<'_>>,
        format: ItemFormat,
    ) -> Result<Self, Problem> {
        let partition_count = bridge.session.idempotent.partition_count(&topic, true).await?;
        let numbering = identity.map(|identity| match identity {
            Identity::Key(key) => (Name::Upload(key), 0, 0),
            Identity::Producer { name, epoch, number } => (Name::Producer(name), epoch, number.unwrap_or(0)),
        });
        let to = Destination { bridge: bridge.clone(), topic, partition_count };
        let mode = match numbering {
            Some((name, epoch, next)) => {
                Mode::Numbered(Numbering::open(&to, name.id(bridge, &to.topic), epoch, next).await?)
            }
            None if format == ItemFormat::CloudEvent => Mode::Events,
            None => Mode::Plain,
        };
        Ok(Self { to, mode, is_new: true, takes_more: false })
    }

    pub(super) fn partition_count(&self) -> i32 {
        self.to.partition_count
    }

    /// Writes a chunk and returns the outcomes with their line numbers, in order.
    pub(super) async fn write(&mut self, chunk: Vec<Line>) -> Vec<(u64, Outcome)> {
        let started = Instant::now();
        let (mut lines, mut valid, mut outcomes) =
            (Vec::with_capacity(chunk.len()), Vec::with_capacity(chunk.len()), Outcomes::new());
        for (index, Line { number, input, .. }) in chunk.into_iter().enumerate() {
            lines.push((
                number,
                input.as_ref().ok().and_then(|input| input.record.value.as_ref()).map_or(0, Bytes::len),
            ));
            match input.and_then(|input| check_partition(&input.record, self.to.partition_count).map(|()| input)) {
                Ok(input) => valid.push((index, input)),
                Err(problem) => outcomes.push((index, Outcome::Done(Err(problem)))),
            }
        }
        outcomes.extend(match &mut self.mode {
            Mode::Plain => self.produce(valid).await,
            Mode::Events => self.to.append_events(valid).await,
            Mode::Numbered(numbering) => numbering.write(&self.to, valid, lines.len()).await,
        });
        outcomes.sort_by_key(|(index, _)| *index);
        let new =
            outcomes.iter().filter(|(_, outcome)| matches!(outcome, Outcome::Done(Ok(stored)) if !stored.is_repeat));
        let elapsed = started.elapsed();
        self.is_new &= outcomes.is_empty();
        self.takes_more = matches!(self.mode, Mode::Plain) && elapsed < QUICK_WRITE;
        new.for_each(|(index, _)| self.to.bridge.counters.written(lines[*index].1, elapsed));
        outcomes.into_iter().map(|(index, outcome)| (lines[index].0, outcome)).collect()
    }

    /// Writes records without an identity through the shared producer.
    async fn produce(&self, inputs: Vec<(usize, Input)>) -> Outcomes {
        let Destination { bridge, topic, partition_count } = &self.to;
        let partitions = bridge.partitions_of(topic).or(self.is_new.then_some(*partition_count));
        let (mut deliveries, mut outcomes) = (Vec::with_capacity(inputs.len()), Outcomes::with_capacity(inputs.len()));
        for (index, Input { record, .. }) in inputs {
            let queued = bridge
                .session
                .producer
                .queue_among(ProducerRecord { topic: topic.clone(), ..record }, partitions)
                .await;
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
}

fn produced(result: Result<RecordPosition, ProduceError>) -> Outcome {
    match result {
        Ok(position) => Outcome::Done(Ok(StoredRecord { position, is_repeat: false })),
        Err(error @ ProduceError::RecordTooLarge { .. }) => Outcome::Done(Err(error.into())),
        Err(error) if is_about_records(error.kafka_error()) => Outcome::Done(Err(error.into())),
        Err(error) => Outcome::Fatal(error.into()),
    }
}

pub(super) fn is_about_records(error: Option<&KafkaError>) -> bool {
    error.is_some_and(|error| RECORD_ERROR_CODES.contains(&error.code))
}
