//! Acquires records without a session. A worker waits on all leaders without acquiring, and then acquires from one at a
//! time, because a lock that nobody uses would cost its record an attempt.

use std::time::Duration;

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tidemark_wire::{
    queue::{ENTRIES_MAX, FROM_DEFAULT, RETURN, ReceiveRecordsRequest, WHOLE_TOKEN},
    queue_admin::AcquireDeadRequest,
    queue_links::{AcquireRecordsRequest, Attempt},
    share::{FetchedPartition, GAP, RELEASE, TopicPartitions},
};
use tokio::time::{Instant, timeout};

use super::{
    Queue, QueueRecord, Receipt,
    queue::{RESPONSE_WAIT, RETRY_BRIEFLY, SILENT_AFTER, check, milliseconds},
};
use crate::{
    ClientError, KafkaError, admin::OffsetSpec, cluster::Purpose, error::Subject, reader::AcquiredRecords, tasks,
};

/// A wait ends after this time, so that new partitions join the next one.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(5);
/// How long a silent leader may hold up the records of another.
const SILENCE_MAX: Duration = Duration::from_millis(500);

/// The limits of [`Queue::receive`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReceiveOptions {
    /// The most records, up to 10,000. Default 1.
    pub records_max: usize,
    /// No record is added beyond this size. Default 1 MiB.
    pub bytes_max: usize,
    /// The lock duration, from 1 second to 12 hours. The default is the group's.
    pub lock: Option<Duration>,
    /// Where the group begins if it has not read the topic. The default is the group's `share.auto.offset.reset` if that
    /// is set, and otherwise the earliest record.
    pub from: Option<OffsetSpec>,
}

impl Default for ReceiveOptions {
    fn default() -> Self {
        Self { records_max: 1, bytes_max: 1 << 20, lock: None, from: None }
    }
}

pub(super) type Received = Vec<(Receipt, QueueRecord)>;
/// The leaders that have records, each with its partitions.
type Ready = Vec<(i32, TopicPartitions)>;

impl Queue {
    /// Creates the group and fixes its start offsets in the topic, unless it has them.
    ///
    /// # Errors
    /// A leader has failed or refused. Only a refusal is reported if other leaders have records.
    pub fn open(&self, from: Option<OffsetSpec>) -> BoxFuture<'_, Result<(), ClientError>> {
        self.wait(from, Duration::ZERO).map(|waited| waited.map(drop)).boxed()
    }

    /// Returns true as soon as there are records, and false after `wait_max` or 5 seconds, whichever is shorter. This
    /// acquires nothing, so it can be cancelled.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn wait(&self, from: Option<OffsetSpec>, wait_max: Duration) -> BoxFuture<'_, Result<bool, ClientError>> {
        let deadline = Instant::now() + wait_max.min(WAIT_MAX);
        async move {
            Ok(!self
                .retry(RETRY_BRIEFLY, &|| {
                    async move { self.find_ready(self.leaders().await?, from, deadline).await }.boxed()
                })
                .await?
                .is_empty())
        }
        .boxed()
    }

    /// Acquires the records that are available now. The group is created if it is missing.
    ///
    /// # Errors
    /// No record was acquired, and a leader has failed or refused.
    pub fn receive<'a>(&'a self, options: &'a ReceiveOptions) -> BoxFuture<'a, Result<Received, ClientError>> {
        async move { self.retry(RETRY_BRIEFLY, || self.receive_once(options)).await }.boxed()
    }

    fn request(&self, topic: TopicPartitions, from: Option<OffsetSpec>) -> ReceiveRecordsRequest {
        let from = from.map_or(FROM_DEFAULT, OffsetSpec::code);
        ReceiveRecordsRequest { group_id: self.group.clone(), from, lock_ms: -1, topic, ..Default::default() }
    }

    /// Returns the lock duration and the partitions with records. An error is returned only if there is none.
    async fn ask(
        &self,
        leader: i32,
        request: ReceiveRecordsRequest,
        only: &[i64],
    ) -> Result<(Duration, Vec<FetchedPartition>), ClientError> {
        if let (..0, Some(partition)) = (leader, request.topic.partitions.first()) {
            check(|| Subject::Partition(self.topic.to_string(), *partition), KafkaError::LEADER_NOT_AVAILABLE, None)?;
        }
        // Giving up on a request that acquires would cost its records an attempt.
        let patience = if request.max_records == 0 { SILENT_AFTER } else { RESPONSE_WAIT };
        let patience = patience + Duration::from_millis(request.max_wait_ms as u64);
        let response = if self.dead.is_some() {
            let request =
                AcquireDeadRequest { acquire: AcquireRecordsRequest { receive: request, offsets: only.to_vec() } };
            self.call(leader, Purpose::Fetch, &request, patience).await?.received
        } else if self.needs_committed {
            let request = AcquireRecordsRequest { receive: request, offsets: only.to_vec() };
            self.call(leader, Purpose::Fetch, &request, patience).await?.received
        } else {
            self.call(leader, Purpose::Fetch, &request, patience).await?
        };
        self.check(response.error_code, response.error_message)?;
        let (mut found, mut failure) = (Vec::new(), Ok(()));
        for one in response.topics.into_iter().flat_map(|topic| topic.partitions) {
            match one.error_code {
                0 => found.push(one),
                code => failure = self.check(code, one.error_message),
            }
        }
        if found.is_empty() {
            failure?;
        }
        Ok((Duration::from_millis(response.lock_ms.max(0) as u64), found))
    }

    async fn find_ready(
        &self,
        mut leaders: Ready,
        from: Option<OffsetSpec>,
        deadline: Instant,
    ) -> Result<Ready, ClientError> {
        let max_wait_ms = milliseconds(deadline.saturating_duration_since(Instant::now()));
        let (mut asked, mut ready, mut failure) = (FuturesUnordered::new(), Vec::new(), None);
        for (leader, topic) in leaders.clone() {
            let request = ReceiveRecordsRequest { max_wait_ms, ..self.request(topic, from) };
            asked.push(async move {
                self.ask(leader, request, &[]).await.map(|(_, found)| (!found.is_empty()).then_some(leader))
            });
        }
        loop {
            let patience = match (ready.is_empty(), &failure) {
                (true, None) => Duration::MAX,
                (false, _) if max_wait_ms > 0 => break,
                _ => SILENCE_MAX,
            };
            match timeout(patience, asked.next()).await {
                Ok(Some(Ok(leader))) => ready.extend(leader),
                Ok(Some(Err(error))) if error.retryable() => failure = Some(error),
                Ok(Some(Err(error))) => return Err(error),
                _ => break,
            }
        }
        leaders.retain(|(leader, _)| ready.contains(leader));
        failure.filter(|_| ready.is_empty()).map_or(Ok(leaders), Err)
    }

    async fn receive_once(&self, options: &ReceiveOptions) -> Result<Received, ClientError> {
        let mut leaders = self.leaders().await?;
        if leaders.len() > 1 {
            // This also gives all partitions of a new group their start offsets.
            leaders = self.find_ready(leaders, options.from, Instant::now()).await?;
        }
        self.acquire(leaders, options, &[], None).await
    }

    /// Gives back what a request without a response may have acquired, which would stay locked. This does not wait, because
    /// its leader may be gone.
    fn withdraw(&self, topic: &TopicPartitions, token: i64) {
        let receipt = |&partition| Receipt { topic_id: topic.topic_id, partition, offset: WHOLE_TOKEN, token };
        let (queue, receipts) = (self.clone(), Vec::from_iter(topic.partitions.iter().map(receipt)));
        tasks::spawn(async move { queue.give_back(&receipts).await });
    }

    /// With offsets in `only`, there must be one partition.
    pub(super) async fn acquire(
        &self,
        leaders: Ready,
        options: &ReceiveOptions,
        only: &[i64],
        given_token: Option<i64>,
    ) -> Result<Received, ClientError> {
        let (mut received, mut bytes_left) = (Received::new(), options.bytes_max.max(1));
        for (leader, topic) in leaders {
            let wanted = options.records_max.min(ENTRIES_MAX).saturating_sub(received.len());
            if wanted == 0 || bytes_left == 0 {
                break;
            }
            let (topic_id, token, asked) = (
                topic.topic_id,
                given_token.unwrap_or_else(|| self.client.environment().random().u64() as i64),
                Instant::now(),
            );
            let (max_records, max_bytes) = (wanted as i32, bytes_left.try_into().unwrap_or(i32::MAX));
            let lock_ms = options.lock.map_or(-1, milliseconds);
            let asked_partitions = topic.clone();
            let request =
                ReceiveRecordsRequest { token, max_records, max_bytes, lock_ms, ..self.request(topic, options.from) };
            let response = self.ask(leader, request, only).await;
            if given_token.is_none()
                && matches!(response, Err(ClientError::Disconnected { .. } | ClientError::Timeout { .. }))
            {
                self.withdraw(&asked_partitions, token);
            }
            let (lock, partitions) = match response {
                Err(_) if !received.is_empty() => break,
                found => found?,
            };
            for fetched in partitions {
                let (partition, locked_until) = (fetched.partition, asked + lock);
                let receipt = |offset| Receipt { topic_id, partition, offset, token };
                let found = AcquiredRecords::decode(&self.topic, fetched, &mut bytes_left);
                for (ranges, action) in [(found.gaps, GAP), (found.damaged, RELEASE), (found.unread, RETURN)] {
                    let receipts: Vec<_> =
                        ranges.into_iter().flat_map(|(first, last)| first..=last).take(wanted).map(receipt).collect();
                    // If this fails, the locks expire.
                    self.apply(&receipts, action, None).await;
                }
                received.extend(found.records.into_iter().map(|(record, count)| {
                    let Attempt { number: delivery_count, is_redriven } = Attempt::decode(count);
                    (
                        receipt(record.offset),
                        QueueRecord {
                            topic: self.topic.clone(),
                            partition,
                            record,
                            delivery_count,
                            locked_until,
                            is_redriven,
                            topic_id,
                            leader,
                        },
                    )
                }));
            }
        }
        Ok(received)
    }
}
