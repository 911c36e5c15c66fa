//! The consumer handle, which polls, commits and closes. `member` maintains the group membership.

use std::{future::pending, sync::Arc, time::Duration};

use futures_util::FutureExt;
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, sleep_until, timeout},
};

use super::{
    ConsumerConfig,
    fetcher::Fetcher,
    manual,
    member::Member,
    membership::{Assignment, Membership, PollTracker},
    start_offsets,
};
use crate::{
    Client, ClientError, ConsumeError, Fetched, KafkaError, Missed,
    admin::{CommittedOffset, Committer, commit_offsets},
    coordinator::Coordinator,
    error::Subject,
    retry::after,
    tasks,
};

/// How long a poll waits for an automatic commit.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(3);

/// A member of a consumer group. It joins immediately and stays in the group as long as it is polled.
///
/// A poll marks the records of the previous poll as processed, and only processed records are committed automatically.
/// Delivery is therefore at least once.
///
/// If it is dropped without [`Self::close`], it leaves the group without committing.
#[derive(Debug)]
pub struct Consumer {
    client: Client,
    config: Arc<ConsumerConfig>,
    coordinator: Arc<Coordinator>,
    membership: watch::Receiver<Membership>,
    poll_tracker: PollTracker,
    member: JoinHandle<()>,
    /// The assignment that is being read. The member task may already know that it is ending.
    reads: Option<Arc<Assignment>>,
    fetcher: Fetcher,
    commit_at: Instant,
    /// Records were returned whose offsets are neither committed nor part of a transaction.
    has_uncommitted: bool,
    /// The group rebalanced before those offsets were committed, so other members read the records again.
    lost: bool,
}

/// One result of [`Consumer::poll_event`].
#[derive(Debug, Clone)]
pub enum ConsumerEvent {
    /// The next records of one partition.
    Records(Fetched),
    /// Records that the consumer cannot get. Its position has moved past them.
    Missed(Missed),
}

/// The offsets that a producer commits on behalf of the consumer.
pub(crate) struct UncommittedOffsets<'a> {
    pub(crate) coordinator: &'a Coordinator,
    pub(crate) group: &'a str,
    /// The member's identity.
    pub(crate) committer: &'a Committer,
    pub(crate) offsets: Vec<(String, i32, i64)>,
}

impl Consumer {
    /// Joins the group in the background. A topic that does not exist yet is read once it is created.
    pub fn subscribe<T: Into<String>>(
        client: Client,
        topics: impl IntoIterator<Item = T>,
        config: ConsumerConfig,
    ) -> Self {
        let topics = topics.into_iter().map(Into::into).collect();
        Self::start(client, topics, config, |member| tasks::spawn(member.run()))
    }

    /// Reads the given partitions from the group's committed offsets, without joining the group. The coordinator
    /// accepts the commits of such a consumer only while the group has no members.
    pub fn assign(client: Client, mut partitions: Vec<(String, i32)>, config: ConsumerConfig) -> Self {
        partitions.sort();
        partitions.dedup();
        Self::start(client, Vec::new(), config, |member| tasks::spawn(manual::run(member, partitions)))
    }

    fn start(
        client: Client,
        topics: Vec<String>,
        config: ConsumerConfig,
        spawn: impl FnOnce(Member) -> JoinHandle<()>,
    ) -> Self {
        let config = Arc::new(config);
        let coordinator = Arc::new(Coordinator::of_group(client.cluster(), &config.group));
        let (joining, membership) = watch::channel(Membership::Joining);
        let (poll_tracker, poll_state) = PollTracker::new();
        let member = Member {
            client: client.clone(),
            coordinator: Arc::clone(&coordinator),
            config: Arc::clone(&config),
            topics,
            member_id: String::new(),
            first_counts: Default::default(),
            membership: joining,
            poll_state,
        };
        let fetcher = Fetcher::new(client.clone(), config.limits.clone(), config.offset_reset);
        let member = spawn(member);
        let (reads, commit_at, has_uncommitted, lost) = (None, Instant::now(), false, false);
        Self {
            client,
            config,
            coordinator,
            membership,
            poll_tracker,
            member,
            reads,
            fetcher,
            commit_at,
            has_uncommitted,
            lost,
        }
    }

    /// Like [`Self::poll_event`], but it logs missed records as a warning instead of returning them.
    ///
    /// # Errors
    /// As [`Self::poll_event`].
    pub async fn poll(&mut self, wait_max: Duration) -> Result<Option<Fetched>, ConsumeError> {
        let deadline = after(wait_max);
        loop {
            match self.poll_event(deadline.saturating_duration_since(Instant::now())).await? {
                Some(ConsumerEvent::Records(fetched)) => return Ok(Some(fetched)),
                Some(ConsumerEvent::Missed(missed)) => self.warn(&missed),
                None => return Ok(None),
            }
        }
    }

    fn warn(&self, missed: &Missed) {
        tracing::warn!(group = self.config.group, %missed, "the consumer has missed records");
    }

    /// Returns the next records of one partition or a report of missed ones, or `None` after `wait_max`. Rebalances are
    /// handled meanwhile, and retriable errors are retried. The future is cancel-safe.
    ///
    /// # Errors
    /// If the group rejects the consumer, it is unusable and must be replaced. If records cannot be read, the position
    /// is unchanged, and [`Self::seek`] can skip them.
    pub async fn poll_event(&mut self, wait_max: Duration) -> Result<Option<ConsumerEvent>, ConsumeError> {
        let _polling = self.poll_tracker.poll();
        let deadline = after(wait_max);
        loop {
            self.follow_group().await?;
            let commit_at = self.commit_if_due().await;
            tokio::select! {
                biased;
                Ok(()) = self.membership.changed() => {}
                event = self.fetcher.next() => {
                    let event = event?;
                    self.has_uncommitted |= matches!(event, ConsumerEvent::Records(_));
                    return Ok(Some(event));
                }
                () = sleep_until(deadline) => return Ok(None),
                () = sleep_until(commit_at) => {}
            }
        }
    }

    /// Returns more records if they have already arrived. Unlike [`Self::poll`], it never waits, commits or gives up
    /// partitions, so the caller can collect several results before it processes them. It stops before a report of
    /// missed records, which the next poll returns.
    ///
    /// # Errors
    /// The records cannot be read. The position stays.
    pub fn poll_buffered(&mut self) -> Result<Option<Fetched>, ConsumeError> {
        match self.fetcher.next().now_or_never().transpose()? {
            Some(ConsumerEvent::Records(fetched)) => {
                self.has_uncommitted = true;
                return Ok(Some(fetched));
            }
            Some(ConsumerEvent::Missed(missed)) => self.fetcher.put_back_missed(missed),
            None => {}
        }
        Ok(None)
    }

    /// Takes back the records of the last poll from `offset` on. They are not committed, and the next poll returns
    /// them.
    pub fn put_back(&mut self, fetched: Fetched, offset: i64) {
        self.fetcher.put_back(fetched, offset);
    }

    /// Keeps commits of the positions before these reports, until the next call replaces them. This is for a caller that
    /// polls again before it has passed a report on.
    pub fn hold_commits_before(&mut self, reports: &[Missed]) {
        self.fetcher.held = reports.to_vec();
    }

    /// Waits until the consumer has an assignment, which may be empty. The future can be dropped at any time.
    ///
    /// # Errors
    /// The group has rejected the consumer.
    pub async fn wait_for_assignment(&mut self) -> Result<(), ConsumeError> {
        let _polling = self.poll_tracker.poll();
        while self.reads.is_none() {
            self.follow_group().await?;
            if self.reads.is_none() && self.membership.changed().await.is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Takes part in rebalances and commits automatically, like a poll that returns no records, until the future is
    /// dropped. Call it only when all polled records have been processed. The next poll reports any error.
    pub async fn idle(&mut self) {
        while self.follow_group().await.is_ok() {
            let commit_at = self.commit_if_due().await;
            tokio::select! {
                Ok(()) = self.membership.changed() => {}
                () = sleep_until(commit_at) => {}
            }
        }
        pending().await
    }

    /// Whether the group has rejected the consumer, so that every further poll fails.
    pub fn has_failed(&self) -> bool {
        matches!(*self.membership.borrow(), Membership::Failed(_))
    }

    /// Fetches and commits through another client of the same cluster, for example one with a renewed token. The
    /// group membership stays with the first client, so there is no rebalance.
    pub fn switch_client(&mut self, client: Client) {
        self.coordinator = Arc::new(Coordinator::of_group(client.cluster(), &self.config.group));
        self.fetcher.switch_client(client.clone());
        self.client = client;
    }

    /// Commits if the commit interval has passed, and returns the time of the next automatic commit.
    async fn commit_if_due(&mut self) -> Instant {
        if self.config.commit_interval.is_none() {
            return after(Duration::MAX);
        }
        if Instant::now() >= self.commit_at {
            // After a timeout, the next commit includes these offsets.
            let _ = timeout(COMMIT_WAIT_MAX, self.commit_by_itself()).await;
        }
        self.commit_at
    }

    /// Adopts the member task's current assignment.
    async fn follow_group(&mut self) -> Result<(), ConsumeError> {
        let membership = self.membership.borrow_and_update().clone();
        match membership {
            Membership::Failed(error) => return Err(error),
            Membership::Joining => self.release_assignment(),
            Membership::Ending(assignment) => {
                if self.reads.is_some() {
                    if self.config.commit_interval.is_some() {
                        self.commit_by_itself().await;
                    }
                    self.release_assignment();
                }
                self.poll_tracker.release(assignment.committer.generation);
            }
            Membership::Reading(assignment) => {
                if self.reads.as_ref() != Some(&assignment) {
                    self.release_assignment();
                    self.fetcher.assign(&assignment.places);
                    self.reads = Some(assignment);
                }
            }
        }
        Ok(())
    }

    fn release_assignment(&mut self) {
        self.lost |= std::mem::take(&mut self.has_uncommitted);
        self.reads = None;
        self.fetcher.assign(&[]);
    }

    /// Errors are not returned: the member task reports them, or the next commit makes up for them.
    async fn commit_by_itself(&mut self) {
        if let Err(error) = self.commit().await {
            tracing::warn!(group = self.config.group, %error, "the offsets could not be committed");
        }
    }

    /// Commits the offsets of all records that [`Self::poll`] has returned.
    ///
    /// # Errors
    /// The coordinator rejected the commit. After UNKNOWN_MEMBER_ID (25) or ILLEGAL_GENERATION (22), other members own
    /// the partitions and read the uncommitted records again.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        self.commit_at = after(self.config.commit_interval.unwrap_or_default());
        let places = self.fetcher.uncommitted().into_iter();
        let offsets: Vec<_> =
            places.map(|(topic, partition, offset)| CommittedOffset::new(topic, partition, offset)).collect();
        if !offsets.is_empty() {
            self.commit_offsets(&offsets).await?;
            self.has_uncommitted = false;
        }
        Ok(())
    }

    /// Commits the given offsets. The consumer's positions do not change.
    ///
    /// # Errors
    /// Those of [`Self::commit`], and REBALANCE_IN_PROGRESS (27) while the consumer has no assignment.
    pub async fn commit_offsets(&mut self, offsets: &[CommittedOffset]) -> Result<(), ClientError> {
        let group = &self.config.group;
        let Some(reads) = &self.reads else {
            let error = KafkaError::new(KafkaError::REBALANCE_IN_PROGRESS);
            return Err(ClientError::kafka(Subject::Named(format!("group {group}")), error));
        };
        let outcomes = commit_offsets(&self.coordinator, group, &reads.committer, offsets).await?;
        let mut committed = Ok(());
        for (offset, (_, _, outcome)) in offsets.iter().zip(outcomes) {
            match outcome {
                Ok(()) => self.fetcher.committed(&offset.topic, offset.partition, offset.offset),
                Err(error) => committed = Err(error),
            }
        }
        committed
    }

    /// Returns the uncommitted offsets, if there are any.
    ///
    /// # Errors
    /// ILLEGAL_GENERATION (22) if other members are reading some of those records again. [`Self::rewind`] clears it.
    pub(crate) fn given(&self) -> Result<Option<UncommittedOffsets<'_>>, ClientError> {
        let (coordinator, group) = (&*self.coordinator, self.config.group.as_str());
        if self.lost {
            let error = KafkaError::new(KafkaError::ILLEGAL_GENERATION);
            return Err(ClientError::kafka(Subject::Named(format!("group {group}")), error));
        }
        let Some(reads) = &self.reads else { return Ok(None) };
        let offsets = self.fetcher.uncommitted();
        Ok((!offsets.is_empty()).then_some(UncommittedOffsets {
            coordinator,
            group,
            committer: &reads.committer,
            offsets,
        }))
    }

    /// Records that the uncommitted offsets are now part of a transaction.
    pub(crate) fn mark_in_transaction(&mut self) {
        self.has_uncommitted = false;
    }

    /// Returns to the committed offsets in all assigned partitions. Call it after aborting a transaction.
    ///
    /// # Errors
    /// As [`Self::poll`].
    pub async fn rewind(&mut self) -> Result<(), ConsumeError> {
        let partitions: Vec<_> = self.assignment().map(|(topic, partition)| (topic.to_owned(), partition)).collect();
        let places = start_offsets::find(&self.client, &self.coordinator, &self.config, &partitions).await?;
        self.fetcher.assign(&places);
        (self.has_uncommitted, self.lost) = (false, false);
        Ok(())
    }

    /// Adds partitions that were created after [`Self::assign`]. Without a committed offset they begin at their first
    /// record, because all their records are newer than the consumer. The future can be dropped at any time.
    ///
    /// # Errors
    /// As [`Self::poll`].
    pub async fn assign_new(&mut self, partitions: &[(String, i32)]) -> Result<(), ConsumeError> {
        self.wait_for_assignment().await?;
        let places = start_offsets::find_added(&self.client, &self.coordinator, &self.config, partitions).await?;
        self.fetcher.add(&places);
        Ok(())
    }

    /// Continues a partition at this offset. It has no effect on a partition that is not assigned.
    pub fn seek(&mut self, topic: &str, partition: i32, offset: i64) {
        self.fetcher.seek(topic, partition, offset);
    }

    /// Returns the assigned partitions as of the last poll.
    pub fn assignment(&self) -> impl Iterator<Item = (&str, i32)> {
        self.fetcher.partitions()
    }

    /// Commits if automatic commits are enabled, and leaves the group so that other members take over immediately.
    ///
    /// # Errors
    /// As [`Self::commit`]. The consumer leaves the group in any case.
    pub async fn close(mut self) -> Result<(), ClientError> {
        let committed = if self.config.commit_interval.is_some() { self.commit().await } else { Ok(()) };
        self.leave().await;
        committed
    }

    /// Leaves the group without committing.
    pub async fn leave(self) {
        drop(self.poll_tracker);
        // This fails only if the task panicked.
        let _ = self.member.await;
    }
}
