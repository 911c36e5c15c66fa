//! Runs the compaction of one log on a separate thread, and ensures that its segments can be replaced safely.
//!
//! 1. Plan: select the segments below the settled mark, under the log's lock.
//! 2. Write two checkpoints, so that neither checkpoint that recovery could use ends in a segment to be replaced. A
//!    checkpoint visits every log, so the logs that are due together share these two.
//! 3. For a Raft member, make openraft purge the frames, because they lose their Raft indexes.
//! 4. Write, sync and rename each group of segments. Only the final renames hold the log's lock.
//!
//! `partition::compaction` chooses the log, and `log::compact` does the cleaning.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread::JoinHandle,
    time::Duration,
};

use tidemark_system::{Condvar, Mutex};
use tokio::{sync::oneshot, time::Instant};

use super::{directory::Storage, free_space::ReserveUser};
use crate::{
    journal::ReplicaId,
    log::{
        CleanedSegment, CompactionConfig, CompactionError, CompactionPlan, CompactionState, CompactionStats, LogError,
        Pass, PlannedRange, SettledMark, Thinned, Thinning,
    },
    os::thread,
    raft::{
        consensus::purge_for_compaction,
        error::ReplicaError,
        replica::{LockedState, Replica, State},
    },
};

/// Makes Raft purge the frames below an index.
type GiveUp<'a> = &'a dyn Fn(&Replica, u64) -> Result<(), CompactionError>;

/// A pass that may not fit on the disk looks at the free space after this many bytes.
const SPACE_CHECK_BYTES: u64 = 256 << 10;

/// How a log is to be compacted.
#[derive(Debug, Clone, Copy)]
pub struct CompactionOrder {
    /// The topic's compaction settings.
    pub config: CompactionConfig,
    /// Frames from this Raft index on may still be needed for replication. With `None`, all applied frames may be
    /// compacted.
    pub needed_from: Option<u64>,
    /// Wall time, milliseconds since 1970.
    pub now_ms: i64,
    /// Memory for the map of keys.
    pub map_bytes: usize,
    /// The limit on bytes read and written per second.
    pub bytes_per_second: f64,
}

/// Compaction statistics since startup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CompactionTotals {
    /// Bytes of segments that were read.
    pub bytes_read: u64,
    /// Bytes of segments that were written.
    pub bytes_written: u64,
    /// The time spent compacting, including throttling.
    pub micros: u64,
    /// The number of completed compactions.
    pub logs: u64,
}

/// The compaction thread, if one is running, and its stop signal.
#[derive(Debug, Default)]
pub(in crate::raft) struct CompactionThread {
    stopped: Mutex<bool>,
    stop: Condvar,
    thread: Mutex<Option<JoinHandle<()>>>,
    /// The logs that will be compacted next.
    expected: Mutex<Vec<(Weak<Replica>, CompactionOrder)>>,
    /// What was planned for them before two checkpoints.
    checkpointed: Mutex<BTreeMap<ReplicaId, PlannedRange>>,
    bytes_read: AtomicU64,
    bytes_written: AtomicU64,
    micros: AtomicU64,
    logs: AtomicU64,
}

impl CompactionThread {
    /// Ends the thread, at its next step.
    pub fn close(&self) {
        *self.stopped.lock() = true;
        self.stop.notify_all();
        if let Some(thread) = self.thread.lock().take() {
            // After a panic, the dropped sender has already notified the caller.
            let _ = thread.join();
        }
    }

    /// Sleeps until `due`. Returns false if compaction was stopped.
    fn pause(&self, due: Instant) -> bool {
        let mut stopped = self.stopped.lock();
        loop {
            let now = Instant::now();
            if *stopped || due <= now {
                return !*stopped;
            }
            stopped = self.stop.wait_timeout(stopped, due - now);
        }
    }

    fn count(&self, stats: &CompactionStats) {
        self.bytes_read.fetch_add(stats.bytes_read, Relaxed);
        self.bytes_written.fetch_add(stats.bytes_written, Relaxed);
    }
}

/// Throttles a compaction pass.
struct Pacer<'a> {
    compacting: &'a CompactionThread,
    bytes_per_second: f64,
    started: Instant,
    bytes: u64,
}

impl Pacer<'_> {
    fn step(&mut self, bytes: u64) -> bool {
        self.bytes += bytes;
        let seconds = (self.bytes as f64 / self.bytes_per_second.max(1.0)).min(1e9);
        self.compacting.pause(self.started + Duration::from_secs_f64(seconds))
    }
}

impl Replica {
    /// How much of the log is waiting to be compacted.
    ///
    /// # Errors
    /// Fails if there is no log or a segment cannot be read.
    pub fn compaction_state(
        &self,
        config: &CompactionConfig,
        needed_from: Option<u64>,
        now_ms: i64,
    ) -> Result<CompactionState, ReplicaError> {
        let held = self.read();
        let settled = self.settled(&held, needed_from)?;
        let state = held.state.log()?.compaction_state(config, settled, now_ms);
        state.map_err(|error| ReplicaError::Storage(error.to_string()))
    }

    fn settled(&self, held: &LockedState, needed_from: Option<u64>) -> Result<SettledMark, ReplicaError> {
        let end = held.state.log()?.next_index();
        let applied = match &held.member {
            Some(member) => member.applied.map_or(0, |applied| applied.index + 1),
            None => end,
        };
        Ok(SettledMark { offset: self.high_watermark(), next_index: applied.min(needed_from.unwrap_or(u64::MAX)) })
    }

    fn plan_compaction(&self, order: &CompactionOrder) -> Result<Option<CompactionPlan>, CompactionError> {
        let held = self.read();
        let Ok(settled) = self.settled(&held, order.needed_from) else { return Ok(None) };
        let State::Open(log) = &held.state else { return Ok(None) };
        log.plan_compaction(&order.config, settled, order.now_ms)
    }

    fn plan_thinning(
        &self,
        order: &CompactionOrder,
        thinning: &Thinning,
        end: i64,
    ) -> Result<Option<CompactionPlan>, CompactionError> {
        let held = self.read();
        let (Ok(settled), State::Open(log)) = (self.settled(&held, order.needed_from), &held.state) else {
            return Ok(None);
        };
        log.plan_thinning(thinning, SettledMark { offset: settled.offset.min(end), ..settled }, order.now_ms)
    }

    /// Swaps in a compacted segment. Returns false if the log was replaced or Raft needs the frames again.
    fn take_cleaned(&self, cleaned: CleanedSegment) -> Result<bool, CompactionError> {
        // The lock keeps another log from taking over the directory.
        let _syncing = self.syncing.lock();
        let dir = match &self.read().state {
            State::Open(log) if cleaned.is_of(log) => log.dir().to_path_buf(),
            // The output is in the directory of the replaced log.
            _ => return Ok(false),
        };
        if let Err(error) = cleaned.stage() {
            cleaned.discard().map_err(|error| self.names_failed(error))?;
            return Err(self.names_failed(error));
        }
        let mut held = self.write();
        let LockedState { state, member, .. } = &mut *held;
        let purged = member.as_deref().map(|member| member.purged.map_or(0, |purged| purged.index + 1));
        let State::Open(log) = state else { return Ok(false) };
        let swapped = match purged.is_none_or(|purged| cleaned.next_index() <= purged) {
            true => log.swap_in(cleaned),
            // The replica joined a Raft group or was reset after its frames were purged.
            false => Ok(Some(cleaned)),
        };
        let back = match swapped {
            Ok(back) => back,
            Err(error) => {
                let reason = error.to_string();
                self.fail(state, &reason);
                return Err(error.into());
            }
        };
        drop(held);
        match &back {
            Some(back) => back.discard().map_err(|error| self.names_failed(error))?,
            None => self.sync_names(&dir)?,
        }
        Ok(back.is_none())
    }

    fn sync_names(&self, dir: &std::path::Path) -> Result<(), CompactionError> {
        let synced = self.shared.disk.sync_dir(dir);
        synced.map_err(|cause| self.names_failed(LogError::Io { path: dir.to_path_buf(), cause }))
    }

    /// Handles a failed sync or rename. It is fatal unless disk space or file descriptors merely ran out.
    fn names_failed(&self, error: LogError) -> CompactionError {
        if !error.is_shortage() {
            self.fail(&mut self.write().state, &error.to_string());
        }
        error.into()
    }
}

impl Storage {
    /// Names the logs that will be compacted next, so that they share their checkpoints.
    pub(crate) fn expect_compactions(&self, logs: Vec<(Weak<Replica>, CompactionOrder)>) {
        *self.compacting.expected.lock() = logs;
        self.compacting.checkpointed.lock().clear();
    }

    /// Compacts a log on a separate thread if compaction is due. The receiver gets whether anything was done. The
    /// caller must run only one compaction at a time.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub fn begin_compaction(
        self: &Arc<Self>,
        replica: &Arc<Replica>,
        order: CompactionOrder,
    ) -> std::io::Result<oneshot::Receiver<Result<bool, CompactionError>>> {
        self.begin_cleaning(replica, move |storage, replica, give_up| storage.compact(replica, &order, give_up))
    }

    /// Like [`Self::begin_compaction`], for one pass that thins a log below `end`. The receiver gets what it has removed.
    pub(crate) fn begin_thinning(
        self: &Arc<Self>,
        replica: &Arc<Replica>,
        order: CompactionOrder,
        (thinning, end): (Thinning, i64),
    ) -> std::io::Result<oneshot::Receiver<(Thinned, Result<(), CompactionError>)>> {
        self.begin_cleaning(replica, move |storage, replica, give_up| {
            let mut thinned = Thinned::default();
            let done = replica.plan_thinning(&order, &thinning, end).and_then(|plan| match plan {
                Some(plan) => storage.rewrite(replica, (&plan, &order), give_up, &mut thinned).map(drop),
                None => Ok(()),
            });
            (thinned, done)
        })
    }

    fn begin_cleaning<T: Send + 'static>(
        self: &Arc<Self>,
        replica: &Arc<Replica>,
        clean: impl FnOnce(&Self, &Replica, GiveUp<'_>) -> T + Send + 'static,
    ) -> std::io::Result<oneshot::Receiver<T>> {
        let (sender, receiver) = oneshot::channel();
        let (storage, replica) = (self.clone(), replica.clone());
        let runtime = tokio::runtime::Handle::current();
        let run = move || {
            thread::lower_priority();
            let give_up = |replica: &Replica, next_index: u64| {
                runtime.block_on(purge_for_compaction(replica, next_index - 1)).map_err(|reason| {
                    tracing::warn!(reason, "postponed compaction because Raft could not purge the entries");
                    CompactionError::Abandoned
                })
            };
            let done = clean(&storage, &replica, &give_up);
            drop((replica, storage));
            // The receiver may have been dropped.
            let _ = sender.send(done);
        };
        // Do not start a compaction after shutdown has begun.
        let stopped = self.compacting.stopped.lock();
        if *stopped {
            return Ok(receiver);
        }
        let spawned = thread::spawn("cleaner", run)?;
        *self.compacting.thread.lock() = Some(spawned);
        Ok(receiver)
    }

    /// Compaction statistics since startup.
    pub fn compaction_totals(&self) -> CompactionTotals {
        let CompactionThread { bytes_read, bytes_written, micros, logs, .. } = &self.compacting;
        let (bytes_read, bytes_written) = (bytes_read.load(Relaxed), bytes_written.load(Relaxed));
        CompactionTotals { bytes_read, bytes_written, micros: micros.load(Relaxed), logs: logs.load(Relaxed) }
    }

    /// Compacts a log on the calling thread if compaction is due. Returns whether anything was done.
    pub(in crate::raft) fn compact(
        &self,
        replica: &Replica,
        order: &CompactionOrder,
        give_up: GiveUp<'_>,
    ) -> Result<bool, CompactionError> {
        let started = Instant::now();
        let mut any = false;
        // Several passes are needed if the map cannot hold all keys.
        while let Some(plan) = replica.plan_compaction(order)? {
            let complete = self.rewrite(replica, (&plan, order), give_up, &mut Thinned::default())?;
            any = true;
            if complete {
                break;
            }
        }
        if any {
            self.compacting.logs.fetch_add(1, Relaxed);
            let micros = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
            self.compacting.micros.fetch_add(micros, Relaxed);
        }
        Ok(any)
    }

    /// Prepares and runs one pass. Returns true if it completed the plan.
    ///
    /// The output is usually much smaller than its sources, so the pass also begins if a copy of them would not fit.
    fn rewrite(
        &self,
        replica: &Replica,
        (plan, order): (&CompactionPlan, &CompactionOrder),
        give_up: GiveUp<'_>,
        thinned: &mut Thinned,
    ) -> Result<bool, CompactionError> {
        let left = || self.shared.free_space.left_for(ReserveUser::Compaction);
        if left() == 0 {
            return Err(CompactionError::Abandoned);
        } else if !self.compacting.checkpointed.lock().remove(&replica.id).is_some_and(|range| range.covers(plan)) {
            self.checkpoint_twice()?;
        }
        if replica.read().member.is_some() {
            give_up(replica, plan.next_index())?;
        }
        let (started, bytes_per_second) = (Instant::now(), order.bytes_per_second);
        let mut pacer = Pacer { compacting: &self.compacting, bytes_per_second, started, bytes: 0 };
        let (is_tight, mut has_space) = (left() < plan.space_needed_bytes(), true);
        let mut pace = |bytes| {
            let is_check_due = is_tight && pacer.bytes % SPACE_CHECK_BYTES + bytes >= SPACE_CHECK_BYTES;
            has_space = !is_check_due || left() > 0;
            has_space && pacer.step(bytes)
        };
        match self.pass(replica, plan, (order.map_bytes, &mut pace), thinned) {
            Err(CompactionError::Abandoned) if !has_space => {
                let (path, cause) = (self.shared.dir.clone(), std::io::ErrorKind::StorageFull.into());
                Err(LogError::Io { path, cause }.into())
            }
            done => done,
        }
    }

    /// Writes two checkpoints, so that both checkpoints that recovery could use lie after the planned segments.
    pub(super) fn checkpoint_twice(&self) -> Result<(), CompactionError> {
        let plan = |(replica, order): (Weak<Replica>, CompactionOrder)| {
            let replica = replica.upgrade()?;
            // The log's own compaction reports an error.
            Some((replica.id, replica.plan_compaction(&order).ok()??.range()))
        };
        let expected = std::mem::take(&mut *self.compacting.expected.lock());
        let planned: Vec<_> = expected.into_iter().filter_map(plan).collect();
        for _ in 0..2 {
            // The broker stops unless the checkpoint was only postponed.
            self.checkpoint().map_err(|_| CompactionError::Abandoned)?;
        }
        self.compacting.checkpointed.lock().extend(planned);
        Ok(())
    }

    /// Runs one pass. Returns true if it completed the plan.
    fn pass(
        &self,
        replica: &Replica,
        plan: &CompactionPlan,
        (map_bytes, pace): (usize, &mut dyn FnMut(u64) -> bool),
        thinned: &mut Thinned,
    ) -> Result<bool, CompactionError> {
        let begun = Pass::begin(plan, map_bytes, &self.random, pace);
        let mut pass = begun.map_err(|error| self.handle_error(replica, plan, error))?;
        let mut swapped = true;
        while swapped {
            let cleaned = match pass.next_cleaned(pace) {
                Ok(Some(cleaned)) => cleaned,
                Ok(None) => break,
                Err(error) => {
                    self.compacting.count(&pass.stats());
                    return Err(self.handle_error(replica, plan, error));
                }
            };
            swapped = replica.take_cleaned(cleaned)?;
            if swapped {
                *thinned = pass.thinned();
            }
        }
        self.compacting.count(&pass.stats());
        if swapped { Ok(pass.is_complete()) } else { Err(CompactionError::Abandoned) }
    }

    /// Handles a compaction error. It is ignored if the log has been replaced. Damage is quarantined, as in the scrub.
    fn handle_error(&self, replica: &Replica, plan: &CompactionPlan, error: CompactionError) -> CompactionError {
        let same = replica.with_log(|log| plan.is_of(log)).unwrap_or(false);
        match error {
            _ if !same => CompactionError::Abandoned,
            CompactionError::Damaged { segment } => {
                replica.scrub_segment(segment);
                error
            }
            CompactionError::Log(error) if !error.is_shortage() => {
                replica.fail(&mut replica.write().state, &error.to_string());
                error.into()
            }
            other => other,
        }
    }
}
