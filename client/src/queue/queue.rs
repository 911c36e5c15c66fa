//! One topic in one share group, used without a session: acknowledgements and the status. `receive` acquires records.

use std::{sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use tidemark_wire::{
    Call,
    queue::{DescribeQueueRequest, FINISHED, HeldLock, QueueStatus, RETURN, SETTLED, SettleRecordsRequest},
    queue_admin::DeadKind,
    share::TopicPartitions,
};

use super::{Acknowledgement, Receipt};
use crate::{
    Client, ClientError, KafkaError,
    cluster::{Creation, Purpose},
    connection::Reply,
    error::Subject,
    mirror_link::version_served,
};

/// New partitions are noticed after this time.
pub(super) const METADATA_AGE_MAX: Duration = Duration::from_secs(2);
/// A leader waits up to 10 seconds for the group's coordinator.
pub(super) const RESPONSE_WAIT: Duration = Duration::from_secs(12);
/// How long an operation is retried, unless the client's own limit is lower. This is enough for an election.
pub(super) const RETRY_MAX: Duration = Duration::from_secs(15);
/// The same for operations on all partitions, of which one may stay without a leader.
pub(super) const RETRY_BRIEFLY: Duration = Duration::from_secs(4);
/// A leader that is silent for this long must not keep a worker from the others.
pub(super) const SILENT_AFTER: Duration = Duration::from_secs(3);

/// A topic in a share group. Its methods need Tidemark, and fail with [`ClientError::UnsupportedVersion`] elsewhere.
#[derive(Debug, Clone)]
pub struct Queue {
    pub(super) client: Client,
    pub(super) group: String,
    pub(super) topic: Arc<str>,
    pub(super) needs_committed: bool,
    pub(super) dead: Option<DeadKind>,
}

/// The result for one receipt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Settled {
    /// The acknowledgement is committed. A renewal returns the new duration of the lock, and the others return zero.
    Done(Duration),
    /// Nothing has changed, because the lock has ended. The record is delivered again, unless its queue was deleted.
    LockLost,
    /// Nothing has changed, because the record is finished.
    Finished,
}

/// Converts the error fields of a response.
pub(super) fn check(subject: impl FnOnce() -> Subject, code: i16, message: Option<String>) -> Result<(), ClientError> {
    KafkaError::from_code(code).map_or(Ok(()), |error| Err(ClientError::kafka(subject(), error.with_message(message))))
}

pub(super) fn milliseconds(duration: Duration) -> i32 {
    duration.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(i32::MAX)
}

impl Queue {
    /// Sends no request.
    pub fn new(client: Client, group: &str, topic: &str) -> Self {
        Self { client, group: group.to_owned(), topic: topic.into(), needs_committed: false, dead: None }
    }

    /// Makes the leaders leave out the records of open and aborted transactions, whatever the group's setting is. They then do
    /// so for all workers. This needs level 2 of the cluster.
    #[must_use]
    pub fn committed(self) -> Self {
        Self { needs_committed: true, ..self }
    }

    /// Makes a [`Peek`](super::Peek) see and acquire the dead records of a kind instead of the waiting ones.
    #[doc(hidden)]
    #[must_use]
    pub fn of_dead(self, dead: Option<DeadKind>) -> Self {
        Self { dead, ..self }
    }

    /// Returns the share group.
    pub fn group(&self) -> &str {
        &self.group
    }

    /// Returns the topic.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    pub(super) fn check(&self, code: i16, message: Option<String>) -> Result<(), ClientError> {
        check(|| Subject::Named(format!("topic {} in share group {}", self.topic, self.group)), code, message)
    }

    /// Sends a request on a connection of its own, because the leader may delay the response.
    pub(super) async fn call<C: Call>(
        &self,
        leader: i32,
        purpose: Purpose,
        request: &C,
        wait_max: Duration,
    ) -> Result<C::Response, ClientError> {
        if leader < 0 {
            self.check(KafkaError::LEADER_NOT_AVAILABLE, None)?;
        }
        let connection = self.client.cluster().lend(leader, purpose).await?;
        let version = version_served::<C>(&connection).await?;
        let response = connection.start_at(Reply::Frame, version, request)?.response(wait_max).await?;
        self.client.cluster().give_back(purpose, connection);
        Ok(response)
    }

    /// Returns the partitions of each leader. Those without one are listed under -1.
    pub(super) async fn leaders(&self) -> Result<Vec<(i32, TopicPartitions)>, ClientError> {
        let topic = self.client.cluster().topic_within(&self.topic, METADATA_AGE_MAX).await?;
        let mut leaders: Vec<(i32, TopicPartitions)> = Vec::new();
        // A random first partition keeps a busy one from starving the others.
        let first = self.client.environment().random().below(topic.partitions.len().max(1) as u64) as usize;
        for one in topic.partitions[first..].iter().chain(&topic.partitions[..first]) {
            let leader = one.leader.unwrap_or(-1);
            match leaders.iter_mut().find(|(id, _)| *id == leader) {
                Some((_, topic)) => topic.partitions.push(one.partition),
                None => leaders.push((
                    leader,
                    TopicPartitions { topic_id: topic.id.unwrap_or_default(), partitions: vec![one.partition] },
                )),
            }
        }
        Ok(leaders)
    }

    /// Repeats an attempt with fresh metadata after retriable errors.
    pub(super) async fn retry<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        limit: Duration,
        attempt: impl Fn() -> F,
    ) -> Result<T, ClientError> {
        let (mut backoff, began) = (self.client.cluster().backoff(), tokio::time::Instant::now());
        loop {
            match attempt().await {
                Err(error) if error.retryable() && began.elapsed() < limit => {
                    self.client.cluster().invalidate(&self.topic);
                    backoff.pause(error).await?;
                }
                done => return done,
            }
        }
    }

    /// Acknowledges up to 10,000 records, and returns the result for each. `duration` replaces the group's delay after a
    /// release, or its lock duration for a renewal. After an error, the acknowledgement may still have been committed.
    pub fn settle<'a>(
        &'a self,
        receipts: &'a [Receipt],
        how: Acknowledgement,
        duration: Option<Duration>,
    ) -> BoxFuture<'a, Vec<Result<Settled, ClientError>>> {
        self.apply(receipts, how as i8, duration).boxed()
    }

    /// Makes records available that no worker has seen, without counting the attempt. If this fails, their locks expire.
    pub fn give_back<'a>(&'a self, receipts: &'a [Receipt]) -> BoxFuture<'a, ()> {
        self.apply(receipts, RETURN, None).map(drop).boxed()
    }

    /// Like [`Self::settle`], with any type of acknowledgement that [`SettleRecordsRequest`] has.
    pub async fn apply(
        &self,
        receipts: &[Receipt],
        action: i8,
        duration: Option<Duration>,
    ) -> Vec<Result<Settled, ClientError>> {
        let (mut requests, mut places) = (Vec::<SettleRecordsRequest>::new(), Vec::new());
        for &Receipt { topic_id, partition, offset, token } in receipts {
            let place = requests
                .iter()
                .rposition(|one| (one.topic_id, one.partition) == (topic_id, partition))
                .unwrap_or(requests.len());
            if place == requests.len() {
                let (group_id, duration_ms) = (self.group.clone(), duration.map_or(-1, milliseconds));
                requests.push(SettleRecordsRequest {
                    group_id,
                    topic_id,
                    partition,
                    action,
                    duration_ms,
                    locks: Vec::new(),
                });
            }
            places.push((place, requests[place].locks.len()));
            requests[place].locks.push(HeldLock { offset, token });
        }
        let mut results = Vec::new();
        // Each request borrows a connection.
        for requests in requests.chunks(16) {
            let sent: Vec<_> = requests
                .iter()
                .map(|request| async move { self.retry(RETRY_MAX, || self.apply_once(request)).await })
                .collect();
            results.extend(join_all(sent).await);
        }
        let result = |(request, place): (usize, usize)| {
            Ok(results[request].as_ref().map_err(Clone::clone)?.get(place).copied().unwrap_or(Settled::LockLost))
        };
        places.into_iter().map(result).collect()
    }

    /// Returns no result if the topic or the queue has been deleted.
    async fn apply_once(&self, request: &SettleRecordsRequest) -> Result<Vec<Settled>, ClientError> {
        let cluster = self.client.cluster();
        if cluster.topic(&self.topic, Creation::Never).await?.id != Some(request.topic_id)
            && cluster.fetch_topic(&self.topic, Creation::Never).await?.id != Some(request.topic_id)
        {
            return Ok(Vec::new());
        }
        let (leader, _) = cluster.leader(&self.topic, request.partition, Creation::Never).await?;
        let response = self.call(leader, Purpose::Coordinator, request, RESPONSE_WAIT).await?;
        if response.error_code != KafkaError::GROUP_ID_NOT_FOUND {
            self.check(response.error_code, response.error_message)?;
        }
        let settled = |result| match result {
            SETTLED => Settled::Done(Duration::from_millis(response.lock_ms.max(0) as u64)),
            FINISHED => Settled::Finished,
            _ => Settled::LockLost,
        };
        Ok(response.results.into_iter().map(settled).collect())
    }

    /// Returns the status of each partition that the group has read, or the error of its leader, sorted by partition.
    ///
    /// # Errors
    /// The topic cannot be found.
    pub fn describe(&self) -> BoxFuture<'_, Result<Statuses, ClientError>> {
        async move {
            let complete = || {
                async {
                    let statuses = self.describe_once().await?;
                    statuses
                        .iter()
                        .find_map(|(_, status)| status.as_ref().err().filter(|error| error.retryable()).cloned())
                        .map_or(Ok(statuses), Err)
                }
                .boxed()
            };
            match self.retry(RETRY_BRIEFLY, &complete).await {
                Err(error) if error.retryable() => self.describe_once().await,
                described => described,
            }
        }
        .boxed()
    }

    async fn describe_once(&self) -> Result<Statuses, ClientError> {
        let mut statuses = Statuses::new();
        let mut add = |partition, status| {
            statuses.insert(statuses.partition_point(|(other, _)| *other < partition), (partition, status))
        };
        for (leader, topic) in self.leaders().await? {
            let request =
                DescribeQueueRequest { group_id: self.group.clone(), creates: false, topics: vec![topic.clone()] };
            match self.call(leader, Purpose::Coordinator, &request, RESPONSE_WAIT).await {
                Err(error) => topic.partitions.into_iter().for_each(|partition| add(partition, Err(error.clone()))),
                Ok(response) => {
                    for mut status in
                        response.partitions.into_iter().filter(|one| one.error_code != KafkaError::GROUP_ID_NOT_FOUND)
                    {
                        add(
                            status.partition,
                            self.check(status.error_code, status.error_message.take()).map(|()| status),
                        );
                    }
                }
            }
        }
        Ok(statuses)
    }
}

type Statuses = Vec<(i32, Result<QueueStatus, ClientError>)>;
