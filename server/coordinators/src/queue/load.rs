//! Takes a share partition's state over from the coordinator, and fits it to the log.
//!
//! A load names a new random owner, and only that owner can store. Leader epochs decide nothing, because they need not
//! rise after a recovery or a restore. A broker confirms its leadership before it loads instead.

use tidemark_wire::queue::{CREATE, LOAD, QueueState, UpdateQueueStateRequest};
use tokio::time::sleep;

use super::{
    QueueError, SharePartition,
    states::{RecordStates, Returns},
    task::pause,
};
use crate::{os::cached::when_cached, partition::OffsetSpec};

impl SharePartition {
    /// Sends a request about this partition to the coordinator.
    pub(super) async fn ask(&self, action: i8, state: QueueState) -> Result<QueueState, QueueError> {
        let ((topic_id, partition), group_id) = (self.id(), self.group_id.clone());
        let log_start_offset = if action == CREATE { self.partition.log_start_offset() } else { -1 };
        let state = QueueState { leader_epoch: self.leader_epoch, ..state };
        let request = UpdateQueueStateRequest { action, group_id, topic_id, partition, log_start_offset, state };
        self.queues.services()?.update_state(request).await
    }

    /// Loads the state, and returns its owner. A missing state is created if there is a `start`. The load goes on when its
    /// request has ended, so that the start stays where the log was then.
    pub(super) async fn load(&self, start: Option<OffsetSpec>) -> Result<i64, QueueError> {
        let (mut found, mut failures) = (None, 0);
        loop {
            self.check_current()?;
            if found.is_none() {
                found = when_cached(|| self.look_up(start.unwrap_or(OffsetSpec::Earliest))).await;
            }
            if let Some(start_offset) = found
                && self.partition.confirm_leadership().await
            {
                let owner = (self.queues.random.u64() | 1) as i64;
                match self
                    .ask(
                        if start.is_some() { CREATE } else { LOAD },
                        QueueState { owner, start_offset, ..QueueState::default() },
                    )
                    .await
                {
                    Ok(stored) => return self.adopt(&stored).map(|()| owner),
                    Err(QueueError::CoordinatorNotAvailable) => {}
                    Err(error) => return Err(error),
                }
            }
            sleep(pause(&mut failures)).await;
        }
    }

    /// Returns `None` while a new leader does not know its high watermark.
    fn look_up(&self, start: OffsetSpec) -> Option<i64> {
        let settings = self.queues.groups.share_settings(&self.group_id);
        let read_committed = self.reads_committed(&settings);
        let find = |spec| self.partition.offset_for(spec, read_committed, -1).ok().map(|found| found.offset);
        let end_offset = find(OffsetSpec::Latest)?;
        let deleted_at = settings.deleted_at.0.get(&self.id()).filter(|_| !matches!(start, OffsetSpec::Latest));
        let deleted_at = deleted_at.map(|offset| end_offset.min(*offset));
        deleted_at.or_else(|| find(start)).map(|offset| if offset < 0 { end_offset } else { offset })
    }

    fn adopt(&self, stored: &QueueState) -> Result<(), QueueError> {
        let mut states = match stored.records.is_empty() {
            true => RecordStates::new(self.queues.random.u64()),
            false => RecordStates::decode(&stored.records, self.now_ms(), self.queues.clock.wall_ms())
                .ok_or(QueueError::Damaged)?,
        };
        // An imported state may have no id yet.
        if states.queue_id == 0 {
            states.queue_id = RecordStates::new(self.queues.random.u64()).queue_id;
            states.sequence += 1;
        }
        let (log_start_offset, high_watermark) = (self.partition.log_start_offset(), self.partition.high_watermark());
        if stored.is_reset {
            states.reset(stored.start_offset.min(high_watermark).max(log_start_offset));
        }
        let of_epoch = states.batch_epoch.map(|epoch| self.partition.end_offset_for_epoch(epoch, -1)).transpose();
        let of_epoch = of_epoch.map_err(|_| QueueError::NotLeader)?.map_or(i64::MAX, |(_, end_offset)| end_offset);
        let end_offset = of_epoch.min(high_watermark).max(log_start_offset).max(self.partition.announced_end());
        if end_offset < states.next_offset {
            let (group, topic, partition, delivered_until) =
                (&self.group_id, &self.topic, self.id().1, states.next_offset);
            tracing::warn!(
                group,
                topic,
                partition,
                delivered_until,
                end_offset,
                "the log has lost records that a share group had read; delivery continues where they began"
            );
            let before = states.counts.clone();
            states.truncate(end_offset);
            self.queues.count(&before, &states.counts);
        }
        states.returns = Returns::new(stored.owner as u64);
        states.dead.returns = Returns::new(stored.owner as u64);
        let mut guarded = self.guarded.lock();
        guarded.need = Some(states.need());
        (guarded.states, guarded.owner) = (states, stored.owner);
        Ok(())
    }
}
