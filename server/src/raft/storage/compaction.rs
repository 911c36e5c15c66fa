//! Compacting one log of the directory: what must be true before its segments may be replaced, and the thread that does it. Not
//! here: which log, and when (`partition::compaction`); the pass itself (`log`).
//!
//! ```text
//! plan         one look under the log's lock: segments below the settled mark
//! checkpoint   two of them: neither the newest nor the one before it ends in what is replaced, so that no start replays into it
//! give up      of a member: openraft forgets the frames, which lose their Raft indexes
//! clean, swap  group by group: written, synced and renamed; the log's lock is held for the last renames alone
//! ```

use std::{
    sync::{
        Arc, Condvar, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread::JoinHandle,
    time::Duration,
};

use tokio::{sync::oneshot, time::Instant};

use super::directory::Storage;
use crate::{
    log::{
        Cleaned, CompactionConfig, CompactionError, CompactionPlan, CompactionState, CompactionStats, LogError, Pass,
        Settled,
    },
    os::thread,
    raft::{
        consensus::give_up_frames,
        error::ReplicaError,
        replica::{Held, Replica, State},
    },
};

/// How a log is to be compacted.
#[derive(Debug, Clone, Copy)]
pub struct CompactionOrder {
    /// By its topic.
    pub config: CompactionConfig,
    /// Frames from this Raft index on may still be sent to other members one by one; none: all that are applied may go.
    pub needed_from: Option<u64>,
    /// Wall time, milliseconds since 1970.
    pub now_ms: i64,
    /// Memory for the map of keys.
    pub map_bytes: usize,
    /// Bytes read and written in a second, at most.
    pub bytes_per_second: f64,
}

/// What compactions have done since the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CompactionTotals {
    /// Bytes of segments that were read.
    pub bytes_read: u64,
    /// Bytes of segments that were written.
    pub bytes_written: u64,
    /// Time that passes took, the waits that keep them slow included.
    pub micros: u64,
    /// Logs that were compacted, each time counted.
    pub logs: u64,
}

/// The thread that compacts, while there is one, and how it is stopped.
#[derive(Debug, Default)]
pub(in crate::raft) struct Compacting {
    stopped: Mutex<bool>,
    stop: Condvar,
    thread: Mutex<Option<JoinHandle<()>>>,
    bytes_read: AtomicU64,
    bytes_written: AtomicU64,
    micros: AtomicU64,
    logs: AtomicU64,
}

impl Compacting {
    /// Ends the thread, at its next step.
    pub fn close(&self) {
        *self.stopped.lock().unwrap_or_else(PoisonError::into_inner) = true;
        self.stop.notify_all();
        if let Some(thread) = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take() {
            // a panic there has told whoever waits
            let _ = thread.join();
        }
    }

    /// Waits until `due`, or for the end. False: it is over.
    fn pause(&self, due: Instant) -> bool {
        let mut stopped = self.stopped.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            let now = Instant::now();
            if *stopped || due <= now {
                return !*stopped;
            }
            stopped = self.stop.wait_timeout(stopped, due - now).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    fn count(&self, stats: &CompactionStats) {
        self.bytes_read.fetch_add(stats.bytes_read, Relaxed);
        self.bytes_written.fetch_add(stats.bytes_written, Relaxed);
    }
}

/// Keeps a pass as slow as it must be.
struct Pacer<'a> {
    compacting: &'a Compacting,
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
    /// How much of its log waits to be compacted.
    ///
    /// # Errors
    /// There is no log, or a segment cannot be read.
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

    fn settled(&self, held: &Held, needed_from: Option<u64>) -> Result<Settled, ReplicaError> {
        let end = held.state.log()?.next_index();
        let applied = match &held.member {
            Some(member) => member.applied.map_or(0, |applied| applied.index + 1),
            None => end,
        };
        Ok(Settled { offset: self.high_watermark(), next_index: applied.min(needed_from.unwrap_or(u64::MAX)) })
    }

    fn plan_compaction(&self, order: &CompactionOrder) -> Result<Option<CompactionPlan>, CompactionError> {
        let held = self.read();
        let Ok(settled) = self.settled(&held, order.needed_from) else { return Ok(None) };
        let State::Open(log) = &held.state else { return Ok(None) };
        log.plan_compaction(&order.config, settled, order.now_ms)
    }

    /// Puts a compacted segment in its place. False if it cannot be any more: the log is another one, or frames of it are needed
    /// again.
    fn take_cleaned(&self, cleaned: Cleaned) -> Result<bool, CompactionError> {
        // nobody gives the directory to another log meanwhile
        let _syncing = self.syncing.lock().unwrap_or_else(PoisonError::into_inner);
        let dir = match &self.read().state {
            State::Open(log) if cleaned.is_of(log) => log.dir().to_path_buf(),
            // what was written lies where the log was
            _ => return Ok(false),
        };
        if let Err(error) = cleaned.stage() {
            cleaned.discard().map_err(|error| self.names_failed(error))?;
            return Err(self.names_failed(error));
        }
        let mut held = self.write();
        let Held { state, member } = &mut *held;
        let purged = member.as_deref().map(|member| member.purged.map_or(0, |purged| purged.index + 1));
        let State::Open(log) = state else { return Ok(false) };
        let swapped = match purged.is_none_or(|purged| cleaned.next_index() <= purged) {
            true => log.swap_in(cleaned),
            // it became a member, or began anew, since its frames were given up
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

    /// Nothing is retried after a failed sync or rename, unless only room or descriptors lacked.
    fn names_failed(&self, error: LogError) -> CompactionError {
        if !error.is_lack() {
            self.fail(&mut self.write().state, &error.to_string());
        }
        error.into()
    }
}

impl Storage {
    /// Compacts a log on a thread of its own, if anything is due; the receiver hears when that has ended, and whether it did
    /// anything. One at a time: nobody asks while another is under way.
    ///
    /// # Errors
    /// There is no thread to be had.
    pub fn begin_compaction(
        self: &Arc<Self>,
        replica: &Arc<Replica>,
        order: CompactionOrder,
    ) -> std::io::Result<oneshot::Receiver<Result<bool, CompactionError>>> {
        let (sender, receiver) = oneshot::channel();
        let (storage, replica) = (self.clone(), replica.clone());
        let runtime = tokio::runtime::Handle::current();
        let run = move || {
            thread::step_back();
            let give_up = |replica: &Replica, next_index: u64| {
                runtime.block_on(give_up_frames(replica, next_index - 1)).map_err(|reason| {
                    tracing::warn!(reason, "frames could not be given up: not compacted now");
                    CompactionError::Abandoned
                })
            };
            let done = storage.compact(&replica, &order, &give_up);
            drop((replica, storage));
            // whoever asked may be gone
            let _ = sender.send(done);
        };
        // none begins once the end has been told
        let stopped = self.compacting.stopped.lock().unwrap_or_else(PoisonError::into_inner);
        if *stopped {
            return Ok(receiver);
        }
        let spawned = thread::spawn("cleaner", run)?;
        *self.compacting.thread.lock().unwrap_or_else(PoisonError::into_inner) = Some(spawned);
        Ok(receiver)
    }

    /// What compactions have done since the start.
    pub fn compaction_totals(&self) -> CompactionTotals {
        let Compacting { bytes_read, bytes_written, micros, logs, .. } = &self.compacting;
        let (bytes_read, bytes_written) = (bytes_read.load(Relaxed), bytes_written.load(Relaxed));
        CompactionTotals { bytes_read, bytes_written, micros: micros.load(Relaxed), logs: logs.load(Relaxed) }
    }

    /// Compacts a log, if anything is due. Whether it did anything. Blocks.
    pub(in crate::raft) fn compact(
        &self,
        replica: &Replica,
        order: &CompactionOrder,
        give_up: &dyn Fn(&Replica, u64) -> Result<(), CompactionError>,
    ) -> Result<bool, CompactionError> {
        let started = Instant::now();
        let mut pacer =
            Pacer { compacting: &self.compacting, bytes_per_second: order.bytes_per_second, started, bytes: 0 };
        let mut any = false;
        // more than one pass, if the map does not hold all keys
        while let Some(plan) = replica.plan_compaction(order)? {
            replica.check_room(plan.room_bytes() as usize).map_err(|_| CompactionError::Abandoned)?;
            self.checkpoint_twice()?;
            if replica.read().member.is_some() {
                give_up(replica, plan.next_index())?;
            }
            let complete = self.pass(replica, &plan, order.map_bytes, &mut |bytes| pacer.step(bytes))?;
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

    /// After this, neither of the two checkpoints that a start may use ends before what was planned before it.
    fn checkpoint_twice(&self) -> Result<(), CompactionError> {
        for _ in 0..2 {
            match self.checkpoint() {
                Ok(()) => {}
                // unless it is put off, the broker ends
                Err(_) => return Err(CompactionError::Abandoned),
            }
        }
        Ok(())
    }

    /// One pass. True if it did all that was planned.
    fn pass(
        &self,
        replica: &Replica,
        plan: &CompactionPlan,
        map_bytes: usize,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> Result<bool, CompactionError> {
        let begun = Pass::begin(plan, map_bytes, &self.random, pace);
        let mut pass = begun.map_err(|error| self.judged(replica, plan, error))?;
        let mut swapped = true;
        while swapped {
            let cleaned = match pass.next_cleaned(pace) {
                Ok(Some(cleaned)) => cleaned,
                Ok(None) => break,
                Err(error) => {
                    self.compacting.count(&pass.stats());
                    return Err(self.judged(replica, plan, error));
                }
            };
            swapped = replica.take_cleaned(cleaned)?;
        }
        self.compacting.count(&pass.stats());
        if swapped { Ok(pass.is_complete()) } else { Err(CompactionError::Abandoned) }
    }

    /// What an error means: of a log that is another one by now, nothing; damage is set aside, as if the scrub had found it.
    fn judged(&self, replica: &Replica, plan: &CompactionPlan, error: CompactionError) -> CompactionError {
        let same = replica.look(|log| plan.is_of(log)).unwrap_or(false);
        match error {
            _ if !same => CompactionError::Abandoned,
            CompactionError::Damaged { segment } => {
                replica.scrub_segment(segment);
                error
            }
            CompactionError::Log(error) if !error.is_lack() => {
                replica.fail(&mut replica.write().state, &error.to_string());
                error.into()
            }
            other => other,
        }
    }
}
