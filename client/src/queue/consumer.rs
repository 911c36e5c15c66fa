//! A member of a share group. It asks one leader at a time and fetches nothing ahead, so that no lock runs out while its
//! record lies in a buffer.

use std::{sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use futures_util::{FutureExt, future::BoxFuture};
use tidemark_wire::share::{GAP, RELEASE};
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, sleep_until, timeout_at},
};
use uuid::Uuid;

use super::{
    Acknowledgement, QueueRecord,
    heartbeat::{Assignment, Member},
    queue::SILENT_AFTER,
    session::{Offsets, Session},
};
use crate::{
    Client, ClientError, KafkaError, STREAMED_BATCH_BYTES_MAX,
    cluster::{Creation, TopicMetadata},
    coordinator::Coordinator,
    reader::AcquiredRecords,
    retry::after,
    tasks,
};

/// The longest wait at the only leader. A new assignment applies after it.
const WAIT_ALONE: Duration = Duration::from_millis(500);
/// The wait at one of several leaders, which delays the records of the others.
const WAIT_IN_TURN: Duration = Duration::from_millis(100);

/// The settings of a [`ShareConsumer`]. Locks, attempts and the start are settings of the group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareConsumerConfig {
    /// The share group.
    pub group: String,
    /// The most records of one poll. Default 500.
    pub records_max: usize,
    /// Whether a poll may exceed `records_max` to complete a batch, which is then sent only once. Default false.
    pub completes_batches: bool,
    /// The most stored bytes of one poll. The first batch may be larger. Default 4 MiB.
    pub bytes_max: usize,
}

impl ShareConsumerConfig {
    /// Returns the default settings for a group.
    pub fn new(group: impl Into<String>) -> Self {
        Self { group: group.into(), records_max: 500, completes_batches: false, bytes_max: 4 << 20 }
    }
}

/// A worker in a share group. Dropping it releases its records, and its membership ends after the session timeout.
#[derive(Debug)]
pub struct ShareConsumer {
    config: ShareConsumerConfig,
    member: Arc<Member>,
    assignment: watch::Receiver<Assignment>,
    heartbeats: JoinHandle<()>,
    topics: Vec<Arc<TopicMetadata>>,
    sessions: Vec<Session>,
    /// Counts fetches, so that each goes to the next leader.
    turn: usize,
    failures: u32,
}

/// A broker and the assigned partitions that it leads.
type Leader = (i32, Vec<(Uuid, i32)>);

impl ShareConsumer {
    /// Joins the group in the background. The topics need not exist yet.
    pub fn subscribe(
        client: Client,
        topics: impl IntoIterator<Item = impl Into<String>>,
        config: ShareConsumerConfig,
    ) -> Self {
        Self::join(client, topics.into_iter().map(Into::into).collect(), config)
    }

    fn join(client: Client, topics: Vec<String>, config: ShareConsumerConfig) -> Self {
        let (id, cluster) = (URL_SAFE_NO_PAD.encode(client.environment().random().uuid()), client.into_cluster());
        let (coordinator, group) = (Coordinator::of_group(&cluster, &config.group), config.group.clone());
        let member = Arc::new(Member { cluster, coordinator, group, id, topics });
        let (sender, assignment) = watch::channel(Ok(Vec::new()));
        let heartbeats = tasks::spawn(member.clone().stay(sender));
        Self { config, member, assignment, heartbeats, topics: Vec::new(), sessions: Vec::new(), turn: 0, failures: 0 }
    }

    /// Changes [`ShareConsumerConfig::records_max`] for the next polls.
    pub fn set_records_max(&mut self, records_max: usize) {
        self.config.records_max = records_max;
    }

    /// Acquires records, and returns none after `wait_max`. Unreachable brokers are retried, with a warning in the log.
    /// Cancelling a poll may release the records of earlier polls.
    ///
    /// # Errors
    /// The group or a leader refuses this consumer.
    pub fn poll(&mut self, wait_max: Duration) -> BoxFuture<'_, Result<Vec<QueueRecord>, ClientError>> {
        async move {
            let (deadline, mut may_wait) = (after(wait_max), false);
            loop {
                let records = self.ask_all(deadline, may_wait).await?;
                if !records.is_empty() || Instant::now() >= deadline {
                    return Ok(records);
                }
                may_wait = true;
            }
        }
        .boxed()
    }

    async fn ask_all(&mut self, deadline: Instant, may_wait: bool) -> Result<Vec<QueueRecord>, ClientError> {
        let (mut leaders, mut failure) = (self.leaders().await?, None);
        let (count, first) = (leaders.len(), self.turn % leaders.len().max(1));
        leaders.rotate_left(first);
        let mut wait = if count == 1 { WAIT_ALONE } else { WAIT_IN_TURN * u32::from(may_wait) };
        // The patience grows, in case the leader or the link is only slow.
        let patience = self.member.cluster.config.request_timeout.min(SILENT_AFTER * (1 + self.failures));
        for leader in leaders {
            self.turn += 1;
            match self
                .fetch(
                    leader,
                    (std::mem::take(&mut wait).min(deadline.saturating_duration_since(Instant::now())), patience),
                )
                .await
            {
                Ok(records) if records.is_empty() => {}
                Err(error) if error.retryable() => {
                    failure = Some(error);
                    self.topics.iter().for_each(|topic| self.member.cluster.invalidate(&topic.name));
                }
                done => return done,
            }
        }
        self.failures = if failure.is_some() { self.failures + 1 } else { 0 };
        if let Some(error) = failure {
            if self.failures == 8 {
                tracing::warn!(%error, "the share consumer cannot fetch, and keeps trying");
            }
            sleep_until(deadline.min(after(self.member.cluster.pause(self.failures)))).await;
        } else if count == 0 {
            let _ = timeout_at(deadline.min(after(WAIT_ALONE)), self.assignment.changed()).await;
        }
        Ok(Vec::new())
    }

    async fn leaders(&mut self) -> Result<Vec<Leader>, ClientError> {
        let (assigned, cluster) = (self.assignment.borrow_and_update().clone()?, &self.member.cluster);
        let leader_in = |topics: &[Arc<TopicMetadata>], (id, partition): (Uuid, i32)| {
            topics.iter().find(|topic| topic.id == Some(id))?.partition(partition)?.leader
        };
        let cached: Vec<_> = self.member.topics.iter().filter_map(|name| cluster.cached(name)).collect();
        if assigned.iter().all(|id| leader_in(&cached, *id).is_some()) {
            self.topics = cached;
        } else {
            for name in &self.member.topics {
                match cluster.fetch_topic(name, Creation::Never).await {
                    Ok(topic) => {
                        self.topics.retain(|known| known.name != *name);
                        self.topics.push(topic);
                    }
                    Err(error) if error.retryable() => {}
                    Err(error) => return Err(error),
                }
            }
        }
        let mut leaders = Vec::<Leader>::new();
        for (leader, id) in assigned.into_iter().filter_map(|id| Some((leader_in(&self.topics, id)?, id))) {
            match leaders.iter_mut().find(|(broker, _)| *broker == leader) {
                Some((_, ids)) => ids.push(id),
                None => leaders.push((leader, vec![id])),
            }
        }
        Ok(leaders)
    }

    async fn fetch(
        &mut self,
        (leader, partitions): Leader,
        waits: (Duration, Duration),
    ) -> Result<Vec<QueueRecord>, ClientError> {
        self.sessions.retain(Session::is_open);
        let (member, place) = (
            &*self.member,
            self.sessions.iter().position(|session| session.broker == leader).unwrap_or(self.sessions.len()),
        );
        if place == self.sessions.len() {
            self.sessions.push(Session::connect(member, leader).await?);
        }
        let (session, asked) = (&mut self.sessions[place], Instant::now());
        let response = session.fetch(member, partitions, &self.config, waits).await?;
        let locked_until = asked + Duration::from_millis(response.lock_ms.max(0) as u64);
        let (mut records, mut failure, mut bytes_left) = (Vec::new(), Ok(()), STREAMED_BATCH_BYTES_MAX);
        for fetched in response.topics {
            let topic_id = fetched.topic_id;
            let Some(topic) =
                self.topics.iter().find(|topic| topic.id == Some(topic_id)).map(|topic| Arc::<str>::from(&*topic.name))
            else {
                continue;
            };
            for mut fetched in fetched.partitions {
                let partition = fetched.partition;
                failure = failure.and(
                    member
                        .check(fetched.error_code, fetched.error_message.take())
                        .inspect_err(|_| member.cluster.invalidate(&topic)),
                );
                let found = AcquiredRecords::decode(&topic, fetched, &mut bytes_left);
                for (ranges, action) in [(found.gaps, GAP), ([found.damaged, found.unread].concat(), RELEASE)] {
                    let offsets: Vec<Offsets> =
                        ranges.into_iter().map(|range| ((topic_id, partition), range)).collect();
                    // If this fails, the locks expire.
                    let _ = session.acknowledge(member, &offsets, action).await;
                }
                let queued = |(record, delivery_count)| QueueRecord {
                    topic: topic.clone(),
                    partition,
                    record,
                    delivery_count,
                    is_redriven: false,
                    locked_until,
                    topic_id,
                    leader,
                };
                records.extend(found.records.into_iter().map(queued));
            }
        }
        if records.is_empty() { failure.map(|()| records) } else { Ok(records) }
    }

    /// Acknowledges records of this consumer's polls, and waits until that is committed.
    ///
    /// # Errors
    /// The acknowledgements of at least one partition have failed, usually with INVALID_RECORD_STATE because a lock has
    /// ended. Their records may be delivered again. The consumer can go on.
    pub fn acknowledge<'a>(
        &'a mut self,
        records: &'a [QueueRecord],
        how: Acknowledgement,
    ) -> BoxFuture<'a, Result<(), ClientError>> {
        async move {
            self.sessions.retain(Session::is_open);
            let (mut result, mut left) = (Ok(()), records.len());
            for session in &mut self.sessions {
                let own = records.iter().filter(|one| one.leader == session.broker);
                let mut offsets: Vec<Offsets> =
                    own.map(|one| ((one.topic_id, one.partition), (one.record.offset, one.record.offset))).collect();
                offsets.sort_unstable();
                left -= offsets.len();
                result = result.and(session.acknowledge(&self.member, &offsets, how as i8).await);
            }
            if left > 0 {
                self.member.check(
                    KafkaError::INVALID_RECORD_STATE,
                    Some("the records were released when their connection ended".to_owned()),
                )?;
            }
            result
        }
        .boxed()
    }

    /// Releases the records that are not acknowledged, and leaves the group.
    ///
    /// # Errors
    /// The coordinator cannot be reached. The membership then ends after the session timeout.
    pub fn close(mut self) -> BoxFuture<'static, Result<(), ClientError>> {
        async move {
            self.heartbeats.abort();
            self.sessions.retain(Session::is_open);
            for session in std::mem::take(&mut self.sessions) {
                // The end of the connection releases the records too.
                let _ = session.close(&self.member).await;
            }
            self.member.leave().await
        }
        .boxed()
    }
}

impl Drop for ShareConsumer {
    fn drop(&mut self) {
        self.heartbeats.abort();
    }
}
