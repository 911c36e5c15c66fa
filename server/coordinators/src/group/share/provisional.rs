//! Lets a consumer group take the name of a queue that only senders of AMQP or STOMP have used. Their only readers may be
//! Kafka consumers, whose group is often named after the topic.

use super::{group::Group, transfer::decoded};
use crate::group::{
    GroupError,
    groups::GroupEntry,
    kind::GroupKind,
    shard::{GroupShard, OperationContext},
};

impl Group {
    fn has_had_workers(&self) -> bool {
        let is_used = |state| {
            decoded(state).map(|whole| whole.state).map_or(true, |own| {
                own.counts.accepted + own.counts.rejected + own.counts.exhausted > 0 || !own.unfinished.is_empty()
            })
        };
        !self.members.is_empty() || self.states.values().any(is_used)
    }
}

impl GroupShard {
    /// Begins to delete such a queue, and then fails with an error after which the client tries again.
    pub(in crate::group) fn displace_queue(&mut self, id: &str, at: OperationContext<'_>) -> Result<(), GroupError> {
        let Some(GroupEntry { group: GroupKind::Share(group), .. }) = self.groups.get(id) else { return Ok(()) };
        if !at.config.share_settings(id).is_provisional || group.has_had_workers() {
            return Ok(());
        } else if !group.is_dead {
            tracing::info!(group = id, "a consumer group takes the name of a queue that has never had a receiver");
            drop(self.delete_group(id, at)?);
        }
        Err(GroupError::CoordinatorNotAvailable)
    }
}
