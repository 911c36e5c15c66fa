//! The task of a share partition. After the load it stores changes, runs the timers and writes dead letters.

use std::time::Duration;

use tidemark_wire::queue::{CHECK, QueueCounts, QueueState, STORE};
use tokio::time::{Instant, sleep};

use super::{QueueError, SharePartition};
use crate::partition::{FetchWaiter, OffsetSpec};

/// How often a partition with unfinished records looks for expired ones and for changed settings.
const BUSY_INTERVAL_MS: u64 = 2000;
const IDLE_INTERVAL_MS: u64 = 60_000;
const PROVISIONAL_CHECK_MS: u64 = 10_000;

/// Counts a failure, and returns the pause before the next attempt.
pub(super) fn pause(failures: &mut u32) -> Duration {
    *failures = (*failures + 1).min(7);
    Duration::from_millis(8 << *failures)
}

impl SharePartition {
    /// Runs until this broker loses the partition or its state.
    pub(super) async fn run(&self, start: Option<OffsetSpec>) -> Result<!, QueueError> {
        let owner = Box::pin(self.load(start)).await?;
        let counts = self.guarded.lock().states.counts.clone();
        self.tell_need();
        self.progress.send_modify(|progress| progress.stored = 0);
        tokio::select! {
            biased;
            ended = self.store_changes(owner, counts) => ended,
            ended = self.run_timer() => ended,
            ended = self.write_dead_letters() => ended,
        }
    }

    /// Keeps one request in flight. All changes that arrive meanwhile share the next.
    async fn store_changes(&self, owner: i64, mut counted: QueueCounts) -> Result<!, QueueError> {
        let mut failures = 0;
        loop {
            let done = *self.progress.borrow();
            let due = self.with(|guarded, at| {
                let (states, has_changed) = (&guarded.states, guarded.states.sequence > done.stored);
                if !has_changed && guarded.checks == done.checked {
                    return None;
                }
                guarded.asked_ms = at.now_ms;
                let records =
                    if has_changed { states.encode(at.now_ms, self.queues.clock.wall_ms()) } else { Vec::new() };
                let (sequence, start_offset) = (states.sequence, states.start_offset());
                let state =
                    QueueState { owner, sequence, start_offset, records: records.into(), ..QueueState::default() };
                Some((state, guarded.checks, states.counts.clone(), states.need()))
            });
            let Some((state, checks, counts, need)) = due? else {
                self.wakes_store.notified().await;
                continue;
            };
            let sequence = state.sequence;
            match self.ask(if sequence > done.stored { STORE } else { CHECK }, state).await {
                Ok(_) => {
                    self.queues.count(&counted, &counts);
                    (counted, failures) = (counts, 0);
                    self.guarded.lock().need = Some(need);
                    self.tell_need();
                    self.progress.send_modify(|progress| (progress.stored, progress.checked) = (sequence, checks));
                }
                Err(QueueError::CoordinatorNotAvailable) => sleep(pause(&mut failures)).await,
                Err(QueueError::NotFound) => {
                    self.partition.note_queue_need(&self.group_id, self.leader_epoch, None);
                    return Err(QueueError::Fenced);
                }
                Err(_) => return Err(QueueError::Fenced),
            }
        }
    }

    /// Watches the clock and the log. Each look at the states wakes a fetch if there are records for it.
    async fn run_timer(&self) -> Result<!, QueueError> {
        loop {
            if self.queues.groups.share_settings(&self.group_id).age_max_ms.is_some() {
                Box::pin(self.pass_undeliverable()).await;
            }
            let seen = self.partition.high_watermark();
            let (due_ms, watches_log) = self.with(|guarded, at| {
                // A consumer group may have taken the name, and then nobody tells the leaders.
                if at.settings.is_provisional && at.now_ms >= guarded.asked_ms + PROVISIONAL_CHECK_MS {
                    (guarded.checks, guarded.asked_ms) = (guarded.checks + 1, at.now_ms);
                }
                guarded.states.follow_log_start(self.partition.log_start_offset());
                let interval_ms =
                    if guarded.states.start_offset() < seen { BUSY_INTERVAL_MS } else { IDLE_INTERVAL_MS };
                guarded.timer = (guarded.states.due_ms().min(at.now_ms + interval_ms), self.has_read_all(guarded, at));
                guarded.timer
            })?;
            // A change of the role or of the log start fires the waiter whatever its threshold is.
            let waiter = FetchWaiter::new(if watches_log { 1 } else { usize::MAX });
            self.partition.watch(&waiter, seen);
            self.check_current()?;
            let deadline: Instant = self.began + Duration::from_millis(due_ms);
            tokio::select! {
                biased;
                () = self.wakes_timer.notified() => {}
                // A failed partition fires every waiter at once.
                is_fired = waiter.wait(deadline) => if is_fired && self.partition.high_watermark() == seen {
                    self.check_current()?;
                    sleep(Duration::from_millis(20)).await;
                }
            }
        }
    }
}
