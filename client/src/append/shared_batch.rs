//! Puts the records of simultaneous idempotent appends into one batch. Each would otherwise cost a request and two writes.
//!
//! The first caller lets the other ready tasks run once, and then sends what they have added. No caller waits for a timer.
//! Whoever gets no certain answer from the shared batch sends its record alone.

use tidemark_record::dedup::{Gaps, Verdict};
use tidemark_system::Mutex;
use tokio::sync::oneshot;

use super::idempotent::{IdempotentWriter, StampedRecord};
use crate::ClientError;

/// The largest record that shares a batch, and the most records in one. Together they stay far below `max.message.bytes`.
const RECORD_BYTES_MAX: usize = 4 << 10;
const RECORDS_MAX: usize = 64;

/// `None` means that the record was not written. A dropped sender leaves that unknown.
type Outcome = Option<Result<Verdict, ClientError>>;

/// The batches that still take records.
#[derive(Debug, Default)]
pub(super) struct SharedBatches(Mutex<Vec<OpenBatch>>);

#[derive(Debug)]
struct OpenBatch {
    topic: String,
    partition: i32,
    records: Vec<StampedRecord>,
    /// For all records but the first.
    callers: Vec<oneshot::Sender<Outcome>>,
}

/// Closes a batch, also if its first caller is cancelled.
struct Opener<'a>(&'a SharedBatches, &'a str, i32);

enum Turn<'a> {
    First(Opener<'a>),
    Later(oneshot::Receiver<Outcome>),
    Alone,
}

impl SharedBatches {
    /// A record with a sequence depends on the records before it.
    pub fn admits(StampedRecord { record, stamp }: &StampedRecord) -> bool {
        let headers = record.headers.iter().flat_map(|header| [Some(&header.name), header.value.as_ref()]);
        let parts = headers.chain([record.key.as_ref(), record.value.as_ref()]).flatten();
        stamp.sequence.is_none() && parts.map(bytes::Bytes::len).sum::<usize>() <= RECORD_BYTES_MAX
    }

    fn join<'a>(&'a self, topic: &'a str, partition: i32, record: &StampedRecord) -> Turn<'a> {
        let mut open = self.0.lock();
        let Some(batch) = open.iter_mut().find(|batch| batch.is_for(topic, partition)) else {
            open.push(OpenBatch {
                topic: topic.to_owned(),
                partition,
                records: vec![record.clone()],
                callers: Vec::new(),
            });
            return Turn::First(Opener(self, topic, partition));
        };
        if batch.records.len() == RECORDS_MAX || batch.records.iter().any(|other| other.stamp.id == record.stamp.id) {
            return Turn::Alone;
        }
        let (sender, outcome) = oneshot::channel();
        batch.records.push(record.clone());
        batch.callers.push(sender);
        Turn::Later(outcome)
    }
}

impl OpenBatch {
    fn is_for(&self, topic: &str, partition: i32) -> bool {
        self.partition == partition && self.topic == topic
    }
}

impl Opener<'_> {
    fn take(&self) -> Option<OpenBatch> {
        let mut open = self.0.0.lock();
        let place = open.iter().position(|batch| batch.is_for(self.1, self.2))?;
        Some(open.swap_remove(place))
    }

    fn close(self) -> Option<OpenBatch> {
        std::mem::ManuallyDrop::new(self).take()
    }
}

impl Drop for Opener<'_> {
    fn drop(&mut self) {
        self.take().into_iter().flat_map(|batch| batch.callers).for_each(|caller| drop(caller.send(None)));
    }
}

impl IdempotentWriter {
    pub(super) async fn append_shared(
        &self,
        topic: &str,
        partition: i32,
        record: &StampedRecord,
    ) -> Result<Verdict, ClientError> {
        let outcome = match self.shared.join(topic, partition, record) {
            Turn::First(opener) => {
                tokio::task::yield_now().await;
                match opener.close() {
                    Some(batch) => self.send_shared(batch).await,
                    None => Ok(None),
                }
            }
            Turn::Later(outcome) => outcome.await.map_err(drop),
            Turn::Alone => Ok(None),
        };
        if let Ok(Some(outcome)) = outcome {
            return outcome;
        }
        let verdicts =
            self.send((topic, partition), std::slice::from_ref(record), Gaps::Reject, outcome.is_err()).await;
        verdicts.map(|mut verdicts| verdicts.pop().unwrap_or(Verdict::Aborted))
    }

    /// Returns the outcome for the first record, or `Err` if it is unknown.
    async fn send_shared(&self, OpenBatch { topic, partition, records, callers }: OpenBatch) -> Result<Outcome, ()> {
        let sent = self.send((&topic, partition), &records, Gaps::Reject, false).await;
        let outcome = |place: usize| match &sent {
            Ok(verdicts) => match verdicts[place] {
                // A retry of this batch may have met its first attempt.
                Verdict::InProgress if place > 0 => Err(()),
                Verdict::Aborted if place > 0 => Ok(None),
                verdict => Ok(Some(Ok(verdict))),
            },
            // The topic may have rejected another caller's record.
            Err(error) if records.len() > 1 && !error.retryable() => Ok(None),
            Err(error) => Ok(Some(Err(error.clone()))),
        };
        for (place, caller) in (1..).zip(callers) {
            // The caller may have been cancelled.
            let _ = outcome(place).map(|outcome| caller.send(outcome));
        }
        outcome(0)
    }
}
