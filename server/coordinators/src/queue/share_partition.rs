//! One partition in one share group, while this broker leads it. This file guards the states and wakes whoever waits for
//! a change; `task` loads and stores them.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tidemark_system::Mutex;
use tidemark_wire::{
    queue::{HeldLock, LetterOrigin, QueueStatus, RedriveRecordsResponse},
    share::AcknowledgedRange,
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout_at},
};

use super::{
    Holder, QueueError, Queues,
    states::{Moment, RecordStates},
};
use crate::{
    group::{PartitionId, ShareSettings},
    partition::{Partition, QueueNeed},
};

/// How long a request waits for the coordinator. This is enough for an election.
const COORDINATOR_WAIT: Duration = Duration::from_secs(10);
/// How often a partition that is polled checks that it has not been reset.
const CHECK_INTERVAL_MS: u64 = 5000;

/// The progress of the exchanges with the coordinator.
#[derive(Debug, Clone, Copy)]
pub(super) struct Progress {
    /// The sequence number of the last committed state, or -1 during the load.
    pub stored: i64,
    /// The number of the last check that has passed.
    pub checked: u64,
    pub ended: Option<QueueError>,
}

#[derive(Debug, Default)]
pub(super) struct Guarded {
    pub states: RecordStates,
    /// The number under which the state was loaded.
    pub owner: i64,
    /// Whether the log has named a record whose time cannot be read.
    pub has_warned: bool,
    /// Offsets up to the log end in which a read has found no batch.
    pub empty: Range<i64>,
    /// Why dead letters cannot be written.
    pub problem: Option<String>,
    /// When the last letter of a rejected or exhausted record was written.
    pub letter_ms: Option<u64>,
    /// What the committed state needs of the log, once that is loaded.
    pub need: Option<QueueNeed>,
    /// The number of checks that were asked for.
    pub checks: u64,
    /// When the last fetch has ended.
    pub polled_ms: Option<u64>,
    /// When the last exchange with the coordinator began.
    pub asked_ms: u64,
    /// When the task's timer fires, and whether new records also wake it.
    pub timer: (u64, bool),
}

/// A partition in a share group.
pub struct SharePartition {
    pub(super) queues: Arc<Queues>,
    pub(super) group_id: String,
    pub(super) topic: String,
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: i32,
    pub(super) began: Instant,
    pub(super) guarded: Mutex<Guarded>,
    pub(super) progress: watch::Sender<Progress>,
    /// Wakes one waiting fetch, which wakes the next if it leaves records. Waking all would cost each record as much as
    /// there are workers.
    pub(super) wakes_fetch: Notify,
    pub(super) wakes_timer: Notify,
    pub(super) wakes_store: Notify,
    pub(super) wakes_letters: Notify,
    pub(super) wakes_peeks: Notify,
    /// A worker needs committed records, whatever the group's setting is.
    needs_committed: AtomicBool,
}

/// A change that must be committed before it is confirmed.
#[derive(Debug)]
#[must_use]
pub struct PendingStore {
    progress: watch::Receiver<Progress>,
    sequence: i64,
    checks: u64,
    deadline: Instant,
}

impl PendingStore {
    /// After an error, the change may still be committed.
    pub async fn committed(mut self) -> Result<(), QueueError> {
        loop {
            let Progress { stored, checked, ended } = *self.progress.borrow_and_update();
            match ended {
                _ if stored >= self.sequence && checked >= self.checks => return Ok(()),
                Some(error) => return Err(error),
                None => timeout_at(self.deadline, self.progress.changed())
                    .await
                    .ok()
                    .and_then(Result::ok)
                    .ok_or(QueueError::CoordinatorNotAvailable)?,
            }
        }
    }
}

impl SharePartition {
    pub(super) fn new(queues: Arc<Queues>, group_id: &str, topic: &str, partition: Arc<Partition>) -> Self {
        Self {
            queues,
            group_id: group_id.to_owned(),
            topic: topic.to_owned(),
            leader_epoch: partition.leader_epoch(),
            partition,
            began: Instant::now(),
            guarded: Mutex::default(),
            progress: watch::Sender::new(Progress { stored: -1, checked: 0, ended: None }),
            wakes_fetch: Notify::new(),
            wakes_timer: Notify::new(),
            wakes_store: Notify::new(),
            wakes_letters: Notify::new(),
            wakes_peeks: Notify::new(),
            needs_committed: AtomicBool::new(false),
        }
    }

    pub fn id(&self) -> PartitionId {
        (self.partition.topic_id(), self.partition.partition_index())
    }

    pub fn topic(&self) -> &str {
        &self.topic
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// Checks that this broker still leads in the epoch in which it began the load.
    pub(super) fn check_current(&self) -> Result<(), QueueError> {
        let (role, (topic_id, index)) = (self.partition.role(), self.id());
        let is_here = self.queues.partitions.get(topic_id, index).is_some_and(|now| Arc::ptr_eq(&now, &self.partition));
        if !(is_here && role.leads() && role.epoch() == self.leader_epoch) {
            self.end(QueueError::NotLeader);
        }
        self.progress.borrow().ended.map_or(Ok(()), Err)
    }

    /// Fails all waiting and later requests. The next request loads the state anew.
    pub(super) fn end(&self, error: QueueError) {
        self.progress.send_modify(|progress| progress.ended = progress.ended.or(Some(error)));
        self.wakes_fetch.notify_waiters();
        self.wakes_peeks.notify_waiters();
        self.wakes_timer.notify_one();
    }

    /// Leaves out the records of open and aborted transactions from now on, for all workers.
    pub fn read_only_committed(&self) {
        if !self.needs_committed.swap(true, Ordering::Relaxed) {
            self.wakes_timer.notify_one();
        }
    }

    pub(super) fn reads_committed(&self, settings: &ShareSettings) -> bool {
        settings.read_committed || self.needs_committed.load(Ordering::Relaxed)
    }

    /// Returns the offset after the last record that the group may read.
    pub(super) fn end_offset(&self, at: Moment<'_>) -> i64 {
        if self.reads_committed(at.settings) {
            self.partition.last_stable_offset()
        } else {
            self.partition.high_watermark()
        }
    }

    /// Runs a closure on the states, and then wakes those who have something to do.
    pub(super) fn with<R>(&self, act: impl FnOnce(&mut Guarded, Moment<'_>) -> R) -> Result<R, QueueError> {
        let (mut act, mut result) = (Some(act), None);
        self.locked(&mut |guarded, at| result = act.take().map(|act| act(guarded, at)))?;
        result.ok_or(QueueError::CoordinatorNotAvailable)
    }

    /// Does nothing during the load.
    fn locked(&self, act: &mut dyn FnMut(&mut Guarded, Moment<'_>)) -> Result<(), QueueError> {
        self.check_current()?;
        let stored_sequence = self.progress.borrow().stored;
        if stored_sequence < 0 {
            return Ok(());
        }
        let settings = &*self.queues.groups.share_settings(&self.group_id);
        // A dead letter of a dead letter would be delivered again, without end.
        let writes_letters = settings.dead_letter_topic.as_ref().is_some_and(|name| *name != self.topic);
        let guarded = &mut *self.guarded.lock();
        let at = Moment {
            now_ms: self.now_ms(),
            wall_ms: self.queues.clock.wall_ms(),
            stored_sequence,
            settings,
            writes_letters,
        };
        let before = (guarded.states.sequence, guarded.checks);
        let epochs = [guarded.states.returns.epoch, guarded.states.dead.returns.epoch];
        guarded.states.tick(at);
        act(guarded, at);
        if [guarded.states.returns.epoch, guarded.states.dead.returns.epoch] != epochs {
            self.wakes_peeks.notify_waiters();
        }
        if (guarded.states.sequence, guarded.checks) != before {
            self.wakes_store.notify_one();
        }
        if !guarded.states.letters.is_empty() {
            self.wakes_letters.notify_one();
        }
        if self.available(guarded, at).is_some() {
            self.wakes_fetch.notify_one();
        }
        let (timer_ms, watches_log) = guarded.timer;
        if guarded.states.due_ms() < timer_ms || (!watches_log && self.has_read_all(guarded, at)) {
            self.wakes_timer.notify_one();
        }
        Ok(())
    }

    /// Tells the partition which records retention must keep if the queue has a hold.
    pub(super) fn tell_need(&self) {
        let guarded = self.guarded.lock();
        if guarded.need.is_some() {
            self.partition.note_queue_need(&self.group_id, self.leader_epoch, guarded.need);
        }
    }

    pub(super) fn has_read_all(&self, guarded: &Guarded, at: Moment<'_>) -> bool {
        guarded.states.next_offset.max(guarded.empty.end) >= self.end_offset(at)
    }

    fn available(&self, guarded: &Guarded, at: Moment<'_>) -> Option<i64> {
        if self.partition.awaits_takeover() {
            return None;
        }
        let end_offset = self.end_offset(at);
        let end_offset = if end_offset == guarded.empty.end { guarded.empty.start } else { end_offset };
        guarded.states.first_available(&(0..end_offset), at).map(|offsets| offsets.start)
    }

    /// Returns the first offset that can be acquired now.
    pub(super) fn first_available(&self) -> Result<Option<i64>, QueueError> {
        self.with(|guarded, at| {
            if at.now_ms >= guarded.asked_ms + CHECK_INTERVAL_MS {
                (guarded.checks, guarded.asked_ms) = (guarded.checks + 1, at.now_ms);
            }
            self.available(guarded, at)
        })
    }

    pub(super) fn pending(&self, sequence: i64, checks: u64) -> PendingStore {
        PendingStore {
            progress: self.progress.subscribe(),
            sequence,
            checks,
            deadline: Instant::now() + COORDINATOR_WAIT,
        }
    }

    /// Asks the coordinator whether the state is still this leader's.
    pub fn verify(&self) -> Result<PendingStore, QueueError> {
        self.with(|guarded, _| {
            guarded.checks += 1;
            self.pending(0, guarded.checks)
        })
    }

    /// Applies a member's acknowledgements. Even one that changes nothing waits for the changes before it, which it may
    /// repeat.
    pub fn acknowledge(&self, holder: &Holder, ranges: &[AcknowledgedRange]) -> Result<PendingStore, QueueError> {
        self.with(|Guarded { states, .. }, at| {
            states.acknowledge(holder, ranges, at).map(|()| self.pending(states.sequence, 0))
        })?
    }

    /// Applies one action to records that tokens hold.
    pub fn settle(
        &self,
        locks: &[HeldLock],
        action: i8,
        duration_ms: Option<u64>,
    ) -> Result<(Vec<i8>, PendingStore), QueueError> {
        self.with(|Guarded { states, .. }, at| {
            Ok((states.settle(locks, action, duration_ms, at)?, self.pending(states.sequence, 0)))
        })?
    }

    /// Makes the originals of dead letters available again.
    pub fn redrive(
        &self,
        queue_id: i64,
        letters: &[LetterOrigin],
    ) -> Result<(RedriveRecordsResponse, PendingStore), QueueError> {
        self.with(|Guarded { states, .. }, _| match states.queue_id == queue_id {
            true => Ok((states.redrive(letters, self.partition.log_start_offset()), self.pending(states.sequence, 0))),
            false => Err(QueueError::Invalid("the dead letters belong to a queue that has been deleted")),
        })?
    }

    /// Returns the numbers of the letters that a redrive would count as gone.
    pub fn lost_originals(&self, queue_id: i64, letters: &[LetterOrigin]) -> Result<Vec<i64>, QueueError> {
        self.with(|Guarded { states, .. }, _| match states.queue_id == queue_id {
            true => states.lost_originals(letters, self.partition.log_start_offset()),
            false => Vec::new(),
        })
    }

    pub(super) fn status(&self) -> Result<QueueStatus, QueueError> {
        self.with(|guarded, at| {
            guarded.states.follow_log_start(self.partition.log_start_offset());
            let status = guarded.states.status(self.end_offset(at));
            let problem = match status.unwritten_letters {
                0 => status.problem.or_else(|| guarded.states.describe_locks(at)),
                _ => guarded.problem.clone(),
            };
            QueueStatus { problem, ..status }
        })
    }
}
