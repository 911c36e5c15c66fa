//! Writes the records of a REST request, and decides whether their failures fail the request.

use bytes::Bytes;
use tidemark_client::{Delivery, ProduceError, ProducerRecord, RecordPosition};
use tidemark_gateway::Expired;
use tokio::time::Instant;

use super::{call::Call, error::RestError};
use crate::{
    bridge::{Bridge, admission::Denials},
    http::error::Problem,
    upload::Tally,
};

/// A stored record with its warning, or the reason why it is not stored.
pub(super) type Outcome = Result<(RecordPosition, Option<Expired>), RestError>;

/// Writes to the topic in the path of a request.
pub(super) struct RecordWriter {
    pub(super) bridge: Bridge,
    pub(super) topic: String,
    denials: Denials,
}

impl RecordWriter {
    pub(super) fn of(call: &Call) -> Result<Self, RestError> {
        Ok(Self {
            bridge: call.bridge.clone(),
            topic: call.topic()?.to_owned(),
            denials: Denials::of(&call.head.extensions),
        })
    }

    /// Writes the valid records in order, and waits for all acknowledgements.
    pub(super) async fn write(&self, records: Vec<Result<ProducerRecord, RestError>>) -> Vec<Outcome> {
        let (started, mut topic_error, mut queued) = (Instant::now(), None, Vec::with_capacity(records.len()));
        for record in records {
            queued.push(self.queue(record, &mut topic_error).await);
        }
        let mut outcomes = Vec::with_capacity(queued.len());
        for record in queued {
            let acknowledged = async {
                let (delivery, value_bytes) = record?;
                let position = delivery.await.map_err(|error| self.failed(error))?;
                self.bridge.counters.written(value_bytes, started.elapsed());
                Ok((position, Expired::of(&self.bridge.session, &self.topic, position).await))
            };
            outcomes.push(acknowledged.await);
        }
        outcomes
    }

    /// `topic_error` keeps the reason why the topic's metadata is unavailable. Without it, each further record would
    /// wait for the same timeout.
    async fn queue(
        &self,
        record: Result<ProducerRecord, RestError>,
        topic_error: &mut Option<RestError>,
    ) -> Result<(Delivery, usize), RestError> {
        let record = record?;
        if let Some(error) = topic_error {
            return Err(error.clone());
        }
        let value_bytes = record.value.as_ref().map_or(0, Bytes::len);
        let partitions = self.bridge.partitions_of(&record.topic);
        match self.bridge.session.producer.queue_among(record, partitions).await {
            Ok(delivery) => Ok((delivery, value_bytes)),
            Err(ProduceError::Client(error)) => Err(topic_error.insert(self.failed(error)).clone()),
            Err(error) => Err(self.failed(error)),
        }
    }

    fn failed(&self, error: impl Into<Problem>) -> RestError {
        self.denials.challenge(error.into()).into()
    }
}

/// Counts outcomes. Returns the error that fails their request, if there is one among them.
pub(super) fn count<'a, T>(
    tally: &mut Tally,
    outcomes: &'a [Result<(T, Option<Expired>), RestError>],
) -> Option<&'a RestError> {
    for outcome in outcomes {
        match outcome {
            Ok((_, expired)) => tally.stored(false, *expired),
            Err(error) => tally.failed(error.status()),
        }
    }
    let status = tally.failure()?;
    outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).find(|error| error.status() == status)
}
