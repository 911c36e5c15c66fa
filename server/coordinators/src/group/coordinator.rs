//! The entry point of the module, which routes each request to the shard of its group.

use std::sync::Arc;

use bytes::Bytes;
use tidemark_wire::own_topics::OFFSETS;
use tokio::sync::{oneshot, watch};

use super::{
    classic::Group,
    config::GroupConfig,
    consumer::{ConsumerGroupDescription, ConsumerHeartbeat, ConsumerHeartbeatResponse},
    context::GroupContext,
    error::GroupError,
    message::{
        CommitOffsets, FetchOffsets, FetchedOffsets, GroupDescription, Heartbeat, JoinError, JoinGroup, JoinResponse,
        LeavingMember, LeftMember, ListFilter, ListedGroup, PartitionResults, SyncGroup, SyncResponse,
    },
    shard::GroupShard,
};
use crate::{
    coordinator::{CoordinatorError, Shard, Shards},
    metadata::{Image, Topic},
    os::{clock::Clock, random::Random},
    partition::{AppendOptions, Partitions, VerifiedAt},
    set_aside::SetAside,
    tasks::{self, TaskKind},
};

/// The topic that holds groups and offsets.
pub const OFFSETS_TOPIC: &str = OFFSETS.name;

/// Groups and their offsets, for those partitions of [`OFFSETS_TOPIC`] that this broker leads. Every operation on a
/// group whose partition is led elsewhere is refused with [`GroupError::NotCoordinator`], and while it is loaded with
/// [`GroupError::CoordinatorLoadInProgress`].
#[derive(Debug)]
pub struct GroupCoordinator {
    pub(super) context: Arc<GroupContext>,
    random: Random,
    pub(super) shards: Shards<GroupShard>,
    set_aside: Arc<SetAside>,
}

impl GroupCoordinator {
    /// Creates the coordinator. It serves no group until [`Self::start`] is called.
    pub fn new(config: GroupConfig, partitions: Arc<Partitions>, clock: Clock, random: Random) -> Arc<Self> {
        let context = Arc::new(GroupContext::new(config, partitions.broker_id()));
        let set_aside = partitions.set_aside.clone();
        let shards = Shards::new(OFFSETS_TOPIC, context.clone(), context.limits(), partitions, clock);
        Arc::new(Self { context, random, shards, set_aside })
    }

    /// Runs the shards until `stop` is set. Call this once.
    pub fn start(self: &Arc<Self>, stop: watch::Receiver<bool>) {
        let coordinator = self.clone();
        tasks::spawn(TaskKind::Coordinator, async move { coordinator.shards.run(stop).await });
    }

    /// Applies a metadata change: tracks [`OFFSETS_TOPIC`] and deletes the offsets of deleted topics. Call this after
    /// the partitions have applied it.
    pub fn follow(&self, old: &Image, new: &Image) {
        self.context.follow(old, new);
        self.shards.follow(new);
        let shortened_ms = |topic: &Topic| topic.undo.shortening.map(|last| last.at_ms);
        for (former, present) in new.topic_changes(old) {
            let Some(former) = former else { continue };
            let is_deleted = present.is_none();
            if present.is_some_and(|present| shortened_ms(present) <= shortened_ms(former)) {
                continue;
            }
            for shard in self.shards.all() {
                let (topic, topic_id) = (former.name.clone(), former.id);
                let set_aside = self.set_aside.clone();
                shard.when_active(move |active, at| {
                    let positions = [active.positions_in(&topic), active.queue_positions_in(topic_id)].concat();
                    set_aside.keep_positions(topic_id, is_deleted, positions);
                    if is_deleted {
                        active.forget_topic(&topic, at);
                        active.forget_share_topic(topic_id, at);
                    }
                });
            }
        }
    }

    /// The partition of [`OFFSETS_TOPIC`] that a group belongs to; none before the topic is known here.
    pub fn partition_for(&self, group_id: &str) -> Option<i32> {
        self.shards.partition_for(group_id)
    }

    fn shard(&self, group_id: &str) -> Result<Arc<Shard<GroupShard>>, GroupError> {
        Ok(self.shards.of(group_id)?)
    }

    /// The shard for a membership request, which requires a non-empty group id.
    pub(super) fn named(&self, group_id: &str) -> Result<Arc<Shard<GroupShard>>, GroupError> {
        if group_id.is_empty() { Err(GroupError::InvalidGroupId) } else { self.shard(group_id) }
    }

    /// Handles JoinGroup and waits for the next generation. If the future is dropped, the member stays until its
    /// session expires, as in Kafka.
    ///
    /// # Errors
    /// See [`JoinError`].
    pub async fn join(&self, request: JoinGroup) -> Result<JoinResponse, JoinError> {
        let member_id = request.member_id.clone();
        let refused = |error| JoinError { error, member_id: member_id.clone() };
        let shard = self.named(&request.group_id).map_err(refused)?;
        Group::check_session_timeout(request.session_timeout_ms, &self.context).map_err(refused)?;
        let (sender, joined) = oneshot::channel();
        let new_id = || self.random.uuid().to_string();
        let among_consumers = shard.with(|active, at| {
            if active.has_consumers(&request.group_id) {
                return Some(active.join_consumers(request, new_id, at));
            }
            active.join(request, sender, new_id, at);
            None
        });
        if let Some(response) = among_consumers.map_err(refused)? {
            let (joined, done) = response?;
            return Self::once_written(&shard, done).await.map(|()| joined).map_err(refused);
        }
        joined.await.unwrap_or_else(|_| Err(refused(GroupError::NotCoordinator)))
    }

    pub(super) async fn once_written(
        shard: &Shard<GroupShard>,
        done: Option<oneshot::Receiver<()>>,
    ) -> Result<(), GroupError> {
        match done {
            Some(done) => shard.committed(done).await,
            None => Ok(()),
        }
    }

    /// Handles ConsumerGroupHeartbeat, generating a member id if the request has none.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn consumer_heartbeat(
        &self,
        mut request: ConsumerHeartbeat,
    ) -> Result<ConsumerHeartbeatResponse, GroupError> {
        if request.member_id.is_empty() {
            request.member_id = self.random.uuid().to_string();
        }
        let shard = self.named(&request.group_id)?;
        let (response, done) = shard.with(|active, at| active.consumer_heartbeat(request, at))??;
        Self::once_written(&shard, done).await.map(|()| response)
    }

    /// A consumer group and its members.
    ///
    /// # Errors
    /// [`GroupError::GroupIdNotFound`], for a classic group too.
    pub fn describe_consumer_group(&self, group_id: &str) -> Result<ConsumerGroupDescription, GroupError> {
        self.shard(group_id)?.with(|active, at| active.describe_consumers(group_id, at))?
    }

    /// Handles SyncGroup and waits for the leader's assignment.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn sync(&self, request: SyncGroup) -> Result<SyncResponse, GroupError> {
        let shard = self.named(&request.group_id)?;
        let (sender, synced) = oneshot::channel();
        shard.with(|active, at| active.sync(request, sender, at))?;
        synced.await.unwrap_or(Err(GroupError::NotCoordinator))
    }

    /// Keeps a member's session.
    ///
    /// # Errors
    /// See [`GroupError`]; with [`GroupError::RebalanceInProgress`] the session is kept as well.
    pub fn heartbeat(&self, request: &Heartbeat) -> Result<(), GroupError> {
        match self.named(&request.group_id)?.with(|active, at| active.heartbeat(request, at)) {
            // The member need not look for another coordinator. A later heartbeat is checked once the groups are
            // loaded.
            Err(GroupError::CoordinatorLoadInProgress) => Ok(()),
            response => response?,
        }
    }

    /// Removes members, and returns one result per member in request order.
    ///
    /// # Errors
    /// Fails if this broker cannot serve the group.
    pub fn leave(&self, group_id: &str, members: Vec<LeavingMember>) -> Result<Vec<LeftMember>, GroupError> {
        self.named(group_id)?.with(|active, at| active.leave(group_id, members, at))?
    }

    /// Stores offsets and waits until they are committed in [`OFFSETS_TOPIC`].
    ///
    /// # Errors
    /// An error rejects the whole commit. [`GroupError::GroupIdNotFound`] means that it names a generation of an
    /// unknown group, which is ILLEGAL_GENERATION before v9.
    pub async fn commit_offsets(&self, request: CommitOffsets) -> Result<PartitionResults, GroupError> {
        let shard = self.shard(&request.group_id)?;
        let (results, done) = shard.with(|active, at| active.commit(request, at))??;
        if let Some(done) = done {
            shard.committed(done).await??;
        }
        Ok(results)
    }

    /// Returns the guard for verifying a transaction before a group's offsets join it. See
    /// [`crate::partition::Partition::verify_transaction`].
    ///
    /// # Errors
    /// Fails if this broker cannot serve the group or the producer is fenced.
    pub fn verify_transaction(
        &self,
        group_id: &str,
        producer_id: i64,
        producer_epoch: i16,
    ) -> Result<Option<VerifiedAt>, GroupError> {
        Ok(self.named(group_id)?.with(|active, _| active.log.verify_transaction(producer_id, producer_epoch))??)
    }

    /// Writes a transaction marker to a partition of [`OFFSETS_TOPIC`]. The returned future resolves once the marker is
    /// committed and applied to the offsets.
    ///
    /// # Errors
    /// Fails without writing, for example if this broker does not coordinate the partition.
    pub fn end_transaction(
        &self,
        partition: i32,
        marker: &Bytes,
        options: &AppendOptions,
    ) -> Result<impl Future<Output = Result<(), GroupError>> + Send + 'static, GroupError> {
        let index = usize::try_from(partition).map_err(|_| GroupError::NotCoordinator)?;
        let shard = self.shards.all().get(index).cloned().ok_or(GroupError::NotCoordinator)?;
        let done = shard.with(|active, _| active.write_marker(marker, options))??;
        Ok(async move { shard.committed(done).await? })
    }

    /// Returns committed offsets. The offset is -1 if none was committed or the group does not exist.
    ///
    /// # Errors
    /// Fails if this broker cannot serve the group.
    pub fn fetch_offsets(&self, request: &FetchOffsets) -> Result<FetchedOffsets, GroupError> {
        self.shard(&request.group_id)?.with(|active, _| active.fetch(request))?
    }

    /// Returns a [`Self::fetch_offsets`] for these groups that fails where another broker may have taken over. A consumer
    /// would otherwise repeat records whose offsets it has committed there.
    #[doc(hidden)]
    pub async fn confirm(
        &self,
        group_ids: &[&str],
    ) -> impl Fn(&FetchOffsets) -> Result<FetchedOffsets, GroupError> + use<'_> {
        let partitions = group_ids.iter().filter_map(|id| self.shards.partition_for(id)).collect();
        let unconfirmed = self.shards.unconfirmed(partitions).await;
        move |request| match self.shards.partition_for(&request.group_id) {
            Some(partition) if unconfirmed.contains(&partition) => Err(CoordinatorError::NotCoordinator.into()),
            _ => self.fetch_offsets(request),
        }
    }

    /// Deletes offsets of topics that the group does not subscribe to.
    ///
    /// # Errors
    /// Fails without deleting if the group does not exist or has members whose protocol type is not `consumer`.
    pub async fn delete_offsets(
        &self,
        group_id: &str,
        topics: Vec<(String, Vec<i32>)>,
    ) -> Result<PartitionResults, GroupError> {
        let shard = self.shard(group_id)?;
        let (results, done) = shard.with(|active, at| active.delete_offsets(group_id, topics, at))??;
        if let Some(done) = done {
            shard.committed(done).await?;
        }
        Ok(results)
    }

    /// A group and its members.
    ///
    /// # Errors
    /// [`GroupError::GroupIdNotFound`] where Kafka shows a dead group (and below v6 no error).
    pub fn describe(&self, group_id: &str) -> Result<GroupDescription, GroupError> {
        self.shard(group_id)?.with(|active, _| active.describe(group_id))?
    }

    /// Groups coordinated here.
    ///
    /// # Errors
    /// [`GroupError::CoordinatorLoadInProgress`] while any is being loaded.
    pub fn list(&self, filter: &ListFilter) -> Result<Vec<ListedGroup>, GroupError> {
        let is_one_of = |names: &[String], name: &str| {
            names.is_empty() || names.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
        };
        let is_wanted =
            |group: &ListedGroup| is_one_of(&filter.states, group.state) && is_one_of(&filter.types, group.group_type);
        let mut listed = Vec::new();
        for shard in self.shards.all() {
            match shard.with(|active, _| active.list().filter(is_wanted).collect::<Vec<_>>()) {
                Ok(groups) => listed.extend(groups),
                Err(GroupError::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(listed)
    }

    /// Deletes an empty group and its offsets.
    ///
    /// # Errors
    /// Returns [`GroupError::NonEmptyGroup`], [`GroupError::GroupIdNotFound`] or the error of the write.
    pub async fn delete_group(&self, group_id: &str) -> Result<(), GroupError> {
        let shard = self.shard(group_id)?;
        let done = shard.with(|active, at| active.delete_group(group_id, at))??;
        shard.committed(done).await
    }

    /// The coordinator's settings.
    pub fn config(&self) -> &GroupConfig {
        &self.context
    }
}
