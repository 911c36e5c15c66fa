//! The background task of a shard. It follows the partition's leadership, loads the state, applies committed writes and
//! runs timers. `shard` serves requests.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use tokio::{sync::mpsc, time::Instant};
use uuid::Uuid;

use super::{
    error::CoordinatorError,
    load::{LoadError, PAUSE, load},
    shard::Shard,
    shard_log::{PendingWrite, ShardLog, WRITES_MAX},
    state_machine::StateMachine,
};
use crate::{
    metrics::LogLimit,
    partition::{AppendError, FetchWaiter, Partition, Partitions},
};

/// The polling interval, for a partition that is created here without a notification.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a failed load.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Drives one shard.
pub(super) struct ShardTask<M: StateMachine> {
    pub shard: Arc<Shard<M>>,
    pub partitions: Arc<Partitions>,
    pub topic_id: Uuid,
}

impl<M: StateMachine> ShardTask<M> {
    /// Follows the partition's leadership for as long as the shard exists.
    pub async fn run(self) {
        loop {
            match self.leadership() {
                None => self.wait(None, Instant::now() + POLL_INTERVAL).await,
                Some((partition, epoch)) => self.lead(&partition, epoch).await,
            }
        }
    }

    /// The partition and its leader epoch, if this broker leads it.
    fn leadership(&self) -> Option<(Arc<Partition>, i32)> {
        let partition = self.partitions.get(self.topic_id, self.shard.index)?;
        let role = partition.role();
        role.leads().then(|| (partition, role.epoch()))
    }

    fn still_leads(&self, partition: &Arc<Partition>, epoch: i32) -> bool {
        self.leadership().is_some_and(|(now, epoch_now)| Arc::ptr_eq(&now, partition) && epoch_now == epoch)
    }

    /// Waits until the partition's role may have changed, a deadline has moved earlier, or `until` is reached.
    async fn wait(&self, leads: Option<(&Arc<Partition>, i32)>, until: Instant) {
        // With this threshold the waiter wakes on role changes but never on writes.
        let waiter = FetchWaiter::new(usize::MAX);
        if let Some(partition) = self.partitions.get(self.topic_id, self.shard.index) {
            partition.watch(&waiter, partition.high_watermark());
        }
        // Check again now that the waiter is registered, so that no change is missed.
        let changed = match leads {
            None => self.leadership().is_some(),
            Some((partition, epoch)) => !self.still_leads(partition, epoch),
        };
        if !changed {
            tokio::select! {
                // A deleted or failed partition wakes the waiter immediately, so pause to avoid spinning.
                woken = waiter.wait(until) => if woken { tokio::time::sleep(PAUSE).await },
                () = self.shard.wakes.notified() => {}
            }
        }
    }

    async fn lead(&self, partition: &Arc<Partition>, epoch: i32) {
        let (shard, began) = (&self.shard, Instant::now());
        shard.begin_loading();
        let leads = || self.still_leads(partition, epoch);
        match load::<M>(partition, leads, shard.limits.load_buffer_bytes).await {
            Ok((loading, records)) => {
                let took_ms = began.elapsed().as_millis();
                tracing::info!(
                    partition = shard.index,
                    epoch,
                    records,
                    took_ms,
                    "this broker now coordinates {} for this partition",
                    M::NAME
                );
                let (queue, written) = mpsc::channel(WRITES_MAX);
                let batch_bytes_max = shard.limits.batch_bytes_max;
                let pending_bytes = Arc::<AtomicUsize>::default();
                let pending = pending_bytes.clone();
                let (owned, refusals) = (partition.clone(), LogLimit::default());
                let log = ShardLog { partition: owned, epoch, queue, batch_bytes_max, pending_bytes, refusals };
                shard.begin(M::begin(loading, log, shard.at()));
                tokio::select! {
                    () = self.settle(written, &pending, epoch) => {}
                    () = self.run_timers(partition, epoch) => {}
                }
                shard.resign();
                tracing::info!(partition = shard.index, epoch, "stopped coordinating {} for this partition", M::NAME);
            }
            Err(LoadError::NotLeader) => shard.resign(),
            Err(error) => {
                let what = M::NAME;
                tracing::error!(partition = shard.index, epoch, %error, "failed to load {what}; retrying");
                shard.resign();
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Runs the shard's timers until the leadership is lost.
    async fn run_timers(&self, partition: &Arc<Partition>, epoch: i32) {
        while self.still_leads(partition, epoch) {
            // With `i64::MIN`, nothing expires.
            let expiry_ms = self.partitions.expiry_ms().unwrap_or(i64::MIN);
            let due_ms = self.shard.with(|active, at| {
                active.tick(at, expiry_ms);
                active.due_ms().saturating_sub(at.now.mono_ms)
            });
            let due = Duration::from_millis(due_ms.unwrap_or(0)).min(POLL_INTERVAL);
            self.wait(Some((partition, epoch)), Instant::now() + due).await;
        }
    }

    /// Applies committed writes in log order. Returns at the first write whose outcome is unknown.
    async fn settle(
        &self,
        mut written: mpsc::Receiver<PendingWrite<M::WriteContent>>,
        pending: &AtomicUsize,
        epoch: i32,
    ) {
        let mut last_offset = -1;
        while let Some(PendingWrite { append, what, bytes }) = written.recv().await {
            #[cfg(any(test, feature = "test-hooks"))]
            let append = match (append, crate::os::planted::Bug::OffsetNotCommitted.is_planted()) {
                (crate::partition::Append::Placed(placed, Some(_)), true) => {
                    crate::partition::Append::Placed(placed, None)
                }
                (append, _) => append,
            };
            let done = append.done().await;
            pending.fetch_sub(bytes, Ordering::Relaxed);
            match done {
                Ok(placed) if placed.leader_epoch == epoch && placed.base_offset > last_offset => {
                    last_offset = placed.last_offset;
                }
                // The write is committed, although on fewer replicas than requested.
                Err(AppendError::NotEnoughReplicasAfterAppend { .. }) => {}
                Ok(placed) => {
                    let (partition, offset) = (self.shard.index, placed.base_offset);
                    tracing::warn!(
                        partition,
                        offset,
                        epoch,
                        "a coordinator write was committed at an unexpected position; reloading the partition"
                    );
                    return;
                }
                Err(error) if CoordinatorError::from(&error).is_refusal() => {
                    let error = CoordinatorError::from(&error).into();
                    if self.shard.with(|active, at| active.refused(what, error, at)).is_err() {
                        return;
                    }
                    continue;
                }
                Err(error) => {
                    tracing::warn!(partition = self.shard.index, epoch, %error, "the outcome of a coordinator write is unknown; reloading the partition");
                    return;
                }
            }
            if self.shard.with(|active, at| active.settle(what, at)).is_err() {
                return;
            }
        }
    }
}
