//! The offsets that transactions accept. Each set is one record within its transaction, which is deleted by the write of
//! the first state that has them finished. No leader loads a partition while such a transaction is open.

use std::time::Duration;

use tidemark_wire::{queue::QueueState, queue_links::UpdateQueueTransactionRequest, whole_queue::WholeQueue};
use tokio::{sync::oneshot, time::timeout};

use super::{
    group::{Group, PartitionId},
    transfer::decoded,
};
use crate::group::{
    GroupCoordinator, GroupError, OffsetsTransaction, groups::GroupEntry, kind::GroupKind, pending_write::GroupWrite,
    shard::GroupShard,
};

/// How long a leader's request waits for the marker.
const RESULT_WAIT: Duration = Duration::from_secs(4);

/// A partition, and the random number that its leader has given to a set of offsets.
pub(in crate::group) type AcceptedKey = (PartitionId, i64);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The record is not committed, so the markers that are applied now come before it in the log.
    Appended,
    Open {
        producer_id: i64,
    },
    Committed,
}

#[derive(Debug)]
pub(super) struct Accepted {
    pub offsets: Vec<i64>,
    pub stage: Stage,
    /// It is dropped when the result is known.
    pub waiting: Option<oneshot::Sender<()>>,
}

impl Group {
    fn accepted_in(&self, id: PartitionId) -> impl Iterator<Item = (&AcceptedKey, &Accepted)> {
        self.accepted.range((id, i64::MIN)..=(id, i64::MAX))
    }

    /// Returns a stored state with the offsets of committed transactions finished.
    pub(super) fn with_accepted(&self, id: PartitionId, state: &QueueState) -> Result<WholeQueue, GroupError> {
        let mut stored = decoded(state)?;
        for (_, accepted) in self.accepted_in(id).filter(|(_, one)| one.stage == Stage::Committed) {
            stored.accept(&accepted.offsets);
        }
        Ok(stored)
    }

    /// Returns the state with which a new leader begins.
    pub(super) fn for_leader(&self, id: PartitionId, state: &QueueState) -> Result<QueueState, GroupError> {
        if self.accepted_in(id).any(|(_, one)| one.stage != Stage::Committed) {
            return Err(GroupError::CoordinatorNotAvailable);
        } else if self.accepted_in(id).next().is_none() {
            return Ok(state.clone());
        }
        let stored = self.with_accepted(id, state)?;
        Ok(QueueState {
            start_offset: stored.state.start_offset(),
            records: stored.encode().into(),
            ..QueueState::default()
        })
    }

    /// Returns the sets that are not needed once a state is written, reset or deleted.
    pub(super) fn superseded(&self, id: PartitionId, state: Option<&QueueState>) -> Vec<AcceptedKey> {
        let kept = state.filter(|state| !state.is_reset);
        let stored = std::cell::LazyCell::new(|| kept.and_then(|state| decoded(state).ok()).unwrap_or_default());
        let is_applied = |one: &Accepted| {
            one.stage == Stage::Committed
                && one.offsets.iter().all(|offset| stored.state.is_finished(*offset) && !stored.is_dead(*offset))
        };
        self.accepted_in(id).filter(|(_, one)| kept.is_none() || is_applied(one)).map(|(key, _)| *key).collect()
    }

    /// Applies a transaction's marker.
    pub fn end_transaction(&mut self, producer_id: i64, is_committed: bool) {
        self.accepted.retain(|_, one| {
            let is_own = one.stage == Stage::Open { producer_id };
            if is_own {
                (one.stage, one.waiting) = (Stage::Committed, None);
            }
            is_committed || !is_own
        });
    }
}

fn key_of(request: &UpdateQueueTransactionRequest) -> AcceptedKey {
    ((request.transaction.topic_id, request.transaction.partition), request.number)
}

impl GroupShard {
    fn share_group(&mut self, id: &str) -> Option<&mut Group> {
        match self.groups.get_mut(id) {
            Some(GroupEntry { group: GroupKind::Share(group), .. }) => Some(group),
            _ => None,
        }
    }

    /// Returns the group of a request from the owner of the partition's state.
    fn owned(&mut self, request: &UpdateQueueTransactionRequest) -> Result<&mut Group, GroupError> {
        let is_owned = |group: &&mut Group| {
            !group.is_dead && group.states.get(&key_of(request).0).is_some_and(|state| state.owner == request.owner)
        };
        self.share_group(&request.transaction.group_id).filter(is_owned).ok_or(GroupError::FencedStateEpoch)
    }

    /// Takes the result of a record's write. It has no producer if the log has refused it.
    pub(in crate::group) fn accepted_written(&mut self, id: &str, key: AcceptedKey, producer_id: Option<i64>) {
        if let Some(group) = self.share_group(id)
            && let Some((accepted, producer_id)) = group.accepted.remove(&key).zip(producer_id)
        {
            group.accepted.insert(key, Accepted { stage: Stage::Open { producer_id }, ..accepted });
            self.groups.note_transaction(producer_id, &id.into());
        }
    }
}

impl GroupCoordinator {
    /// Writes a leader's offsets into a transaction.
    #[doc(hidden)]
    pub async fn write_accepted(
        &self,
        request: &UpdateQueueTransactionRequest,
        transaction: OffsetsTransaction,
    ) -> Result<(), GroupError> {
        let (group_id, key, (done, written)) = (&*request.transaction.group_id, key_of(request), oneshot::channel());
        let shard = self.named(group_id)?;
        shard.with(|active, at| {
            let record =
                active.owned(request)?.accepted_record(key, &request.offsets).map_err(|_| GroupError::Unknown)?;
            let what =
                GroupWrite::Accepted { group_id: group_id.into(), key, producer_id: transaction.producer_id, done };
            active.append_in(transaction, &[record], what, at)?;
            let accepted = Accepted { offsets: request.offsets.clone(), stage: Stage::Appended, waiting: None };
            active.owned(request).map(|group| drop(group.accepted.insert(key, accepted)))
        })??;
        shard.committed(written).await?
    }

    /// Waits a while for a transaction's marker, and returns whether it has committed with a leader's offsets.
    #[doc(hidden)]
    pub async fn await_accepted(&self, request: &UpdateQueueTransactionRequest) -> Result<bool, GroupError> {
        let (group_id, (waiting, ended)) = (&request.transaction.group_id, oneshot::channel());
        let stage = |waiting: Option<_>| -> Result<Option<Stage>, GroupError> {
            self.named(group_id)?.with(|active, _| {
                Ok(active.owned(request)?.accepted.get_mut(&key_of(request)).map(|one| {
                    one.waiting = waiting.filter(|_| one.stage != Stage::Committed);
                    one.stage
                }))
            })?
        };
        stage(Some(waiting))?;
        let _ = timeout(RESULT_WAIT, ended).await;
        self.confirm_shard(group_id).await?;
        match stage(None)? {
            None => Ok(false),
            Some(Stage::Committed) => Ok(true),
            Some(_) => Err(GroupError::CoordinatorNotAvailable),
        }
    }
}
