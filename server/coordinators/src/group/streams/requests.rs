//! Runs the requests and the timers of streams groups on their shard. A response waits until its records are committed.

use tidemark_wire::streams::{DescribedGroup, InternalTopic, StreamsGroupHeartbeatResponse};
use tokio::sync::oneshot;

use super::{
    error::StreamsError,
    group::{Group, Step},
    heartbeat::StreamsHeartbeat,
    layout,
};
use crate::group::{
    GroupCoordinator, GroupError,
    consumers::PendingResponse,
    kind::GroupKind,
    pending_write::GroupWrite,
    shard::{GroupShard, OperationContext},
};

impl GroupCoordinator {
    /// Returns the response, and the internal topics that the caller is to create.
    #[doc(hidden)]
    pub async fn streams_heartbeat(
        &self,
        heartbeat: StreamsHeartbeat,
    ) -> Result<(StreamsGroupHeartbeatResponse, Vec<InternalTopic>), StreamsError> {
        let (id, epoch) = (&heartbeat.request.group_id, heartbeat.request.member_epoch);
        heartbeat.request.topology.iter().try_for_each(layout::check).map_err(StreamsError::InvalidTopology)?;
        let shard = self.named(id)?;
        let (answer, done) = shard.with(|active, at| {
            active.displace_queue(id, at)?;
            active.change_streams(id, epoch == 0, at, |group, step| {
                let response = group.heartbeat(&heartbeat, step)?;
                Ok((response, if epoch < 0 { Vec::new() } else { group.layout.missing.clone() }))
            })
        })??;
        Self::once_written(&shard, done).await?;
        Ok(answer)
    }

    /// Fails with [`GroupError::GroupIdNotFound`] for a group of another type, too.
    #[doc(hidden)]
    pub fn describe_streams_group(&self, id: &str) -> Result<DescribedGroup, GroupError> {
        self.shards.of(id)?.with(|active, _| match active.groups.get(id).map(|entry| &entry.group) {
            Some(GroupKind::Streams(group)) => Ok(group.described()),
            _ => Err(GroupError::GroupIdNotFound),
        })?
    }
}

impl GroupShard {
    /// With `creates`, the step may begin a group, or take over the offsets of an empty classic group.
    fn change_streams<R>(
        &mut self,
        id: &str,
        creates: bool,
        at: OperationContext<'_>,
        act: impl FnOnce(&mut Group, &Step<'_>) -> Result<R, StreamsError>,
    ) -> Result<PendingResponse<R>, StreamsError> {
        let (mut created, mut tombstones, mut written) = (None, Vec::new(), None);
        let group = match self.groups.get_mut(id).map(|entry| &mut entry.group) {
            Some(GroupKind::Streams(group)) => group,
            None if creates => created.insert(Box::new(Group::new(id))),
            None => return Err(GroupError::GroupIdNotFound.into()),
            Some(classic @ GroupKind::Classic(_)) if creates && classic.is_unused() => {
                classic.check_delete().map_err(|_| GroupError::CoordinatorNotAvailable)?;
                tombstones = classic.tombstones(id).map_err(|_| GroupError::Unknown)?;
                created.insert(Box::new(Group::new(id)))
            }
            // A restore and a mirror bring only the offsets. A running member joins again after this error.
            Some(classic @ GroupKind::Classic(_)) if classic.is_unused() => {
                return Err(GroupError::UnknownMemberId.into());
            }
            Some(_) => return Err(StreamsError::OtherType),
        };
        let (topics, settings) = (at.config.topics(), at.config.streams_settings(id));
        let group_size_max = at.config.streams.group_size_max;
        let step = Step { now_ms: at.now.mono_ms, settings: &settings, group_size_max, topics: &topics };
        let result = group.change(&step, act, |records| {
            let (done, receiver) = oneshot::channel();
            written = Some(receiver);
            tombstones.extend(records);
            self.log.append(at.now.wall_ms, &tombstones, GroupWrite::Consumers { done })
        });
        if let Some(group) = created.filter(|_| result.is_ok()) {
            let entry = self.groups.get_or_make(id, at.now);
            (entry.group, entry.is_written) = (GroupKind::Streams(group), true);
        }
        self.groups.note(id);
        Ok((result?, written))
    }

    pub(in crate::group) fn is_streams_group(&self, id: &str) -> bool {
        self.groups.get(id).is_some_and(|entry| matches!(entry.group, GroupKind::Streams(_)))
    }

    /// Handles the deadlines of a group if it is a streams group.
    pub(in crate::group) fn tick_streams(&mut self, id: &str, at: OperationContext<'_>) {
        let tick = |group: &mut Group, step: &Step<'_>| {
            group.tick(step);
            Ok(())
        };
        if self.is_streams_group(id)
            && let Err(error) = self.change_streams(id, false, at, tick)
        {
            tracing::warn!(group = id, %error, "a change of the streams group was not written, and will be tried again");
        }
    }

    /// Removes all members of a streams group, and returns their number.
    pub(in crate::group) fn empty_streams_group(
        &mut self,
        id: &str,
        reason: &str,
        at: OperationContext<'_>,
    ) -> Result<usize, GroupError> {
        let removed = self.change_streams(id, false, at, |group, step| {
            let ids: Vec<String> = group.members.keys().cloned().collect();
            ids.iter().for_each(|id| group.remove(id, reason));
            group.tick(step);
            Ok(ids.len())
        });
        removed.map(|(count, _)| count).map_err(|_| GroupError::CoordinatorNotAvailable)
    }
}
