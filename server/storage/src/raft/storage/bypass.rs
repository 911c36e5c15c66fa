//! Makes appended frames durable: small ones through the journal, and large ones by a sync of their segment, so that they
//! are written only once.
//!
//! A large frame begins a *bypass*. A job syncs the log and then journals a `Synced` record, whose sync acknowledges the
//! frames. The log's later records are held back meanwhile, so that replay finds no gap. If they are small, they follow the
//! `Synced` record and the bypass ends. Otherwise the job repeats. The journal thus never names unsynced bytes.

use std::{
    io::IoSlice,
    mem::take,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use tidemark_record::batch::PATCHED_LEN;
use tidemark_system::{Mutex, MutexGuard};

use super::{captured_state::CapturedState, directory::Storage, flush::DESCRIPTOR_PAUSE};
use crate::{
    journal::{Completion, Journal, JournalError, KIND_SYNCED, Lsn, Record, SyncedLog},
    log::{AppendedFrame, Capture},
    metadata::Format,
    os::thread,
    raft::{
        error::ReplicaError,
        replica::{LockedState, Replica},
    },
};

/// The most logs that bypass the journal at once. One sync of the journal serves all others.
const LOGS_MAX: usize = 4;

/// A frame in the log, and its bytes from before the append.
pub(in crate::raft) type WrittenFrame<'a> = (&'a AppendedFrame, &'a Bytes);

/// What the logs of a directory share.
#[derive(Debug)]
pub(in crate::raft) struct BypassLimits {
    /// The size from which an append bypasses the journal.
    bytes_min: AtomicUsize,
    running: Arc<AtomicUsize>,
}

impl Default for BypassLimits {
    fn default() -> Self {
        Self { bytes_min: AtomicUsize::new(usize::MAX), running: Arc::default() }
    }
}

/// One log's state.
#[derive(Default)]
pub(in crate::raft) struct BypassState {
    /// Whether a checkpoint of this process has the log. Recovery would delete a log that it creates or installs again.
    is_checkpointed: bool,
    installed: Lsn,
    /// The position at which the last `Synced` record was captured.
    synced: Option<Lsn>,
    /// The bytes that the log has journaled since the last sync ended, and the position that this sync had reached.
    journaled: (usize, Lsn),
    running: Option<Box<Bypass>>,
}

/// What has happened since the job last captured the log.
struct Bypass {
    has_job: bool,
    /// The frames, unless they are large enough for another sync.
    frames: Option<Vec<(AppendedFrame, Bytes)>>,
    bytes: usize,
    has_moved_start: bool,
    /// The mutex only makes the callbacks `Sync`.
    waiting: Mutex<Vec<Completion>>,
    running: Arc<AtomicUsize>,
}

impl Drop for Bypass {
    fn drop(&mut self) {
        self.running.fetch_sub(1, Ordering::Relaxed);
    }
}

impl BypassState {
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Returns the bytes that wait for the journal's next sync. A fast stream of small batches counts like a large one.
    fn add_to_sync(&mut self, journal: &Journal, bytes: usize) -> usize {
        let synced = journal.synced();
        self.journaled = (bytes + if self.journaled.1 == synced { self.journaled.0 } else { 0 }, synced);
        self.journaled.0
    }

    /// Takes a callback if it must wait for frames that bypass the journal, and returns it otherwise.
    pub fn hold_back(&mut self, on_synced: Completion) -> Option<Completion> {
        let Some(bypass) = &mut self.running else { return Some(on_synced) };
        bypass.waiting.lock().push(on_synced);
        None
    }

    /// Records that a snapshot has replaced the log.
    pub fn note_installed(&mut self, at: Lsn) {
        (self.is_checkpointed, self.installed, self.synced) = (false, at, None);
    }

    /// Records a durable checkpoint, and returns whether recovery would start from a later `Synced` record.
    pub fn note_checkpointed(&mut self, captured: &CapturedState) -> bool {
        self.is_checkpointed = captured.lsn >= self.installed;
        self.is_running() || self.synced >= Some(captured.lsn)
    }
}

impl Storage {
    /// Lets appends of at least this size bypass the journal, as soon as the directory's level allows that.
    #[doc(hidden)]
    pub fn bypass_journal_from(&self, bytes: usize) {
        self.bypass_bytes.store(bytes, Ordering::Relaxed);
        self.adopt_level();
    }

    pub(super) fn adopt_level(&self) {
        if Format::JournalRecord.newest_at(self.properties().level) >= KIND_SYNCED {
            self.shared.bypass.bytes_min.store(self.bypass_bytes.load(Ordering::Relaxed), Ordering::Relaxed);
        }
    }
}

impl Replica {
    /// Makes frames durable that the log has just accepted. `on_synced` runs when they and all earlier ones are. The caller
    /// must pass its lock to [`Self::unlock_appended`].
    pub(in crate::raft) fn make_durable(
        &self,
        held: &mut LockedState,
        frames: &[WrittenFrame<'_>],
        may_bypass: bool,
        on_synced: Option<Completion>,
    ) -> Result<(), ReplicaError> {
        let bytes: usize = frames.iter().map(|(_, bytes)| bytes.len()).sum();
        let bytes_min = self.shared.bypass.bytes_min.load(Ordering::Relaxed);
        if !held.bypass.is_running() && held.bypass.add_to_sync(&self.shared.journal, bytes) >= bytes_min && may_bypass
        {
            self.begin_bypass(held)?;
        }
        let Some(bypass) = &mut held.bypass.running else {
            let first = frames.first().map_or(0, |(appended, _)| appended.index);
            let written = self.journal_frames(None, frames, None, on_synced);
            return written.map_err(|error| self.journal_refused(&mut held.state, &error, first));
        };
        bypass.bytes += bytes;
        // A lower limit keeps a steady stream from changing its way all the time.
        bypass.frames.take_if(|_| bypass.bytes >= bytes_min / 2);
        if let Some(kept) = &mut bypass.frames {
            kept.extend(frames.iter().map(|(appended, bytes)| (**appended, Bytes::clone(bytes))));
        }
        bypass.waiting.lock().extend(on_synced);
        Ok(())
    }

    /// Journals a new log start offset. It must not become durable before the frames below it.
    pub(in crate::raft) fn journal_log_start(
        &self,
        bypass: &mut BypassState,
        log_start_offset: i64,
        on_synced: Completion,
    ) -> Result<(), JournalError> {
        bypass.running.iter_mut().for_each(|bypass| bypass.has_moved_start = true);
        let Some(on_synced) = bypass.hold_back(on_synced) else { return Ok(()) };
        self.shared.write_record(&Record::LogStart { replica: self.id, log_start_offset }, Some(on_synced)).map(drop)
    }

    /// Releases the lock after an append, and starts the job of a new bypass.
    pub(in crate::raft) fn unlock_appended(
        self: &Arc<Self>,
        mut held: tidemark_system::RwLockWriteGuard<'_, LockedState>,
    ) {
        if held.bypass.running.as_mut().is_some_and(|bypass| !std::mem::replace(&mut bypass.has_job, true)) {
            drop(held);
            let replica = Arc::clone(self);
            self.shared.syncs.spawn(move || replica.run_bypass());
        }
    }

    /// Blocks until the journal accounts for all frames. No bypass begins while the caller keeps `syncing`.
    pub(in crate::raft) fn end_bypass(&self, syncing: &MutexGuard<'_, ()>) -> Result<(), ReplicaError> {
        while self.sync_bypassed(syncing)? {}
        Ok(())
    }

    fn begin_bypass(&self, held: &mut LockedState) -> Result<(), ReplicaError> {
        let running = &self.shared.bypass.running;
        let add = |count| (count < LOGS_MAX).then_some(count + 1);
        if !held.bypass.is_checkpointed {
            self.shared.scheduler.request_once();
        } else if !self.syncing.is_locked() && running.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok() {
            // A checkpoint that had the lock would make the job wait for all other logs.
            let (waiting, running) = (Mutex::default(), Arc::clone(running));
            let bypass = Bypass { has_job: false, frames: None, bytes: 0, has_moved_start: false, waiting, running };
            held.bypass.running = Some(Box::new(bypass));
            // Recovery rebuilds the producer state from the segment in which the log ends.
            held.state.log_mut()?.keep_active();
        }
        Ok(())
    }

    /// Syncs once, and queues again behind the other logs if that was not enough.
    fn run_bypass(self: Arc<Self>) {
        let synced = self.sync_bypassed(&self.syncing.lock());
        if synced.is_err() && self.read().bypass.is_running() {
            if self.shared.scheduler.is_closing() {
                return self.write().bypass.running = None;
            }
            // Disk space or file descriptors have run out.
            thread::sleep(DESCRIPTOR_PAUSE);
        } else if !matches!(synced, Ok(true)) {
            return;
        }
        self.shared.syncs.clone().spawn(move || self.run_bypass());
    }

    /// Syncs the log and journals that. Returns whether the bypass goes on.
    fn sync_bypassed(&self, _syncing: &MutexGuard<'_, ()>) -> Result<bool, ReplicaError> {
        let Some((capture, captured, waiting)) = self.capture_bypassed()? else { return Ok(false) };
        #[cfg(any(test, feature = "test-hooks"))]
        let capture = self.plant_bugs(capture);
        let synced = self.shared.journal.disk_watch().watch(|| capture.sync());
        let mut held = self.write();
        let LockedState { state, bypass: BypassState { running: Some(bypass), .. }, .. } = &mut *held else {
            return Ok(false);
        };
        let later = std::mem::replace(&mut *bypass.waiting.lock(), waiting);
        let written = match (synced, state.log_mut()) {
            (Ok(()), Ok(log)) => {
                let synced = SyncedLog { captured, log_start_offset: capture.log_start_offset, end: capture.end };
                self.journal_bypassed(bypass, later, (synced, log.log_start_offset()))
            }
            (Err(error), Ok(log)) if error.lacks_descriptors() => {
                log.take_back(&capture);
                bypass.waiting.lock().extend(later);
                Err((true, error.to_string()))
            }
            (Err(error), _) => Err((false, error.to_string())),
            (_, Err(gone)) => {
                held.bypass.running = None;
                return Err(gone);
            }
        };
        // Even a write that has failed may have left the record.
        held.bypass.synced = Some(captured);
        match written {
            Ok(goes_on) => Ok(held.bypass.running.take_if(|_| !goes_on).is_none()),
            Err((true, reason)) => Err(ReplicaError::Storage(reason)),
            Err((false, reason)) => {
                held.bypass.running = None;
                Err(self.fail(&mut held.state, &reason))
            }
        }
    }

    /// Returns the files to sync, the journal's position, and the callbacks that the sync serves.
    fn capture_bypassed(&self) -> Result<Option<(Capture, Lsn, Vec<Completion>)>, ReplicaError> {
        let mut held = self.write();
        let LockedState { state, bypass, .. } = &mut *held;
        // After a failed sync, another one would wrongly succeed.
        let (Some(log), Some(running)) =
            (state.log_mut().ok().filter(|_| self.shared.check().is_ok()), &mut bypass.running)
        else {
            bypass.running = None;
            return Ok(None);
        };
        // Recovery trusts a producer snapshot at the synced end, and a later roll or checkpoint may write one.
        match log.flush_txn_index() {
            Ok(()) => {}
            Err(error) if error.is_shortage() => return Err(ReplicaError::Storage(error.to_string())),
            Err(error) => {
                bypass.running = None;
                return Err(self.fail(state, &error.to_string()));
            }
        }
        let captured = self.shared.journal.written();
        (running.frames, running.bytes, running.has_moved_start) = (Some(Vec::new()), 0, false);
        self.captured.store(captured.0, Ordering::Release);
        Ok(Some((log.capture_written(), captured, take(&mut *running.waiting.lock()))))
    }

    /// Writes the `Synced` record, and after it what was held back, if that is small. Returns whether it was not. An error
    /// says whether a later attempt may succeed.
    fn journal_bypassed(
        &self,
        bypass: &mut Bypass,
        mut later: Vec<Completion>,
        (synced, log_start_offset): (SyncedLog, i64),
    ) -> Result<bool, (bool, String)> {
        let ends = bypass.frames.is_some();
        bypass.waiting.lock().extend(ends.then(|| take(&mut later)).into_iter().flatten());
        let served = Arc::new(Mutex::new(std::mem::replace(&mut *bypass.waiting.lock(), later)));
        let on_synced: Completion = Box::new({
            let served = Arc::clone(&served);
            move |result| take(&mut *served.lock()).into_iter().for_each(|each: Completion| each(result.clone()))
        });
        let frames: Vec<_> = bypass.frames.iter().flatten().map(|(appended, bytes)| (appended, bytes)).collect();
        let start = (ends && bypass.has_moved_start).then_some(Record::LogStart { replica: self.id, log_start_offset });
        let written =
            self.journal_frames(Some(Record::Synced { replica: self.id, synced }), &frames, start, Some(on_synced));
        written.map(|()| !ends).map_err(|error| {
            bypass.waiting.lock().splice(..0, take(&mut *served.lock()));
            (matches!(error, JournalError::Full { .. }), error.to_string())
        })
    }

    /// Journals frames between two other records.
    fn journal_frames(
        &self,
        before: Option<Record<'_>>,
        frames: &[WrittenFrame<'_>],
        after: Option<Record<'_>>,
        on_synced: Option<Completion>,
    ) -> Result<(), JournalError> {
        if let (None, [only], None) = (before, frames, after) {
            return self.shared.write_record(&self.record_of(only.0, &parts_of(only)), on_synced).map(drop);
        }
        let parts: Vec<_> = frames.iter().map(parts_of).collect();
        let entries = frames.iter().zip(&parts).map(|((appended, _), parts)| self.record_of(appended, parts));
        let records: Vec<_> = before.into_iter().chain(entries).chain(after).collect();
        self.shared.write_records(&records, on_synced).map(drop)
    }

    /// Builds the journal record for an appended frame.
    pub(in crate::raft) fn record_of<'a>(&self, appended: &AppendedFrame, frame: &'a [IoSlice<'a>]) -> Record<'a> {
        let AppendedFrame { index, leader_epoch, base_offset, frame_crc, opens_segment, .. } = *appended;
        Record::Entry { replica: self.id, index, leader_epoch, base_offset, frame, frame_crc, opens_segment }
    }

    #[cfg(any(test, feature = "test-hooks"))]
    fn plant_bugs(&self, capture: Capture) -> Capture {
        use crate::os::planted::Bug;
        match self.write().state.log_mut() {
            Ok(log) if Bug::SyncedTooEarly.is_planted() => capture.without(log, true),
            Ok(log) if Bug::SegmentNameNotSynced.is_planted() => capture.without(log, false),
            _ => capture,
        }
    }
}

fn parts_of<'a>((appended, bytes): &WrittenFrame<'a>) -> [IoSlice<'a>; 2] {
    [IoSlice::new(&appended.prefix), IoSlice::new(&bytes[PATCHED_LEN..])]
}
