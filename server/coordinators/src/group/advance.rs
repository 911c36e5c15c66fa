//! Raises the offsets of a consumer group to those that it had on another machine, even while it has members.

use tidemark_wire::progress::PartitionProgress;
use uuid::Uuid;

use super::{
    GroupCoordinator, GroupError,
    kind::GroupKind,
    message::{CommitOffsets, LeavingMember, PartitionCommit, TopicCommit},
};

impl GroupCoordinator {
    /// Commits the offsets that are higher than the group's. Its members have lower positions in memory, so they are
    /// removed in the same step, and fetch the offsets when they join again. Returns their number. They stay if
    /// `members_wait` says that they could not fetch these offsets yet.
    #[doc(hidden)]
    pub async fn advance_offsets(
        &self,
        id: &str,
        mut offsets: Vec<(Uuid, &PartitionProgress)>,
        members_wait: bool,
    ) -> Result<usize, GroupError> {
        let shard = self.named(id)?;
        let (removed, done) = shard.with(|active, at| {
            let mut members = Vec::new();
            if let Some(entry) = active.groups.get(id) {
                offsets.retain(|(topic_id, one)| {
                    entry.offsets.fetch(&one.topic, *topic_id, one.partition, false).offset < one.offset
                });
                match &entry.group {
                    GroupKind::Classic(group) => {
                        members.extend(group.described().members.into_iter().map(|one| one.member_id))
                    }
                    GroupKind::Consumer(group) => members.extend(
                        group.described(at.config, &at.config.topics()).members.into_iter().map(|one| one.member_id),
                    ),
                    GroupKind::Streams(_) => {}
                    GroupKind::Share(_) => return Err(GroupError::GroupIdNotFound),
                }
            }
            if offsets.is_empty() {
                return Ok((0, None));
            }
            let reason = "the group's offsets were raised to those of another machine";
            let leaving = members.into_iter().map(|member_id| LeavingMember {
                member_id,
                group_instance_id: None,
                reason: Some(reason.to_owned()),
            });
            let removed = if members_wait {
                0
            } else if active.is_streams_group(id) {
                active.empty_streams_group(id, reason, at)?
            } else {
                active.leave(id, leaving.collect(), at)?.len()
            };
            let topics = offsets.iter().map(|(topic_id, one)| TopicCommit {
                topic: one.topic.clone(),
                topic_id: *topic_id,
                partitions: vec![PartitionCommit {
                    partition: one.partition,
                    offset: one.offset,
                    leader_epoch: -1,
                    metadata: None,
                }],
            });
            let request = CommitOffsets {
                group_id: id.to_owned(),
                generation_id: -1,
                supports_member_epochs: true,
                member_id: String::new(),
                group_instance_id: None,
                retention_time_ms: None,
                topics: topics.collect(),
                transaction: None,
            };
            Ok((removed, active.write_offsets(request, at)?.1))
        })??;
        if let Some(done) = done {
            shard.committed(done).await??;
        }
        Ok(removed)
    }
}
