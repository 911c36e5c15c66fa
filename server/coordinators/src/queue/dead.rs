//! Serves the dead records of a share partition to their receivers, and carries out the requests of operators.

use tidemark_wire::{
    queue_admin::{
        DELETE_DEAD, DELETE_WAITING, ManageQueueRequest, ManageQueueResponse, REDRIVE, SHOW_DEAD, SHOW_WAITING,
    },
    queue_links::Attempt,
    share::AcquiredRange,
};

use super::{Acquisition, Demand, Holder, PendingStore, QueueError, SharePartition, states::RecordStates};
use crate::{
    os::cached::{has_missed, when_cached},
    partition::FetchError,
};

/// Adds a dead record to ascending ranges. Its lifetime no longer counts, and its receiver begins with the first attempt.
pub(super) fn note(ranges: &mut Vec<AcquiredRange>, offset: i64) {
    let delivery_count = Attempt { number: 1, is_redriven: true }.encode();
    match ranges.last_mut().filter(|last| last.last_offset + 1 == offset) {
        Some(last) => last.last_offset = offset,
        None => ranges.push(AcquiredRange { first_offset: offset, last_offset: offset, delivery_count }),
    }
}

impl SharePartition {
    /// Locks the first of the named dead records that are available.
    pub async fn acquire_dead(&self, demand: &Demand) -> Result<Acquisition, QueueError> {
        if !self.partition.confirm_leadership().await {
            return Err(QueueError::NotLeader);
        }
        when_cached(|| self.with(|guarded, at| self.lock_dead(&mut guarded.states, demand, at.now_ms))).await?
    }

    fn lock_dead(&self, states: &mut RecordStates, demand: &Demand, now_ms: u64) -> Result<Acquisition, QueueError> {
        let Holder::Token(token) = demand.holder else { return Ok(Acquisition::default()) };
        let (mut found, mut sent_until) = (Acquisition::default(), 0);
        let mut offsets = demand.only.clone();
        offsets.dedup();
        offsets.retain(|offset| states.dead.available(*offset..offset.saturating_add(1), None).next().is_some());
        for offset in offsets.into_iter().take(demand.records.max(0) as usize) {
            if offset >= sent_until {
                let batch = match self.partition.list_batches(offset..offset + 1, false) {
                    Err(FetchError::OffsetOutOfRange { .. }) => None,
                    listed => listed?.pop(),
                };
                let Some(batch) = batch else { continue };
                if !found.ranges.is_empty() && found.records.bytes + batch.slice.len() > demand.bytes {
                    break;
                }
                sent_until = batch.header.next_offset();
                found.records.push(batch.slice);
            }
            note(&mut found.ranges, offset);
        }
        if has_missed() || states.has_withdrawn(&demand.holder) {
            return Ok(Acquisition::default());
        }
        for offset in found.ranges.iter().flat_map(|range| range.first_offset..=range.last_offset) {
            states.dead.lock(offset, token, now_ms + demand.lock_ms as u64 + 1);
        }
        Ok(found)
    }

    /// Lists or changes records for an operator.
    pub fn manage(&self, request: &ManageQueueRequest) -> Result<(ManageQueueResponse, PendingStore), QueueError> {
        self.with(|guarded, at| {
            let (states, end_offset) = (&mut guarded.states, self.end_offset(at));
            states.follow_log_start(self.partition.log_start_offset());
            let from = request.offsets.first().copied().unwrap_or(0);
            let named = request.offsets.iter().filter(|offset| (0..end_offset).contains(offset));
            let all = request.offsets.is_empty().then_some(0..end_offset);
            let chosen = named.map(|offset| *offset..offset + 1).chain(all);
            let mut result = ManageQueueResponse::default();
            match request.action {
                SHOW_WAITING => result.ranges = states.show_waiting(from..end_offset),
                SHOW_DEAD => result = states.show_dead(from),
                REDRIVE => chosen.for_each(|offsets| states.redrive_dead(offsets, &mut result)),
                DELETE_DEAD => chosen.for_each(|offsets| states.delete_dead(offsets, &mut result)),
                DELETE_WAITING => chosen.for_each(|offsets| states.delete_waiting(offsets, &mut result)),
                _ => return Err(QueueError::Invalid("the action is unknown")),
            }
            if request.action == DELETE_DEAD && request.offsets.is_empty() {
                states.delete_unlisted(&mut result);
            }
            result.forgotten = states.dead.forgotten;
            Ok((result, self.pending(states.sequence, 0)))
        })?
    }
}
