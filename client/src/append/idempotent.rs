//! Writes stamped records at most once, however often and through whichever process they are sent.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use tidemark_record::{
    BatchBuilder,
    dedup::{Gaps, STAMP_HEADER, Sequence, Stamp, Verdict},
};
use tidemark_system::Mutex;
use tokio::{sync::OnceCell, time::timeout_at};
use uuid::Uuid;

use super::{conditional::check, fallback::Fallback, shared_batch::SharedBatches};
use crate::{
    Client, ClientError, KafkaError, ProducerRecord, RetryConfig,
    cluster::{Creation, Purpose},
    connection::Connection,
    error::Subject,
    mirror_link::version_served,
    producer::{partition_by_key, size_max},
    retry::{Backoff, after},
    wire::{
        Call,
        append::{DescribeSequenceRequest, IdempotentAppendRequest, RecordVerdict},
        direct::Write,
    },
};

const USUAL_STAMP_BYTES: usize = 96;

/// A record with its identity across retries.
#[derive(Debug, Clone)]
pub struct StampedRecord {
    /// The record. Its `topic` and `partition` are ignored.
    pub record: ProducerRecord,
    /// Its identity.
    pub stamp: Stamp,
}

/// A connection to a broker, with the version of IdempotentAppend if the broker supports it.
type Link = (Connection, Option<i16>);

/// Appends records unless their partition already has them.
///
/// A Tidemark leader makes the decision itself, so any number of writers may be used. With other brokers the writer
/// decides, after reading the log; it cannot see a record that another writer is sending at the same moment.
#[derive(Debug)]
pub struct IdempotentWriter {
    client: Client,
    retry: RetryConfig,
    only_fences: bool,
    /// By broker id. All requests to a broker are pipelined on one connection.
    links: Mutex<HashMap<i32, Arc<OnceCell<Link>>>>,
    pub(super) fallback: Fallback,
    pub(super) shared: SharedBatches,
}

impl IdempotentWriter {
    /// Creates a writer whose calls fail after `timeout`.
    pub fn new(client: Client, timeout: Duration) -> Self {
        let retry = RetryConfig { timeout, ..*client.cluster().retry() };
        Self {
            fallback: Fallback::new(client.clone()),
            client,
            retry,
            only_fences: false,
            links: Mutex::default(),
            shared: SharedBatches::default(),
        }
    }

    /// Promises that no record is sent again after its call has returned, so that a new leader need not read the stamps of
    /// a whole day. Gaps are then always allowed.
    #[must_use]
    pub fn only_fencing(self) -> Self {
        Self { only_fences: true, ..self }
    }

    /// Returns the number of partitions of a topic. Like a producer, it lets the broker create a missing topic. Cached
    /// metadata is not used if `refresh` is set.
    ///
    /// # Errors
    /// The topic does not exist, or no broker responds.
    pub async fn partition_count(&self, topic: &str, refresh: bool) -> Result<i32, ClientError> {
        if refresh {
            self.client.cluster().invalidate(topic);
        }
        let metadata = match self.client.cluster().cached(topic) {
            Some(cached) => cached,
            None => self.retrying(topic, |_| self.client.cluster().topic(topic, Creation::Allowed)).await?,
        };
        Ok(i32::try_from(metadata.partitions.len()).unwrap_or(i32::MAX))
    }

    /// Chooses the same partition for every retry: the record's own, that of its key, or that of the stamp's id.
    pub fn partition_of(stamped: &StampedRecord, partition_count: i32) -> i32 {
        let id = stamped.stamp.id.to_be_bytes();
        let key = stamped.record.key.as_deref().unwrap_or(&id);
        stamped.record.partition.unwrap_or_else(|| partition_by_key(key, partition_count))
    }

    /// Appends the new ones of up to 10,000 records as one batch, waits for the commit, and returns a verdict for each.
    /// A single record without a sequence may share its batch with those of simultaneous calls.
    ///
    /// # Errors
    /// The topic rejects the batch, or the timeout passes. The call can safely be repeated.
    pub async fn append(
        &self,
        topic: &str,
        partition: i32,
        records: &[StampedRecord],
        gaps: Gaps,
    ) -> Result<Vec<Verdict>, ClientError> {
        match records {
            [record] if SharedBatches::admits(record) => {
                self.append_shared(topic, partition, record).await.map(|one| vec![one])
            }
            _ => self.send((topic, partition), records, gaps, false).await,
        }
    }

    /// Sends one batch. `was_sent` says that an earlier request may have had its first record.
    pub(super) async fn send(
        &self,
        (topic, partition): (&str, i32),
        records: &[StampedRecord],
        gaps: Gaps,
        was_sent: bool,
    ) -> Result<Vec<Verdict>, ClientError> {
        let allow_gaps =
            if self.only_fences { crate::wire::append::ONLY_FENCES } else { i8::from(gaps == Gaps::Allow) };
        let request =
            &IdempotentAppendRequest { topic: topic.to_owned(), partition, allow_gaps, records: batch(records)? };
        self.retrying(topic, |is_retry| async move {
            let (leader, _) = self.client.cluster().leader(topic, partition, Creation::Allowed).await?;
            let response = if let Some(direct) = self.client.cluster().direct(leader) {
                let (version, request) = (IdempotentAppendRequest::VERSION_MAX, Write::Idempotent(request.clone()));
                direct.start::<IdempotentAppendRequest>(version, request).response.await?.unwrap_or_default()
            } else if let (connection, Some(version)) = Box::pin(self.link(topic, partition, Creation::Allowed)).await?
            {
                connection.call_at(version, request).await?
            } else {
                return Box::pin(self.fallback.append(topic, partition, records, gaps)).await;
            };
            check(topic, partition, response.error_code, response.error_message)?;
            let verdicts: Vec<_> = response.verdicts.iter().filter_map(RecordVerdict::verdict).collect();
            if verdicts.len() != records.len() {
                let cause = format!("the broker returned {} results for {} records", verdicts.len(), records.len());
                return Err(ClientError::Malformed {
                    address: format!("broker {leader}"),
                    api: "IdempotentAppend",
                    cause,
                });
            }
            // The request in progress is probably an earlier attempt of this call.
            if (is_retry || was_sent) && verdicts.first() == Some(&Verdict::InProgress) {
                return Err(timed_out(topic));
            }
            Ok(verdicts)
        })
        .await
    }

    /// Returns the last committed record in a partition of the producer whose stamps have this id.
    ///
    /// # Errors
    /// The partition does not exist, or the timeout passes.
    pub async fn last_sequence(&self, topic: &str, partition: i32, id: u128) -> Result<Option<Sequence>, ClientError> {
        let request = &DescribeSequenceRequest { topic: topic.to_owned(), partition, producer: Uuid::from_u128(id) };
        self.retrying(topic, |_| async move {
            let (connection, Some(_)) = self.link(topic, partition, Creation::Never).await? else {
                return self.fallback.last_sequence(topic, partition, id).await;
            };
            let response = connection.call_at(0, request).await?;
            check(topic, partition, response.error_code, response.error_message)?;
            let sequence = Sequence { epoch: response.epoch, number: response.number, resume_at: response.resume_at };
            Ok((sequence.epoch >= 0).then_some(sequence))
        })
        .await
    }

    pub(super) async fn retrying<T, F>(&self, topic: &str, attempt: impl Fn(bool) -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let (mut backoff, deadline) =
            (Backoff::new(&self.retry, self.client.environment().random()), after(self.retry.timeout));
        let mut is_retry = false;
        loop {
            match timeout_at(deadline, attempt(is_retry)).await.unwrap_or_else(|_| Err(timed_out(topic))) {
                Err(error) if error.retryable() => {
                    self.client.cluster().invalidate(topic);
                    backoff.pause(error).await?;
                }
                done => return done,
            }
            is_retry = true;
        }
    }

    pub(super) async fn link(&self, topic: &str, partition: i32, creation: Creation) -> Result<Link, ClientError> {
        let cluster = self.client.cluster();
        let (leader, _) = cluster.leader(topic, partition, creation).await?;
        let slot = {
            let mut links = self.links.lock();
            links.retain(|_, slot| slot.get().is_none_or(|(connection, _)| !connection.is_closed()));
            Arc::clone(links.entry(leader).or_default())
        };
        let open = || async {
            let connection = cluster.lend(leader, Purpose::Produce).await?;
            match version_served::<IdempotentAppendRequest>(&connection).await {
                Err(ClientError::UnsupportedVersion { .. }) => Ok((connection, None)),
                version => version.map(|version| (connection, Some(version))),
            }
        };
        slot.get_or_try_init(open).await.cloned()
    }
}

pub(super) fn timed_out(topic: &str) -> ClientError {
    ClientError::kafka(Subject::Topic(topic.to_owned()), KafkaError::new(KafkaError::REQUEST_TIMED_OUT))
}

fn batch(records: &[StampedRecord]) -> Result<Bytes, ClientError> {
    let bytes = records.iter().map(|one| size_max(&one.record) + USUAL_STAMP_BYTES).sum();
    let (mut batch, mut encoded) = (BatchBuilder::with_capacity(bytes), Vec::with_capacity(USUAL_STAMP_BYTES));
    for StampedRecord { record, stamp } in records {
        encoded.clear();
        stamp.encode(&mut encoded);
        let headers = (0..record.headers.len() + 1).map(|index| match record.headers.get(index) {
            Some(header) => (&*header.name, header.value.as_deref()),
            None => (STAMP_HEADER.as_bytes(), Some(encoded.as_slice())),
        });
        batch.append(
            record.timestamp_ms.unwrap_or(stamp.sent_ms),
            record.key.as_deref(),
            record.value.as_deref(),
            headers,
        );
    }
    batch.build().map_err(|error| ClientError::Invalid(error.to_string()))
}
