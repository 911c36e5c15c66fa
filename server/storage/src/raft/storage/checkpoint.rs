//! A checkpoint syncs every log and records where each one ends, which frees the older journal files.
//!
//! One thread writes checkpoints and also runs the syncs for `flush.ms`. `journal` encodes checkpoints and deletes its
//! files.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use tidemark_system::{Condvar, Mutex};
use tokio::time::Instant;

use super::{
    captured_state::{CaptureGuard, CapturedState},
    directory::Storage,
    replica_list::Entry,
    scrub::Scrubber,
};
use crate::{
    journal::{Checkpoint, Lsn, ReplicaCheckpoint, ReplicaId},
    os::{descriptors, memory},
    raft::{error::StorageError, replica::Replica},
};

/// The most files and directories that a checkpoint syncs individually. Above this, it syncs the whole file system.
const SINGLE_SYNCS_MAX: usize = 16;
/// For how many checkpoint intervals the journal keeps the records of a log that could not be opened.
const KEPT_TIMES: u64 = 4;

/// A checkpoint is put off until the logs have had this many bytes each on average, but at most for `SCALE_MAX` intervals.
const BYTES_PER_LOG: u64 = 32 << 10;
const SCALE_MAX: u64 = 8;
/// A shorter journal is not worth the writes of two checkpoints.
const SHORTENING_BYTES: u64 = 16 << 20;
/// Unsynced data may fill the memory divided by this. By default, Linux makes writers wait from about 15 % on.
const BACKLOG_PART: u64 = 10;

/// Schedules the work of the checkpoint thread.
#[derive(Debug)]
pub(in crate::raft) struct CheckpointScheduler {
    checkpoint_bytes: u64,
    /// The bytes between two checkpoints, which grow with the number of logs that are written.
    interval: AtomicU64,
    /// The bytes appended since the last checkpoint.
    written: AtomicU64,
    /// The bytes that no complete checkpoint covers, and the number at which clients must wait.
    backlog: AtomicU64,
    backlog_max: u64,
    is_running: AtomicBool,
    /// The position from which a lack of space is worth two checkpoints again.
    next_shortening: AtomicU64,
    /// The bytes that the scrub has read.
    pub scrubbed: AtomicU64,
    work: Mutex<Work>,
    wake: Condvar,
}

#[derive(Debug, Default)]
struct Work {
    checkpoint: bool,
    closing: bool,
    /// Replicas to be synced, and when.
    flushes: Vec<(Instant, Weak<Replica>)>,
}

impl CheckpointScheduler {
    pub fn new(checkpoint_bytes: u64) -> Self {
        let (written, scrubbed) = (AtomicU64::new(0), AtomicU64::new(0));
        let (backlog, backlog_max) = (
            AtomicU64::new(0),
            (memory::total_bytes().min(tidemark_system::memory::Limit::of_process().0) / BACKLOG_PART)
                .max(checkpoint_bytes.saturating_mul(2)),
        );
        Self {
            checkpoint_bytes,
            interval: AtomicU64::new(checkpoint_bytes),
            backlog,
            backlog_max,
            is_running: AtomicBool::new(false),
            next_shortening: AtomicU64::new(0),
            written,
            scrubbed,
            work: Mutex::default(),
            wake: Condvar::default(),
        }
    }

    /// Counts appended bytes; asks for a checkpoint once there are enough.
    pub fn note_written(&self, bytes: u64) {
        self.backlog.fetch_add(bytes, Relaxed);
        let before = self.written.fetch_add(bytes, Relaxed);
        let interval = self.interval.load(Relaxed);
        if before < interval && before + bytes >= interval {
            self.request();
        }
    }

    /// Whether so much is unsynced that the kernel would soon make writers wait.
    pub fn is_backlogged(&self) -> bool {
        let is_backlogged = self.backlog.load(Relaxed) > self.backlog_max;
        if is_backlogged {
            self.request();
        }
        is_backlogged
    }

    /// Whether the broker is stopping.
    pub fn is_closing(&self) -> bool {
        self.work.lock().closing
    }

    /// Asks for a checkpoint.
    pub fn request(&self) {
        self.work.lock().checkpoint = true;
        self.wake.notify_one();
    }

    /// Asks for a checkpoint, unless one is running.
    pub fn request_once(&self) {
        if !self.is_running.load(Relaxed) {
            self.request();
        }
    }

    /// Schedules a checkpoint after an eighth of the usual interval.
    fn request_soon(&self) {
        self.written.store(self.interval.load(Relaxed) - self.checkpoint_bytes / 8, Relaxed);
    }

    /// Adapts the interval to the number of logs that the last checkpoint has synced. Each costs it a new file.
    fn scale_to(&self, logs: u64) {
        let interval =
            (logs * BYTES_PER_LOG).clamp(self.checkpoint_bytes, self.checkpoint_bytes.saturating_mul(SCALE_MAX));
        self.interval.store(interval, Relaxed);
        if self.written.load(Relaxed) >= interval.max(1) {
            self.request();
        }
    }

    /// Schedules a sync of one replica's log after `after_ms`.
    pub fn flush_later(&self, replica: &Arc<Replica>, after_ms: u64) {
        let due = Instant::now() + Duration::from_millis(after_ms);
        self.work.lock().flushes.push((due, Arc::downgrade(replica)));
        self.wake.notify_one();
    }

    /// Ends the thread.
    pub fn close(&self) {
        self.work.lock().closing = true;
        self.wake.notify_one();
    }

    /// Waits until work is due, at the latest until `scrub`. Returns `None` once closed.
    fn next(&self, scrub: Instant) -> Option<DueWork> {
        let mut work = self.work.lock();
        loop {
            if work.closing {
                return None;
            }
            if std::mem::take(&mut work.checkpoint) {
                return Some(DueWork::Checkpoint);
            }
            let now = Instant::now();
            if let Some(place) = work.flushes.iter().position(|(due, _)| *due <= now) {
                return Some(DueWork::Flush(work.flushes.swap_remove(place).1));
            }
            if scrub <= now {
                return Some(DueWork::Scrub);
            }
            let first = work.flushes.iter().map(|(due, _)| *due).fold(scrub, Instant::min);
            work = self.wake.wait_timeout(work, first - now);
        }
    }
}

enum DueWork {
    Checkpoint,
    Flush(Weak<Replica>),
    Scrub,
}

/// The body of the `checkpoint` thread. It sleeps while nothing is due, and wakes hourly if there is nothing to scrub.
pub(in crate::raft) fn run(storage: &Storage, scrub_interval: Duration) {
    let mut scrubber = Scrubber::new(scrub_interval);
    while let Some(due) = storage.shared.scheduler.next(scrubber.due()) {
        match due {
            DueWork::Scrub => scrubber.step(storage),
            DueWork::Checkpoint => {
                if let Err(error) = storage.checkpoint() {
                    if error.is_retryable() {
                        tracing::warn!(%error, "postponed a checkpoint; the journal keeps its files until the next one");
                        storage.shared.scheduler.request_soon();
                        continue;
                    }
                    return;
                }
            }
            DueWork::Flush(replica) => {
                // A failed flush has already reported its error to the broker.
                let _ = replica.upgrade().map(|replica| replica.flush_records());
            }
        }
    }
}

impl Storage {
    /// Syncs every log and writes a checkpoint. This blocks the caller, but not appends.
    ///
    /// # Errors
    /// An I/O error stops the broker, unless disk space or file descriptors merely ran out.
    pub fn checkpoint(&self) -> Result<(), StorageError> {
        let _one = self.checkpointing.lock();
        // After a failed sync the kernel marks the lost pages as clean, so another sync would wrongly succeed.
        self.shared.check()?;
        let backlog = &self.shared.scheduler.backlog;
        self.shared.scheduler.is_running.store(true, Relaxed);
        let (covered, written) = (backlog.load(Relaxed), self.write_checkpoint());
        self.shared.scheduler.is_running.store(false, Relaxed);
        // After a failure, clients go on too, and get their own errors.
        backlog.fetch_sub(covered, Relaxed);
        self.shared.ready.notify_waiters();
        written.inspect_err(|error| {
            if !error.is_retryable() {
                self.shared.fail(&error.to_string());
            }
        })
    }

    /// Frees the files of the journal and those that the logs have deleted, unless little was written since the last time.
    pub(crate) async fn shorten_journal(self: &Arc<Self>) {
        let written = self.shared.journal.written().0;
        if written >= self.shared.scheduler.next_shortening.load(Relaxed) {
            self.shared.scheduler.next_shortening.store(written + SHORTENING_BYTES, Relaxed);
            let storage = Arc::clone(self);
            // A checkpoint that is not just postponed has already stopped the broker.
            let _ = self.shared.scans.run(move || storage.checkpoint().and_then(|()| storage.checkpoint())).await;
        }
        self.await_removals().await;
    }

    fn write_checkpoint(&self) -> Result<(), StorageError> {
        let shared = &self.shared;
        shared.scheduler.written.store(0, Relaxed);
        let (replay_from, unsynced_names, entries): (_, _, Vec<(ReplicaId, Entry)>) = {
            let mut list = self.list();
            // Every record before this position belongs to a listed replica, whose log is captured afterwards.
            let replay_from = shared.journal.mark();
            let entries = list.by_id.iter().map(|(id, entry)| (*id, entry.clone())).collect();
            (replay_from, std::mem::take(&mut list.unsynced_names), entries)
        };
        #[cfg(any(test, feature = "test-hooks"))]
        let unsynced_names = unsynced_names && !crate::os::planted::Bug::DirectoryNotSynced.is_planted();
        if unsynced_names && let Err(error) = StorageError::at(&shared.dir, shared.disk.sync_dir(&shared.dir)) {
            self.list().unsynced_names = true;
            return Err(error);
        }
        let replay_from = self.keep_records(replay_from, &entries);
        let captured = self.sync_logs(&entries)?;
        let mut replicas = Vec::with_capacity(entries.len());
        let mut list = self.list();
        let mut written = Vec::with_capacity(entries.len());
        for ((id, entry), captured) in entries.into_iter().zip(captured) {
            // The replica was deleted meanwhile, and the journal records that after the mark.
            let Some(known) = list.by_id.get_mut(&id) else { continue };
            known.last = captured.clone();
            written.push((entry.replica, captured.clone()));
            let (topic_id, partition) = entry.key;
            let (vote, member) = captured.member.map_or((None, None), |member| (member.vote, Some(member.kept)));
            replicas.push(ReplicaCheckpoint {
                replica: id,
                topic_id: *topic_id.as_bytes(),
                partition,
                dir: entry.dir,
                captured: captured.lsn,
                unjournaled: captured.unjournaled,
                log_start_offset: captured.log_start_offset,
                vote,
                end: captured.end,
                quarantined: captured.quarantined,
                member,
            });
        }
        let next_replica_id = list.next_id;
        drop(list);
        let boot_epoch = self.boot_epoch;
        let checkpoint = Checkpoint { replay_from, previous: 0, boot_epoch, next_replica_id, replicas };
        shared.journal.checkpoint(&checkpoint)?;
        written.iter().for_each(|(replica, captured)| replica.checkpointed(captured));
        Ok(())
    }

    /// Chooses where the next recovery starts to replay. The journal may hold the only copy of recent records of a log
    /// that could not be opened. It keeps them for a later startup while there is disk space and they are not too old.
    fn keep_records(&self, mark: Lsn, entries: &[(ReplicaId, Entry)]) -> Lsn {
        let before = self.shared.journal.checkpointed();
        let lacks = |entry: &&Entry| entry.lacks_records && entry.last.lsn >= before && entry.replica.has_failed();
        let mut lacking = entries.iter().map(|(_, entry)| entry).filter(lacks).peekable();
        let kept_bytes_max = self.shared.scheduler.checkpoint_bytes.saturating_mul(KEPT_TIMES);
        if lacking.peek().is_some() && mark.0 - before.0 <= kept_bytes_max && self.shared.free_space.take(0) {
            return before;
        }
        for entry in lacking {
            tracing::error!(
                log = entry.dir,
                "discarding the journal records of a log that could not be opened, to free space; only the records in \
                 its segments remain"
            );
        }
        mark
    }

    /// Syncs every log and returns where each one ends. It takes the logs in groups, because each keeps some files open until
    /// they are synced.
    fn sync_logs(&self, entries: &[(ReplicaId, Entry)]) -> Result<Vec<CapturedState>, StorageError> {
        let (mut captured, mut group, mut written) = (vec![None; entries.len()], Vec::new(), 0);
        let (mut syncs, syncs_max) = (0, (descriptors::limit() / 16).clamp(SINGLE_SYNCS_MAX as u64 + 1, 4096) as usize);
        let mut settle = |group: Vec<(usize, CaptureGuard<'_>)>, before: Result<(), StorageError>| {
            let synced = before.and_then(|()| self.sync_group(&group));
            for (place, capturing) in group {
                match &synced {
                    // The next checkpoint must not assume that these files are synced.
                    Err(error) if error.is_retryable() => entries[place].1.replica.take_back(&capturing),
                    // A job that waits for the log's lock must not sync it again.
                    Err(error) => self.shared.fail(&error.to_string()),
                    Ok(()) => captured[place] = Some(capturing.captured()),
                }
            }
            synced
        };
        for (place, (_, entry)) in entries.iter().enumerate() {
            let capturing = match entry.replica.capture() {
                Ok(Some(capturing)) => capturing,
                Ok(None) => continue,
                Err(error) => return settle(group, Err(error.into())).map(|()| Vec::new()),
            };
            written += u64::from(capturing.sync_count() > 0);
            if !capturing.is_awaited {
                syncs += capturing.sync_count();
                group.push((place, capturing));
            } else if let Err(error) = settle(vec![(place, capturing)], Ok(())) {
                return settle(group, Err(error)).map(|()| Vec::new());
            }
            if syncs >= syncs_max {
                syncs = 0;
                settle(std::mem::take(&mut group), Ok(()))?;
            }
        }
        settle(group, Ok(()))?;
        self.shared.scheduler.scale_to(written);
        let all = captured.into_iter().zip(entries);
        Ok(all
            .map(|(captured, (_, entry))| captured.unwrap_or_else(|| entry.replica.not_captured(&entry.last)))
            .collect())
    }

    /// With many files this syncs the whole file system, because each individual sync waits for the device (measured: 3.9 s
    /// for 4,000 files, 0.02 s for their file system).
    fn sync_group(&self, group: &[(usize, CaptureGuard<'_>)]) -> Result<(), StorageError> {
        let syncs: usize = group.iter().map(|(_, capturing)| capturing.sync_count()).sum();
        match &self.shared.file_system {
            Some(file_system) if syncs > SINGLE_SYNCS_MAX => StorageError::at(&self.shared.dir, file_system.sync()),
            file_system => match (group.iter().try_for_each(|(_, capturing)| capturing.sync()), file_system) {
                // The file system handle is already open and needs no new descriptor.
                (Err(error), Some(file_system)) if error.lacks_descriptors() => {
                    StorageError::at(&self.shared.dir, file_system.sync())
                }
                (synced, _) => Ok(synced?),
            },
        }
    }
}
