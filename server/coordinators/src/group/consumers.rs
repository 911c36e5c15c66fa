//! Runs consumer-protocol requests and protocol conversions on a shard.
//!
//! A step's changes are written before the response is sent, and reverted if the write fails. `consumer` has the state
//! machine, and `shard` handles classic groups.

use tokio::sync::oneshot;

use super::{
    classic,
    consumer::{self, Changes, ConsumerGroupDescription, ConsumerHeartbeat, ConsumerHeartbeatResponse, Step},
    error::GroupError,
    groups::GroupEntry,
    kind::GroupKind,
    message::{JoinError, JoinGroup, JoinResponse},
    pending_write::GroupWrite,
    record::RecordKey,
    shard::{GroupShard, OperationContext},
};
use crate::coordinator::RecordBytes;

/// A response, and the write that must be committed before it is sent.
pub(super) type PendingResponse<A> = (A, Option<oneshot::Receiver<()>>);

impl GroupShard {
    /// See [`consumer::Group::heartbeat`]. A joining member creates the group or upgrades a classic one.
    pub fn consumer_heartbeat(
        &mut self,
        request: ConsumerHeartbeat,
        at: OperationContext<'_>,
    ) -> Result<PendingResponse<ConsumerHeartbeatResponse>, GroupError> {
        let id = request.group_id.clone();
        self.displace_queue(&id, at)?;
        match self.groups.get(&id).map(|entry| &entry.group) {
            Some(GroupKind::Consumer(_)) => self.change(&id, at, |group, step| group.heartbeat(request, step)),
            None | Some(GroupKind::Classic(_)) if request.member_epoch == 0 => self.begin_consumer_group(request, at),
            _ => Err(GroupError::GroupIdNotFound),
        }
    }

    /// Whether the group uses the consumer protocol and has members.
    pub fn has_consumers(&self, id: &str) -> bool {
        matches!(self.groups.get(id), Some(GroupEntry { group: GroupKind::Consumer(group), .. }) if !group.is_empty())
    }

    /// See [`consumer::Group::classic_join`].
    pub fn join_consumers(
        &mut self,
        request: JoinGroup,
        new_id: impl FnOnce() -> String,
        at: OperationContext<'_>,
    ) -> Result<PendingResponse<JoinResponse>, JoinError> {
        let id = request.group_id.clone();
        self.change(&id, at, |group, step| group.classic_join(request, new_id, step))
    }

    /// Runs a step on a consumer group and writes its changes.
    pub(super) fn change<R, E: From<GroupError>>(
        &mut self,
        id: &str,
        at: OperationContext<'_>,
        act: impl FnOnce(&mut consumer::Group, &mut Step<'_>) -> Result<R, E>,
    ) -> Result<PendingResponse<R>, E> {
        let Some(GroupEntry { group: GroupKind::Consumer(group), .. }) = self.groups.get_mut(id) else {
            return Err(GroupError::GroupIdNotFound.into());
        };
        let (topics, times, mut changes) = (at.config.topics(), at.config.consumer_times(id), Changes::default());
        let mut step = Step { now: at.now, config: at.config, times, topics: &topics, out: &mut changes };
        let result = act(group, &mut step);
        let written = result.and_then(|result| Ok((result, self.write_changes(id, &mut changes, at)?)));
        if written.is_err()
            && let Some(GroupEntry { group: GroupKind::Consumer(group), .. }) = self.groups.get_mut(id)
        {
            group.revert(changes, at.now);
        }
        self.groups.note(id);
        written
    }

    /// Runs a step that no request waits for. Classic groups are ignored.
    pub(super) fn step_consumers(
        &mut self,
        id: &str,
        at: OperationContext<'_>,
        act: fn(&mut consumer::Group, &mut Step<'_>),
    ) {
        let stepped = self.change(id, at, |group, step| {
            act(group, step);
            Ok::<_, GroupError>(())
        });
        match stepped {
            Ok(_) | Err(GroupError::GroupIdNotFound) => {}
            Err(error) => {
                tracing::warn!(group = id, %error, "failed to write a timed update of a consumer group; retrying later")
            }
        }
    }

    /// Writes the changes of a step, and downgrades the group if the step requires it.
    fn write_changes(
        &mut self,
        id: &str,
        changes: &mut Changes,
        at: OperationContext<'_>,
    ) -> Result<Option<oneshot::Receiver<()>>, GroupError> {
        changes.check()?;
        let records = std::mem::take(&mut changes.records);
        if !changes.becomes_classic {
            return if records.is_empty() { Ok(None) } else { self.write(id, &records, at).map(Some) };
        }
        let Some(GroupEntry { group: GroupKind::Consumer(group), .. }) = self.groups.get(id) else {
            return Err(GroupError::GroupIdNotFound);
        };
        let classic = group.to_classic(&at.config.topics(), at.now).ok_or(GroupError::GroupIdNotFound)?;
        let tombstones = group.tombstones();
        let encoded = tombstones.iter().map(|record| record.encode(id));
        let whole =
            encoded.chain([RecordKey::of_group(id).and_then(|key| Ok((key, Some(classic.written().encode()?))))]);
        let whole = whole.collect::<Result<Vec<_>, _>>().map_err(|_| GroupError::Unknown)?;
        let done = self.write(id, &[records, whole].concat(), at)?;
        if let Some(entry) = self.groups.get_mut(id) {
            entry.group = GroupKind::Classic(classic);
        }
        let has_to_rebalance = changes.has_to_rebalance;
        self.step(id, at, |group, step| group.begin_as_classic(has_to_rebalance, step));
        Ok(Some(done))
    }

    fn write(
        &mut self,
        id: &str,
        records: &[RecordBytes],
        at: OperationContext<'_>,
    ) -> Result<oneshot::Receiver<()>, GroupError> {
        let (done, receiver) = oneshot::channel();
        self.log.append(at.now.wall_ms, records, GroupWrite::Consumers { done })?;
        if let Some(entry) = self.groups.get_mut(id) {
            entry.is_written = true;
        }
        Ok(receiver)
    }

    /// Creates the group for its first consumer-protocol member. The response waits until the whole group is written.
    fn begin_consumer_group(
        &mut self,
        request: ConsumerHeartbeat,
        at: OperationContext<'_>,
    ) -> Result<PendingResponse<ConsumerHeartbeatResponse>, GroupError> {
        let id = request.group_id.clone();
        let (topics, times, mut changes) = (at.config.topics(), at.config.consumer_times(&id), Changes::default());
        let mut step = Step { now: at.now, config: at.config, times, topics: &topics, out: &mut changes };
        let entry = self.groups.get(&id);
        let mut group = match entry.map(|entry| &entry.group) {
            Some(GroupKind::Classic(classic)) if classic.check_delete() == Err(GroupError::NonEmptyGroup) => {
                consumer::Group::of_classic(classic, &mut step).ok_or(GroupError::GroupIdNotFound)?
            }
            Some(GroupKind::Classic(classic)) if classic.check_delete().is_err() => {
                return Err(GroupError::CoordinatorNotAvailable);
            }
            _ => consumer::Group::new(&id),
        };
        let response = group.heartbeat(request, &mut step)?;
        changes.check()?;
        let former = match entry.filter(|entry| entry.is_written) {
            Some(entry) => entry.group.tombstones(&id).map_err(|_| GroupError::Unknown)?,
            None => Vec::new(),
        };
        let done = self.write(&id, &[former, changes.records].concat(), at)?;
        self.step(&id, at, classic::Group::dissolve);
        let offsets = self.groups.get_mut(&id).map(|entry| std::mem::take(&mut entry.offsets));
        self.groups.remove(&id);
        self.groups.insert(&id, GroupEntry::new(GroupKind::Consumer(group), offsets.unwrap_or_default(), true));
        self.groups.note(&id);
        Ok((response, Some(done)))
    }

    /// Converts an empty consumer group or streams group to a classic group when a classic member joins.
    pub(super) fn become_classic(&mut self, id: &str, at: OperationContext<'_>) -> Result<(), GroupError> {
        let Some(entry) =
            self.groups.get(id).filter(|entry| matches!(entry.group, GroupKind::Consumer(_) | GroupKind::Streams(_)))
        else {
            return Ok(());
        };
        if !entry.group.is_unused() {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        entry.group.check_delete().map_err(|_| GroupError::CoordinatorNotAvailable)?;
        let tombstones = entry.group.tombstones(id).map_err(|_| GroupError::Unknown)?;
        self.write(id, &tombstones, at)?;
        if let Some(entry) = self.groups.get_mut(id) {
            entry.group = GroupKind::Classic(classic::Group::new(id, at.now));
        }
        Ok(())
    }

    /// A group and its members.
    pub fn describe_consumers(
        &self,
        id: &str,
        at: OperationContext<'_>,
    ) -> Result<ConsumerGroupDescription, GroupError> {
        match self.groups.get(id) {
            Some(GroupEntry { group: GroupKind::Consumer(group), .. }) => {
                Ok(group.described(at.config, &at.config.topics()))
            }
            _ => Err(GroupError::GroupIdNotFound),
        }
    }
}
