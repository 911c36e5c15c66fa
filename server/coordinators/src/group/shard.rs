//! An active shard of the group coordinator, with its groups, waiting requests and log. Everything here runs under the
//! shard's lock and must not block.

use std::{collections::HashMap, sync::Arc};

use tidemark_record::{BatchHeader, Record};
use tokio::sync::oneshot;

use super::{
    classic::{CurrentTime, DelayedResponse, Effects, Group, Step, Store, Token},
    consumer,
    context::GroupContext,
    error::GroupError,
    groups::{GroupEntry, Groups},
    kind::GroupKind,
    load::LoadState,
    message::{
        CommitOffsets, FetchOffsets, FetchedOffsets, GroupDescription, Heartbeat, JoinError, JoinGroup, JoinResponse,
        LeavingMember, LeftMember, ListedGroup, PartitionResults, SyncGroup, SyncResponse, TopicCommit,
    },
    pending_write::{GroupWrite, offset_record},
    record::{OffsetCommitValue, RecordError, RecordKey},
};
use crate::coordinator::{self, ShardLog, StateMachine};

/// Sends the response to a waiting JoinGroup request.
pub(super) type JoinSender = oneshot::Sender<Result<JoinResponse, JoinError>>;
/// Sends the response to a waiting SyncGroup request.
pub(super) type SyncSender = oneshot::Sender<Result<SyncResponse, GroupError>>;

/// The immediate results of an offset commit, and the write to wait for, if any.
pub(super) type PendingCommit = (PartitionResults, Option<oneshot::Receiver<Result<(), GroupError>>>);

#[derive(Debug)]
enum Waiter {
    Join(JoinSender),
    Sync(SyncSender),
}

/// A loaded shard. Dropping it fails all waiting requests with NOT_COORDINATOR.
#[derive(Debug)]
pub(super) struct GroupShard {
    pub(super) groups: Groups,
    pub(super) log: ShardLog<Self>,
    waiting: HashMap<Token, Waiter>,
    next_token: u64,
    /// The time of the next check for expired offsets.
    pub(super) retention_ms: u64,
}

/// The context of an operation.
pub(super) type OperationContext<'a> = coordinator::OperationContext<'a, GroupContext>;

impl GroupShard {
    /// Runs a step on a classic group and carries out its effects. Returns `None` if there is no such group.
    pub(super) fn step<R>(
        &mut self,
        id: &str,
        at: OperationContext<'_>,
        act: impl FnOnce(&mut Group, &mut Step<'_>) -> R,
    ) -> Option<R> {
        let mut effects = Effects::default();
        let OperationContext { now, config } = at;
        let Some(GroupEntry { group: GroupKind::Classic(group), .. }) = self.groups.get_mut(id) else { return None };
        let result = act(group, &mut Step { now, config, out: &mut effects });
        loop {
            effects.responses.drain(..).for_each(|response| self.response(response));
            let stores = std::mem::take(&mut effects.stores);
            if stores.is_empty() {
                break;
            }
            for store in stores {
                let (store_id, stored) = (store.id, self.write_group(id, &store, now));
                let group = self.groups.get_mut(id).map(|entry| &mut entry.group);
                if let (Err(error), Some(GroupKind::Classic(group))) = (stored, group) {
                    group.stored(store_id, Err(error), &mut Step { now, config, out: &mut effects });
                }
            }
        }
        self.groups.note(id);
        Some(result)
    }

    fn write_group(&mut self, id: &str, store: &Store, now: CurrentTime) -> Result<(), GroupError> {
        let record = RecordKey::of_group(id).and_then(|key| Ok((key, Some(store.value.encode()?))));
        let record = record.map_err(|error| {
            tracing::warn!(group = id, %error, "cannot encode a group record");
            GroupError::Unknown
        })?;
        let what = GroupWrite::Group { group_id: id.into(), id: store.id };
        self.log.append(now.wall_ms, &[record], what)?;
        if let Some(entry) = self.groups.get_mut(id) {
            entry.is_written = true;
        }
        Ok(())
    }

    fn response(&mut self, response: DelayedResponse) {
        // The receiver may have been dropped.
        match response {
            DelayedResponse::Join(token, response) => {
                if let Some(Waiter::Join(sender)) = self.waiting.remove(&token) {
                    let _ = sender.send(response);
                }
            }
            DelayedResponse::Sync(token, response) => {
                if let Some(Waiter::Sync(sender)) = self.waiting.remove(&token) {
                    let _ = sender.send(response);
                }
            }
        }
    }

    /// All types of groups have one namespace, and a share group never changes its type.
    fn refuse_share_group(&self, id: &str, error: GroupError) -> Result<(), GroupError> {
        if matches!(self.groups.get(id), Some(GroupEntry { group: GroupKind::Share(_), .. })) {
            Err(error)
        } else {
            Ok(())
        }
    }

    fn wait(&mut self, waiter: Waiter) -> Token {
        self.next_token += 1;
        self.waiting.insert(Token(self.next_token), waiter);
        Token(self.next_token)
    }

    /// See [`Group::join`]. A member without an id makes the group. Not for a group that [has
    /// consumers](Self::has_consumers).
    pub fn join(
        &mut self,
        request: JoinGroup,
        sender: JoinSender,
        new_id: impl FnOnce() -> String,
        at: OperationContext<'_>,
    ) {
        let id = request.group_id.clone();
        let checked = self
            .displace_queue(&id, at)
            .and_then(|()| self.refuse_share_group(&id, GroupError::InconsistentGroupProtocol));
        if let Err(error) = checked.and_then(|()| self.become_classic(&id, at)) {
            let _ = sender.send(Err(error.into()));
            return;
        }
        if request.member_id.is_empty() {
            self.groups.get_or_make(&id, at.now);
        } else if self.groups.get(&id).is_none() {
            let refused = JoinError { error: GroupError::UnknownMemberId, member_id: request.member_id };
            let _ = sender.send(Err(refused));
            return;
        }
        let token = self.wait(Waiter::Join(sender));
        self.step(&id, at, |group, step| group.join(request, token, new_id, step));
    }

    /// See [`Group::sync`].
    pub fn sync(&mut self, request: SyncGroup, sender: SyncSender, at: OperationContext<'_>) {
        let id = request.group_id.clone();
        let refused = match self.groups.get(&id).map(|entry| &entry.group) {
            None | Some(GroupKind::Share(_) | GroupKind::Streams(_)) => Some(Err(GroupError::UnknownMemberId)),
            Some(GroupKind::Classic(_)) => None,
            Some(GroupKind::Consumer(_)) => {
                let synced = self.change(&id, at, |group, step| group.classic_sync(request.clone(), step));
                Some(synced.map(|(synced, _)| synced))
            }
        };
        if let Some(response) = refused {
            let _ = sender.send(response);
            return;
        }
        let token = self.wait(Waiter::Sync(sender));
        self.step(&id, at, |group, step| group.sync(request, token, step));
    }

    /// See [`Group::heartbeat`].
    pub fn heartbeat(&mut self, request: &Heartbeat, at: OperationContext<'_>) -> Result<(), GroupError> {
        if let Some(GroupEntry { group: GroupKind::Consumer(_), .. }) = self.groups.get(&request.group_id) {
            let result = self.change(&request.group_id, at, |group, step| Ok(group.classic_heartbeat(request, step)));
            return result.and_then(|(response, _)| response);
        }
        let response = self.step(&request.group_id, at, |group, step| group.heartbeat(request, step));
        response.unwrap_or(Err(GroupError::UnknownMemberId))
    }

    /// See [`Group::leave`].
    pub fn leave(
        &mut self,
        id: &str,
        members: Vec<LeavingMember>,
        at: OperationContext<'_>,
    ) -> Result<Vec<LeftMember>, GroupError> {
        self.refuse_share_group(id, GroupError::UnknownMemberId)?;
        if self.is_streams_group(id) {
            return Err(GroupError::UnknownMemberId);
        }
        if self.groups.get(id).is_none() {
            let unknown = |LeavingMember { member_id, group_instance_id, .. }| LeftMember {
                member_id,
                group_instance_id,
                error: Some(GroupError::UnknownMemberId),
            };
            return Ok(members.into_iter().map(unknown).collect());
        }
        if let Some(GroupEntry { group: GroupKind::Consumer(_), .. }) = self.groups.get(id) {
            return self.change(id, at, |group, step| Ok(group.classic_leave(members, step))).map(|(left, _)| left);
        }
        let left = self.step(id, at, |group, step| group.leave(members, step));
        left.unwrap_or(Err(GroupError::CoordinatorNotAvailable))
    }

    /// Writes offsets; they are seen once they are committed.
    pub fn commit(&mut self, request: CommitOffsets, at: OperationContext<'_>) -> Result<PendingCommit, GroupError> {
        self.displace_queue(&request.group_id, at)?;
        match self.groups.get(&request.group_id).map(|entry| &entry.group) {
            Some(GroupKind::Share(_)) => return Err(GroupError::GroupIdNotFound),
            Some(GroupKind::Consumer(group)) => group.check_commit(&request, at.config.offset_metadata_bytes_max)?,
            Some(GroupKind::Streams(group)) => group.check_commit(&request)?,
            Some(GroupKind::Classic(_)) | None => {}
        }
        let CommitOffsets { group_id, generation_id, member_id, group_instance_id, transaction, .. } = &request;
        if self.groups.get(group_id).is_none() && *generation_id >= 0 {
            return Err(GroupError::GroupIdNotFound);
        }
        // The broker could not load more offsets than its memory holds. Clients retry after this error.
        if tidemark_system::memory::is_exhausted()
            && self.groups.get(group_id).is_none_or(|entry| entry.offsets.would_grow(&request.topics))
        {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        self.groups.get_or_make(group_id, at.now);
        let instance_id = group_instance_id.as_deref();
        let checked = self.step(group_id, at, |group, step| match transaction {
            Some(_) => group.check_transactional_commit(member_id, instance_id, *generation_id),
            None => group.check_commit(member_id, instance_id, *generation_id, step),
        });
        checked.unwrap_or(Ok(()))?;
        self.write_offsets(request, at)
    }

    /// Writes offsets without asking who commits them.
    pub(super) fn write_offsets(
        &mut self,
        request: CommitOffsets,
        at: OperationContext<'_>,
    ) -> Result<PendingCommit, GroupError> {
        let CommitOffsets { group_id, retention_time_ms, topics, transaction, .. } = request;
        let expire_ms = retention_time_ms.map(|ms| at.now.wall_ms.saturating_add(ms));
        let (results, offsets) = split_commit(topics, expire_ms, at);
        if offsets.is_empty() {
            return Ok((results, None));
        }
        let record = |(topic, partition, value): &(String, i32, OffsetCommitValue)| {
            offset_record(&group_id, topic, *partition, Some(value))
        };
        let records: Result<Vec<_>, _> = offsets.iter().map(record).collect();
        let records = records.map_err(|_| GroupError::Unknown)?;
        let keys: Vec<(String, i32)> =
            offsets.iter().map(|(topic, partition, _)| (topic.clone(), *partition)).collect();
        let (done, receiver) = oneshot::channel();
        let producer_id = transaction.map(|transaction| transaction.producer_id);
        let what = GroupWrite::Offsets { group_id: group_id.as_str().into(), producer_id, offsets, done };
        match transaction {
            Some(transaction) => self.append_in(transaction, &records, what, at)?,
            None => self.log.append(at.now.wall_ms, &records, what)?,
        }
        // A group without members exists only because it has records.
        let entry = self.groups.get_or_make(&group_id, at.now);
        entry.is_written = true;
        keys.iter().for_each(|(topic, partition)| entry.offsets.begin(topic, *partition));
        Ok((results, Some(receiver)))
    }

    /// Returns committed offsets.
    pub fn fetch(&self, request: &FetchOffsets) -> Result<FetchedOffsets, GroupError> {
        let (member_id, epoch) = (request.member_id.as_deref(), request.member_epoch);
        match self.groups.get(&request.group_id).map(|entry| &entry.group) {
            Some(GroupKind::Consumer(group)) => group.check_fetch(member_id, epoch)?,
            Some(GroupKind::Streams(group)) => group.check_fetch(member_id, epoch)?,
            _ => {}
        }
        let nothing = super::offset_store::GroupOffsets::default();
        let offsets = self.groups.get(&request.group_id).map_or(&nothing, |entry| &entry.offsets);
        let stable = request.require_stable;
        let Some(topics) = &request.topics else { return Ok(offsets.fetch_all(stable)) };
        let of_topic = |requested: &super::message::TopicFetch| {
            let fetch = |partition: &i32| offsets.fetch(&requested.topic, requested.topic_id, *partition, stable);
            (requested.topic.clone(), requested.partitions.iter().map(fetch).collect())
        };
        Ok(topics.iter().map(of_topic).collect())
    }

    /// A classic group and its members.
    pub fn describe(&self, id: &str) -> Result<GroupDescription, GroupError> {
        match self.groups.get(id) {
            Some(GroupEntry { group: GroupKind::Classic(group), .. }) => Ok(group.described()),
            _ => Err(GroupError::GroupIdNotFound),
        }
    }

    /// All groups.
    pub fn list(&self) -> impl Iterator<Item = ListedGroup> {
        self.groups.iter().map(|(_, entry)| entry.group.listed())
    }

    /// A group's entry, for administrative operations.
    pub(super) fn entry(&mut self, id: &str) -> Option<&mut GroupEntry> {
        self.groups.get_mut(id)
    }
}

#[deny(clippy::missing_trait_methods)]
impl StateMachine for GroupShard {
    const NAME: &'static str = "groups";
    type Config = GroupContext;
    type Error = GroupError;
    type LoadState = LoadState;
    type WriteContent = GroupWrite;

    fn load(loading: &mut LoadState, batch: &BatchHeader, record: &Record<'_>) -> Result<(), RecordError> {
        loading.take(batch, record)
    }

    fn begin(loading: LoadState, log: ShardLog<Self>, at: OperationContext<'_>) -> Self {
        let groups = loading.finish(log.partition_index(), at.now);
        let retention_ms = at.now.mono_ms + at.config.retention_check_interval_ms;
        let mut active = Self { groups, log, waiting: HashMap::new(), next_token: 0, retention_ms };
        let ids: Vec<Arc<str>> = active.groups.iter().map(|(id, _)| id.clone()).collect();
        for id in ids {
            active.step(&id, at, Group::begin);
            active.step_consumers(&id, at, consumer::Group::begin);
            active.tick_share(&id, at);
            active.tick_streams(&id, at);
        }
        active
    }

    fn settle(&mut self, what: GroupWrite, at: OperationContext<'_>) {
        match what {
            GroupWrite::Group { group_id, id } => {
                self.step(&group_id, at, |group, step| group.stored(id, Ok(()), step));
            }
            GroupWrite::Consumers { done } => drop(done.send(())),
            GroupWrite::Offsets { group_id, producer_id, offsets, done } => {
                let entry = self.groups.get_or_make(&group_id, at.now);
                entry.is_written = true;
                for (topic, partition, value) in offsets {
                    entry.offsets.settle(producer_id, &topic, partition, value);
                }
                if let Some(producer_id) = producer_id {
                    self.groups.note_transaction(producer_id, &group_id);
                }
                let _ = done.send(Ok(()));
            }
            GroupWrite::Accepted { group_id, key, producer_id, done } => {
                self.accepted_written(&group_id, key, Some(producer_id));
                let _ = done.send(Ok(()));
            }
            GroupWrite::Marker { producer_id, committed, done } => {
                self.groups.end_transaction(producer_id, committed);
                let _ = done.send(Ok(()));
            }
            GroupWrite::Tombstones { group_id, offsets, with_group, done } => {
                if let Some(entry) = self.groups.get_mut(&group_id) {
                    offsets.iter().for_each(|(topic, partition)| entry.offsets.load(topic, *partition, None));
                }
                if with_group {
                    self.groups.remove(&group_id);
                }
                if let Some(done) = done {
                    let _ = done.send(());
                }
            }
        }
    }

    fn refused(&mut self, what: GroupWrite, error: GroupError, _: OperationContext<'_>) {
        match what {
            GroupWrite::Offsets { group_id, offsets, done, .. } => {
                if let Some(entry) = self.groups.get_mut(&group_id) {
                    offsets.iter().for_each(|(topic, partition, _)| entry.offsets.roll_back(topic, *partition));
                }
                let _ = done.send(Err(error));
            }
            GroupWrite::Accepted { group_id, key, done, .. } => {
                self.accepted_written(&group_id, key, None);
                let _ = done.send(Err(error));
            }
            GroupWrite::Marker { done, .. } => drop(done.send(Err(error))),
            // These writes have no producer id, so the log never rejects them later.
            GroupWrite::Group { .. } | GroupWrite::Consumers { .. } | GroupWrite::Tombstones { .. } => {}
        }
    }

    fn due_ms(&self) -> u64 {
        self.groups.due_ms().min(self.retention_ms)
    }

    fn tick(&mut self, at: OperationContext<'_>, expiry_ms: i64) {
        for id in self.groups.due_by(at.now.mono_ms) {
            self.step(&id, at, Group::tick);
            self.step_consumers(&id, at, consumer::Group::tick);
            self.tick_share(&id, at);
            self.tick_streams(&id, at);
        }
        if self.retention_ms <= at.now.mono_ms {
            self.expire(at, expiry_ms);
        }
    }
}

/// Splits an offset commit into the immediate result for each partition and the offsets to write.
fn split_commit(
    topics: Vec<TopicCommit>,
    expire_ms: Option<i64>,
    at: OperationContext<'_>,
) -> (PartitionResults, Vec<(String, i32, OffsetCommitValue)>) {
    let (mut results, mut offsets) = (Vec::with_capacity(topics.len()), Vec::new());
    for TopicCommit { topic, topic_id, partitions } in topics {
        let mut of_topic = Vec::with_capacity(partitions.len());
        for commit in partitions {
            if commit.exceeds(at.config.offset_metadata_bytes_max) {
                of_topic.push((commit.partition, Err(GroupError::OffsetMetadataTooLarge)));
                continue;
            }
            let metadata = commit.metadata.unwrap_or_default();
            let (offset, leader_epoch, commit_ms) = (commit.offset, commit.leader_epoch, at.now.wall_ms);
            let value = OffsetCommitValue { offset, leader_epoch, metadata, commit_ms, expire_ms, topic_id };
            offsets.push((topic.clone(), commit.partition, value));
            of_topic.push((commit.partition, Ok(())));
        }
        results.push((topic, of_topic));
    }
    (results, offsets)
}
