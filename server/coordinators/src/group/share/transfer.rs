//! Exports the states of a share group, and imports those that it had in another cluster.

use tidemark_wire::{queue::QueueState, stored_queue::NUMBER_MAX, whole_queue::WholeQueue};

use super::group::PartitionId;
use crate::group::{GroupCoordinator, GroupError};

/// Decodes a state, and applies its reset.
pub(super) fn decoded(state: &QueueState) -> Result<WholeQueue, GroupError> {
    let stored =
        if state.records.is_empty() { Some(WholeQueue::default()) } else { WholeQueue::decode(&state.records) };
    let mut stored = stored.ok_or(GroupError::Unknown)?;
    if state.is_reset {
        stored.state.next_offset = state.start_offset.clamp(0, NUMBER_MAX);
        stored.state.unfinished.clear();
    }
    Ok(stored)
}

impl GroupCoordinator {
    /// Checks that this broker is still the coordinator. One that was replaced has old states.
    pub(super) async fn confirm_shard(&self, id: &str) -> Result<(), GroupError> {
        let unconfirmed = self.shards.unconfirmed(self.shards.partition_for(id).into_iter().collect()).await;
        if unconfirmed.is_empty() { Ok(()) } else { Err(GroupError::NotCoordinator) }
    }

    /// Returns the states, sorted by partition.
    #[doc(hidden)]
    pub async fn export_queue(&self, id: &str) -> Result<Vec<(PartitionId, WholeQueue)>, GroupError> {
        self.confirm_shard(id).await?;
        self.read_share(id, |group| {
            group
                .starts()
                .iter()
                .map(|one| Ok((one.id, group.with_accepted(one.id, &group.states[&one.id])?)))
                .collect()
        })?
    }

    /// Replaces the state of a partition in a group without members, or advances it in any group.
    #[doc(hidden)]
    pub async fn import_queue(
        &self,
        id: &str,
        partition: PartitionId,
        given: &WholeQueue,
        advances: bool,
    ) -> Result<(), GroupError> {
        self.change_share(id, true, &mut |group, at| {
            if !advances {
                group.check_delete()?;
            }
            let topics = at.config.topics();
            group.first_sight(topics.name_of(partition.0).ok_or(GroupError::CoordinatorNotAvailable)?, &topics);
            let own = group.states.get(&partition).filter(|_| advances).map(decoded).transpose()?;
            let mut new = own.as_ref().unwrap_or(given).clone();
            // The leader epochs of the other cluster mean nothing here.
            new.state.batch_epoch = None;
            if let Some(own) = own {
                new.advance(given);
                if (own.state.next_offset, &own.state.unfinished) == (new.state.next_offset, &new.state.unfinished) {
                    return Ok(Vec::new());
                }
            }

            let (start_offset, records) = (new.state.start_offset(), new.encode().into());
            Ok(vec![(partition, Some(QueueState { leader_epoch: -1, start_offset, records, ..QueueState::default() }))])
        })
        .await
    }
}
