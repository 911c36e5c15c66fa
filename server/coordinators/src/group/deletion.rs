//! Deletes offsets and groups on request, on expiry and after a topic deletion. They leave the state once their
//! tombstones are committed.

use std::sync::Arc;

use tidemark_wire::{lifetime::OFFSETS_RETENTION, undo::GroupPosition};
use tokio::sync::oneshot;
use uuid::Uuid;

use super::{
    error::GroupError,
    message::PartitionResults,
    pending_write::{GroupWrite, WriteSender, offset_record},
    shard::{GroupShard, OperationContext},
};
use crate::coordinator::RecordBytes;

/// The maximum number of tombstones in one batch.
const TOMBSTONES_MAX: usize = 1000;

/// Resolves when a deletion is committed.
type PendingDeletion = oneshot::Receiver<()>;

impl GroupShard {
    /// Deletes a group without members, and its offsets.
    pub fn delete_group(&mut self, id: &str, at: OperationContext<'_>) -> Result<PendingDeletion, GroupError> {
        let entry = self.entry(id).ok_or(GroupError::GroupIdNotFound)?;
        entry.group.check_delete()?;
        entry.group.set_dead(true);
        let offsets = entry.offsets.keys();
        let (done, receiver) = oneshot::channel();
        match self.write_tombstones(id, &offsets, true, Some(done), at) {
            Ok(()) => Ok(receiver),
            Err(error) => {
                if let Some(entry) = self.entry(id) {
                    entry.group.set_dead(false);
                }
                Err(error)
            }
        }
    }

    /// Deletes offsets of topics that the group's members do not read.
    pub fn delete_offsets(
        &mut self,
        id: &str,
        topics: Vec<(String, Vec<i32>)>,
        at: OperationContext<'_>,
    ) -> Result<(PartitionResults, Option<PendingDeletion>), GroupError> {
        let entry = self.entry(id).ok_or(GroupError::GroupIdNotFound)?;
        entry.group.check_delete_offsets()?;
        let (mut results, mut offsets) = (Vec::with_capacity(topics.len()), Vec::new());
        for (topic, partitions) in topics {
            let result = match entry.group.is_subscribed(&topic) {
                true => Err(GroupError::GroupSubscribedToTopic),
                false => Ok(()),
            };
            let existing =
                partitions.iter().filter(|partition| result.is_ok() && entry.offsets.has(&topic, **partition));
            offsets.extend(existing.map(|partition| (topic.clone(), *partition)));
            let of_topic = partitions.into_iter().map(|partition| (partition, result)).collect();
            results.push((topic, of_topic));
        }
        if offsets.is_empty() {
            return Ok((results, None));
        }
        let (done, receiver) = oneshot::channel();
        self.write_tombstones(id, &offsets, false, Some(done), at)?;
        Ok((results, Some(receiver)))
    }

    /// Returns the committed offsets of all groups in a topic.
    pub fn positions_in(&self, topic: &str) -> Vec<GroupPosition> {
        let mut positions = Vec::new();
        for (id, entry) in self.groups.iter() {
            let fetch = |partition| entry.offsets.fetch(topic, Uuid::nil(), partition, false);
            let committed = entry.offsets.of_topic(topic).into_iter().map(fetch).filter(|one| one.offset >= 0);
            positions.extend(committed.map(|one| GroupPosition {
                group: id.to_string(),
                partition: one.partition,
                offset: one.offset,
                metadata: one.metadata,
                ..Default::default()
            }));
        }
        positions
    }

    /// Deletes the offsets of a deleted topic from all groups.
    pub fn forget_topic(&mut self, topic: &str, at: OperationContext<'_>) {
        let with_topic = self.groups.iter().map(|(id, entry)| (id.clone(), entry.offsets.of_topic(topic)));
        let with_topic: Vec<(Arc<str>, Vec<i32>)> = with_topic.filter(|(_, found)| !found.is_empty()).collect();
        for (id, partitions) in with_topic {
            let offsets: Vec<_> = partitions.into_iter().map(|partition| (topic.to_owned(), partition)).collect();
            if let Err(error) = self.write_tombstones(&id, &offsets, false, None, at) {
                tracing::warn!(group = %id, topic, %error, "failed to delete the offsets of a deleted topic; they remain until they expire");
                if is_log_unavailable(error) {
                    return;
                }
            }
        }
    }

    /// Deletes expired offsets, and empty groups without offsets.
    pub fn expire(&mut self, at: OperationContext<'_>, now_ms: i64) {
        self.retention_ms = at.now.mono_ms + at.config.retention_check_interval_ms;
        let minutes = at.config.topics().image().number_in_force(&OFFSETS_RETENTION);
        let kept_ms = minutes.unwrap_or(0).saturating_mul(60_000).max(at.config.offsets_retention_ms);
        let ids: Vec<Arc<str>> = self.groups.iter().map(|(id, _)| id.clone()).collect();
        for id in ids {
            let Some(entry) = self.groups.get(&id) else { continue };
            let since = |topic: &str, commit_ms: i64| {
                let unused = entry.group.offsets_unused_since(commit_ms);
                unused.filter(|_| !entry.group.is_subscribed(topic))
            };
            let expired = entry.offsets.expired(now_ms, kept_ms, since);
            let nothing_else = expired.len() == entry.offsets.len() && !entry.offsets.has_transactions();
            let with_group = entry.group.is_unused() && nothing_else;
            if expired.is_empty() && !with_group {
                continue;
            }
            tracing::info!(group = %id, offsets = expired.len(), with_group, "offsets have expired");
            if let Some(entry) = self.entry(&id).filter(|_| with_group) {
                entry.group.set_dead(true);
            }
            if let Err(error) = self.write_tombstones(&id, &expired, with_group, None, at) {
                tracing::warn!(group = %id, %error, "failed to delete expired offsets; retrying later");
                if let Some(entry) = self.entry(&id).filter(|_| with_group) {
                    entry.group.set_dead(false);
                }
                if is_log_unavailable(error) {
                    return;
                }
            }
        }
    }

    /// Writes tombstones for a group's offsets and then, optionally, for the group. `done` is notified when the last is
    /// committed.
    fn write_tombstones(
        &mut self,
        id: &str,
        offsets: &[(String, i32)],
        with_group: bool,
        done: Option<WriteSender>,
        at: OperationContext<'_>,
    ) -> Result<(), GroupError> {
        let mut done = done;
        let mut chunks = offsets.chunks(TOMBSTONES_MAX).peekable();
        loop {
            let chunk = chunks.next().unwrap_or_default();
            let is_last = chunks.peek().is_none();
            let record = |(topic, partition): &(String, i32)| offset_record(id, topic, *partition, None);
            let records: Result<Vec<RecordBytes>, _> = chunk.iter().map(record).collect();
            let mut records = records.map_err(|_| GroupError::Unknown)?;
            if is_last && with_group {
                let tombstones = self.groups.get(id).map(|entry| entry.group.tombstones(id)).transpose();
                records.extend(tombstones.map_err(|_| GroupError::Unknown)?.unwrap_or_default());
            }
            let what = GroupWrite::Tombstones {
                group_id: id.into(),
                offsets: chunk.to_vec(),
                with_group: is_last && with_group,
                done: if is_last { done.take() } else { None },
            };
            self.log.append(at.now.wall_ms, &records, what)?;
            if is_last {
                return Ok(());
            }
        }
    }
}

/// Whether the next record would be refused as well.
fn is_log_unavailable(error: GroupError) -> bool {
    matches!(error, GroupError::CoordinatorNotAvailable | GroupError::NotCoordinator)
}
