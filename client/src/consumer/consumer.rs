//! What the user of a group's member holds: polls, commits, closes. Not here: the group (`member`).

use std::{future::pending, sync::Arc, time::Duration};

use futures_util::FutureExt;
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, sleep_until, timeout},
};

use super::{
    ConsumerConfig, beginning,
    fetching::Fetching,
    manual,
    member::Member,
    standing::{Assignment, Attendant, Standing},
};
use crate::{
    Client, ClientError, ConsumeError, Fetched, KafkaError,
    admin::{CommittedOffset, Committer, commit_offsets},
    coordinator::Coordinator,
    error::Subject,
    retry::after,
    tasks,
};

/// How long reading waits for a coordinator that does not answer.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(3);

/// A member of a group. It joins at once, and keeps its place as long as it is polled.
///
/// Who polls again has done with what came before: that is what is committed, so a record is read once or, where a member
/// dies between two commits, again, and never left out.
///
/// Dropped without [`Self::close`], it leaves the group and commits nothing more.
#[derive(Debug)]
pub struct Consumer {
    client: Client,
    config: Arc<ConsumerConfig>,
    coordinator: Arc<Coordinator>,
    standing: watch::Receiver<Standing>,
    attendant: Attendant,
    member: JoinHandle<()>,
    /// What is read; the member may know already that it ends.
    reads: Option<Arc<Assignment>>,
    fetching: Fetching,
    commit_at: Instant,
    /// Records were given whose offsets are neither committed nor in a transaction.
    owes: bool,
    /// The group went on before they were: others read these records again.
    lost: bool,
}

/// Offsets that somebody else may commit, and how.
pub(crate) struct Given<'a> {
    pub(crate) coordinator: &'a Coordinator,
    pub(crate) group: &'a str,
    /// In whose name.
    pub(crate) who: &'a Committer,
    pub(crate) offsets: Vec<(String, i32, i64)>,
}

impl Consumer {
    /// Joins the group in the background, for these topics. One that does not exist yet is read once it does.
    pub fn subscribe<T: Into<String>>(
        client: Client,
        topics: impl IntoIterator<Item = T>,
        config: ConsumerConfig,
    ) -> Self {
        let topics = topics.into_iter().map(Into::into).collect();
        Self::start(client, topics, config, |member| tasks::spawn(member.run()))
    }

    /// Reads the given partitions from the group's committed offsets, without joining the group. The coordinator accepts
    /// the commits of such a consumer only while the group has no members.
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
        let (joining, standing) = watch::channel(Standing::Joining);
        let (attendant, attention) = Attendant::new();
        let member = Member {
            client: client.clone(),
            coordinator: Arc::clone(&coordinator),
            config: Arc::clone(&config),
            topics,
            member_id: String::new(),
            standing: joining,
            attention,
        };
        let fetching = Fetching::new(client.clone(), config.limits.clone(), config.offset_reset);
        let member = spawn(member);
        let (reads, commit_at, owes, lost) = (None, Instant::now(), false, false);
        Self { client, config, coordinator, standing, attendant, member, reads, fetching, commit_at, owes, lost }
    }

    /// The next records of one partition; None if none came in `wait_max`. Partitions come and go meanwhile, with the group.
    /// Dropping the future loses nothing.
    ///
    /// # Errors
    /// The group does not take the consumer, which then is at its end: make another. Or records cannot be read: the position stays,
    /// and [`Self::seek`] can pass them over. What can pass is waited for and no error.
    pub async fn poll(&mut self, wait_max: Duration) -> Result<Option<Fetched>, ConsumeError> {
        let _polling = self.attendant.poll();
        let deadline = after(wait_max);
        loop {
            self.follow_group().await?;
            let commit_at = self.commit_if_due().await;
            tokio::select! {
                biased;
                Ok(()) = self.standing.changed() => {}
                fetched = self.fetching.next() => {
                    let fetched = fetched?;
                    self.owes = true;
                    return Ok(Some(fetched));
                }
                () = sleep_until(deadline) => return Ok(None),
                () = sleep_until(commit_at) => {}
            }
        }
    }

    /// Returns more records if they have already arrived. Unlike [`Self::poll`], it never waits, commits or gives up
    /// partitions, so the caller can collect several results before it processes them.
    ///
    /// # Errors
    /// The records cannot be read. The position stays.
    pub fn poll_buffered(&mut self) -> Result<Option<Fetched>, ConsumeError> {
        let fetched = self.fetching.next().now_or_never().transpose()?;
        self.owes |= fetched.is_some();
        Ok(fetched)
    }

    /// Takes back the records of the last poll from `offset` on. They are not committed, and the next poll returns them.
    pub fn put_back(&mut self, fetched: Fetched, offset: i64) {
        self.fetching.put_back(fetched, offset);
    }

    /// Waits until the consumer has an assignment, which may be empty. The future can be dropped at any time.
    ///
    /// # Errors
    /// The group has rejected the consumer.
    pub async fn wait_for_assignment(&mut self) -> Result<(), ConsumeError> {
        let _polling = self.attendant.poll();
        while self.reads.is_none() {
            self.follow_group().await?;
            if self.reads.is_none() && self.standing.changed().await.is_err() {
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
                Ok(()) = self.standing.changed() => {}
                () = sleep_until(commit_at) => {}
            }
        }
        pending().await
    }

    /// Whether the group has rejected the consumer, so that every further poll fails.
    pub fn has_failed(&self) -> bool {
        matches!(*self.standing.borrow(), Standing::Failed(_))
    }

    /// Fetches and commits through another client of the same cluster, for example one with a renewed token. The
    /// group membership stays with the first client, so there is no rebalance.
    pub fn switch_client(&mut self, client: Client) {
        self.coordinator = Arc::new(Coordinator::of_group(client.cluster(), &self.config.group));
        self.fetching.switch_client(client.clone());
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

    /// Reads what the member reads.
    async fn follow_group(&mut self) -> Result<(), ConsumeError> {
        let standing = self.standing.borrow_and_update().clone();
        match standing {
            Standing::Failed(error) => return Err(error),
            Standing::Joining => self.let_go(),
            Standing::Ending(assignment) => {
                if self.reads.is_some() {
                    if self.config.commit_interval.is_some() {
                        self.commit_by_itself().await;
                    }
                    self.let_go();
                }
                self.attendant.release(assignment.who.generation);
            }
            Standing::Reading(assignment) => {
                if self.reads.as_ref() != Some(&assignment) {
                    self.let_go();
                    self.fetching.assign(&assignment.places);
                    self.reads = Some(assignment);
                }
            }
        }
        Ok(())
    }

    fn let_go(&mut self) {
        self.lost |= std::mem::take(&mut self.owes);
        self.reads = None;
        self.fetching.assign(&[]);
    }

    /// What goes wrong is told by the group, or mended by the next commit.
    async fn commit_by_itself(&mut self) {
        if let Err(error) = self.commit().await {
            tracing::warn!(group = self.config.group, %error, "not committed");
        }
    }

    /// Commits everything that [`Self::poll`] has given.
    ///
    /// # Errors
    /// What the coordinator refuses. UNKNOWN_MEMBER_ID (25) and ILLEGAL_GENERATION (22): others have the partitions by now, and read
    /// again what was not committed.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        self.commit_at = after(self.config.commit_interval.unwrap_or_default());
        let places = self.fetching.uncommitted().into_iter();
        let offsets: Vec<_> =
            places.map(|(topic, partition, offset)| CommittedOffset::new(topic, partition, offset)).collect();
        if !offsets.is_empty() {
            self.commit_offsets(&offsets).await?;
            self.owes = false;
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
        let outcomes = commit_offsets(&self.coordinator, group, &reads.who, offsets).await?;
        let mut committed = Ok(());
        for (offset, (_, _, outcome)) in offsets.iter().zip(outcomes) {
            match outcome {
                Ok(()) => self.fetching.committed(&offset.topic, offset.partition, offset.offset),
                Err(error) => committed = Err(error),
            }
        }
        committed
    }

    /// What was given and is not committed; None: nothing.
    ///
    /// # Errors
    /// ILLEGAL_GENERATION (22): others read some of it again, until [`Self::rewind`].
    pub(crate) fn given(&self) -> Result<Option<Given<'_>>, ClientError> {
        let (coordinator, group) = (&*self.coordinator, self.config.group.as_str());
        if self.lost {
            let error = KafkaError::new(KafkaError::ILLEGAL_GENERATION);
            return Err(ClientError::kafka(Subject::Named(format!("group {group}")), error));
        }
        let Some(reads) = &self.reads else { return Ok(None) };
        let offsets = self.fetching.uncommitted();
        Ok((!offsets.is_empty()).then_some(Given { coordinator, group, who: &reads.who, offsets }))
    }

    /// What was given is in a transaction.
    pub(crate) fn entrusted(&mut self) {
        self.owes = false;
    }

    /// Goes back to where the group is in all partitions that it reads: after a transaction with its offsets was aborted.
    ///
    /// # Errors
    /// As [`Self::poll`].
    pub async fn rewind(&mut self) -> Result<(), ConsumeError> {
        let partitions: Vec<_> = self.assignment().map(|(topic, partition)| (topic.to_owned(), partition)).collect();
        let places = beginning::find(&self.client, &self.coordinator, &self.config, &partitions).await?;
        self.fetching.assign(&places);
        (self.owes, self.lost) = (false, false);
        Ok(())
    }

    /// Goes on at this offset of a partition, whether it was given before or not; nothing if another member reads it.
    pub fn seek(&mut self, topic: &str, partition: i32, offset: i64) {
        self.fetching.seek(topic, partition, offset);
    }

    /// The topics and partitions that it read when it was last polled.
    pub fn assignment(&self) -> impl Iterator<Item = (&str, i32)> {
        self.fetching.partitions()
    }

    /// Commits what was given, unless only [`Self::commit`] shall do that, and leaves the group: others take over at once.
    ///
    /// # Errors
    /// As [`Self::commit`]; it has left all the same.
    pub async fn close(mut self) -> Result<(), ClientError> {
        let committed = if self.config.commit_interval.is_some() { self.commit().await } else { Ok(()) };
        self.leave().await;
        committed
    }

    /// Leaves the group without committing.
    pub async fn leave(self) {
        drop(self.attendant);
        // the task's own panic is all that can fail here
        let _ = self.member.await;
    }
}
