//! Runs the requests of share groups on their shard, and writes what they change.

use std::sync::Arc;

use tidemark_wire::{
    queue::{CREATE, QueueState, STORE, UpdateQueueStateRequest},
    undo::GroupPosition,
};
use tokio::sync::oneshot;
use uuid::Uuid;

use super::{
    ShareSettings,
    group::{Group, PartitionId, StoredStart},
    members::{Assignment, ShareHeartbeat, ShareMember},
    record::ShareKey,
};
use crate::group::{
    GroupCoordinator, GroupError,
    groups::GroupEntry,
    kind::GroupKind,
    pending_write::GroupWrite,
    shard::{GroupShard, OperationContext},
};

/// The states that a step replaces or deletes.
type States = Vec<(PartitionId, Option<QueueState>)>;
type Step<'a> = &'a mut (dyn FnMut(&mut Group, OperationContext<'_>) -> Result<States, GroupError> + Send);

impl GroupShard {
    /// Runs a step, and returns the write to wait for. A change of the membership that cannot be appended now goes with
    /// the next write.
    fn step_share(
        &mut self,
        id: &str,
        creates: bool,
        step: Step<'_>,
        at: OperationContext<'_>,
    ) -> Result<Option<oneshot::Receiver<()>>, GroupError> {
        if creates && self.groups.get(id).is_none() {
            let mut group = Group::new(id);
            group.raise_epoch();
            group.records(&[]).map_err(|_| GroupError::InvalidGroupId)?;
            self.groups.insert(id, GroupEntry::new(GroupKind::Share(group), Default::default(), true));
            at.config.has_share_groups.notify_one();
        }
        let Some(GroupEntry { group: GroupKind::Share(group), .. }) = self.groups.get_mut(id) else {
            return Err(GroupError::GroupIdNotFound);
        };
        if group.is_dead {
            self.groups.note(id);
            return Err(GroupError::CoordinatorNotAvailable);
        }
        let written = step(group, at).and_then(|states| {
            let records = group.records(&states).map_err(|_| GroupError::Unknown)?;
            if records.is_empty() {
                return Ok(None);
            }
            let (done, receiver) = oneshot::channel();
            self.log.append(at.now.wall_ms, &records, GroupWrite::Consumers { done })?;
            group.unwritten.clear();
            for (id, state) in states {
                for key in group.superseded(id, state.as_ref()) {
                    group.accepted.remove(&key);
                }
                match state {
                    Some(state) => group.states.insert(id, state),
                    None => group.states.remove(&id),
                };
            }
            Ok(Some(receiver))
        });
        self.groups.note(id);
        written
    }

    /// Runs the timers of a group, if it is a share group.
    pub(in crate::group) fn tick_share(&mut self, id: &str, at: OperationContext<'_>) {
        let step: Step<'_> = &mut |group, at| {
            at.config.has_share_groups.notify_one();
            group.tick(at);
            Ok(States::new())
        };
        // The log reports its refusals.
        let _ = self.step_share(id, false, step, at);
    }

    /// Returns the states of all queues in a topic.
    pub(in crate::group) fn queue_positions_in(&self, topic_id: Uuid) -> Vec<GroupPosition> {
        let mut positions = Vec::new();
        for (id, entry) in self.groups.iter() {
            let GroupKind::Share(group) = &entry.group else { continue };
            for start in group.starts().iter().filter(|start| start.id.0 == topic_id) {
                let state = group.with_accepted(start.id, &group.states[&start.id]);
                positions.extend(state.map(|state| GroupPosition {
                    group: id.to_string(),
                    partition: start.id.1,
                    offset: state.state.start_offset(),
                    state: state.encode().into(),
                    ..Default::default()
                }));
            }
        }
        positions
    }

    /// Deletes the states of a deleted topic.
    pub(in crate::group) fn forget_share_topic(&mut self, topic_id: Uuid, at: OperationContext<'_>) {
        for (id, starts) in self.share_groups() {
            let states: States =
                starts.iter().filter(|start| start.id.0 == topic_id).map(|start| (start.id, None)).collect();
            // A state that remains is never read, and goes with its group.
            let _ = self.step_share(&id, false, &mut |_, _| Ok(states.clone()), at);
        }
    }

    fn share_groups(&self) -> Vec<(Arc<str>, Vec<StoredStart>)> {
        let starts = |(id, entry): (&Arc<str>, &GroupEntry)| match &entry.group {
            GroupKind::Share(group) => Some((id.clone(), group.starts())),
            _ => None,
        };
        self.groups.iter().filter_map(starts).collect()
    }
}

impl GroupCoordinator {
    pub(super) async fn change_share(&self, id: &str, creates: bool, step: Step<'_>) -> Result<(), GroupError> {
        let shard = self.named(id)?;
        let done = shard.with(|active, at| active.step_share(id, creates, step, at))??;
        Self::once_written(&shard, done).await
    }

    pub(super) fn read_share<T>(&self, id: &str, read: fn(&Group) -> T) -> Result<T, GroupError> {
        self.named(id)?.with(|active, _| match active.groups.get(id) {
            Some(GroupEntry { group: GroupKind::Share(group), .. }) => Ok(read(group)),
            _ => Err(GroupError::GroupIdNotFound),
        })?
    }

    /// Handles ShareGroupHeartbeat. Returns the member's epoch, and its assignment unless it knows that already.
    #[doc(hidden)]
    pub async fn share_heartbeat(
        &self,
        id: &str,
        mut request: ShareHeartbeat,
    ) -> Result<(i32, Option<Assignment>), GroupError> {
        let (joins, mut answer) = (request.member_epoch == 0, (0, None));
        let step: Step<'_> = &mut |group, at| {
            answer = group.heartbeat(std::mem::take(&mut request), at)?;
            Ok(States::new())
        };
        self.change_share(id, joins, step).await.map(|()| answer)
    }

    /// Handles a leader's request, and returns the state that it loads.
    #[doc(hidden)]
    pub async fn update_queue_state(&self, request: &UpdateQueueStateRequest) -> Result<QueueState, GroupError> {
        let mut loaded = QueueState::default();
        let step: Step<'_> = &mut |group, at| {
            let Some(state) = group.updated(request, &at.config.topics())? else { return Ok(States::new()) };
            if request.action != STORE {
                loaded = state.clone();
            }
            Ok(vec![((request.topic_id, request.partition), Some(state))])
        };
        self.change_share(&request.group_id, request.action == CREATE, step).await.map(|()| loaded)
    }

    /// Sets start offsets of a group without members, and creates the group if it is missing.
    #[doc(hidden)]
    pub async fn reset_share_offsets(&self, id: &str, offsets: &[(PartitionId, i64)]) -> Result<(), GroupError> {
        let step: Step<'_> = &mut |group, at| {
            group.check_delete()?;
            let topics = at.config.topics();
            for name in offsets.iter().filter_map(|((topic_id, _), _)| topics.name_of(*topic_id)) {
                group.first_sight(name, &topics);
            }
            Ok(offsets.iter().map(|(id, offset)| (*id, Some(group.reset(*id, *offset)))).collect())
        };
        match self.change_share(id, !offsets.is_empty(), step).await {
            Err(GroupError::GroupIdNotFound) if offsets.is_empty() => Ok(()),
            changed => changed,
        }
    }

    /// Makes a group without members forget these topics, and returns the partitions that had a state.
    #[doc(hidden)]
    pub async fn delete_share_offsets(&self, id: &str, names: &[&str]) -> Result<Vec<PartitionId>, GroupError> {
        let mut deleted = Vec::new();
        let step: Step<'_> = &mut |group, at| {
            group.check_delete()?;
            group.topics.retain(|seen| !names.contains(&seen.name.as_str()));
            group.changed(ShareKey::Group);
            let topics = at.config.topics();
            let is_named = |id: &PartitionId| topics.name_of(id.0).is_some_and(|name| names.contains(&name));
            deleted = group.starts().iter().map(|start| start.id).filter(is_named).collect();
            Ok(deleted.iter().map(|id| (*id, None)).collect())
        };
        self.change_share(id, false, step).await.map(|()| deleted)
    }

    /// Returns a share group's state, epoch and members.
    #[doc(hidden)]
    pub fn describe_share_group(&self, id: &str) -> Result<(&'static str, i32, Vec<ShareMember>), GroupError> {
        self.read_share(id, |group| (group.state(), group.epoch, group.members.clone()))
    }

    /// Returns a share group's start offsets, sorted by partition.
    #[doc(hidden)]
    pub fn share_starts(&self, id: &str) -> Result<Vec<StoredStart>, GroupError> {
        self.read_share(id, Group::starts)
    }

    /// Returns the start offsets of all share groups that this broker coordinates. It waits while there is none.
    #[doc(hidden)]
    pub async fn all_share_starts(&self) -> Vec<(Arc<str>, Vec<StoredStart>)> {
        let mut all = Vec::new();
        for shard in self.shards.all() {
            all.extend(shard.with(|active, _| active.share_groups()).unwrap_or_default());
        }
        if all.is_empty() {
            self.context.has_share_groups.notified().await;
        }
        all
    }

    /// Returns the settings in force for a share group, whichever broker coordinates it.
    #[doc(hidden)]
    pub fn share_settings(&self, id: &str) -> Arc<ShareSettings> {
        self.context.share_settings(id)
    }
}
