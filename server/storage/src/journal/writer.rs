//! Appends records and syncs them in groups.
//!
//! An append calls `write()` under one mutex before it returns, so the record survives `kill -9` from then on. The sync
//! thread syncs everything written during its previous sync, and then runs the callbacks in stream order.

mod disk_test;
mod spare;

use std::{
    collections::VecDeque,
    fmt,
    io::{self, IoSlice},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread::JoinHandle,
};

use tidemark_system::{Condvar, Mutex, MutexGuard};

use self::spare::OnRoom;
use super::{
    checkpoint::{self, Checkpoint},
    disk_watch::DiskWatch,
    emergency,
    error::{JournalError, JournalFailure},
    file::{FILE_HEADER_LEN, FileHeader, JournalFile, at, unless_full},
    mark::{Mark, MarkFile},
    record::{Header, Lsn, PAYLOAD_BYTES_MAX, Parts, RECORD_HEADER_LEN, Record, ReplicaId},
    unreadable,
};
use crate::{
    metrics::Histogram,
    os::{
        blocking::{debug_assert_may_wait, off_runtime},
        disk::{SharedDisk, SharedFile},
        jobs::Jobs,
        thread,
    },
};

/// Called when the record is durable or the sync has failed. It runs on the sync thread, in stream order, and must be
/// short.
pub type Completion = Box<dyn FnOnce(Result<(), JournalFailure>) + Send>;

/// Pads a record and follows the last one, which distinguishes a clean end from a torn one.
const ZEROS: [u8; RECORD_HEADER_LEN] = [0; RECORD_HEADER_LEN];

/// How the journal uses its files.
#[derive(Debug, Clone, Copy)]
pub struct JournalConfig {
    /// Bytes of the first file; small, so that a first start is fast.
    pub initial_file_bytes: u64,
    /// The maximum file size. Each file is four times as large as the previous one, up to this limit.
    pub file_bytes_max: u64,
    /// Runs syncs on the waiting thread, with no sync thread. For tests that cut the power at every step.
    pub inline_sync: bool,
}

impl Default for JournalConfig {
    fn default() -> Self {
        Self { initial_file_bytes: 256 << 10, file_bytes_max: 16 << 20, inline_sync: false }
    }
}

/// The state that recovery passes to the writer.
pub(super) struct Start {
    pub disk: SharedDisk,
    pub dir: PathBuf,
    pub config: JournalConfig,
    pub generation: u64,
    pub replay_from: Lsn,
    /// The checksum of the record before the replay start.
    pub replay_chain: u32,
    pub parts: Vec<(JournalFile, Lsn)>,
    pub position: u64,
    pub end: Lsn,
    pub chain: u32,
    pub next_sequence: u64,
    pub boot_epoch: u32,
    pub salt: u64,
}

/// The journal of a running broker; clones share it.
#[derive(Clone)]
pub struct Journal(Arc<Shared>);

struct Shared {
    disk: SharedDisk,
    dir: PathBuf,
    config: JournalConfig,
    salt: u64,
    state: Mutex<State>,
    /// Wakes the sync thread: something was written, or the journal closes.
    work: Condvar,
    /// Wakes the threads that wait for a sync.
    done: Condvar,
    /// Serialises syncs, including inline ones.
    syncing: Mutex<MarkFile>,
    written: AtomicU64,
    synced: AtomicU64,
    syncs: AtomicU64,
    sync_times: Histogram,
    disk_watch: DiskWatch,
    /// The bytes that can be written without creating a file.
    room: AtomicU64,
    /// Creates spare files.
    jobs: Jobs,
    thread: Mutex<Option<JoinHandle<()>>>,
}

struct State {
    current: Option<JournalFile>,
    position: u64,
    end: Lsn,
    chain: u32,
    boot_epoch: u32,
    next_sequence: u64,
    /// The replica whose records move the mark outside the journal, and where the next sync must put that mark.
    marked_replica: Option<ReplicaId>,
    due_mark: Option<Lsn>,
    /// Files written since the last sync, oldest first.
    dirty: Vec<SharedFile>,
    waiting: VecDeque<(Lsn, Completion)>,
    /// Files that replay may still need, with the position of their first record; the current one is the last.
    live: Vec<(JournalFile, Lsn)>,
    /// Zeroed or used files, ready to be written.
    spare: Vec<JournalFile>,
    /// Whether a job is creating a spare file, and who waits for it.
    is_preparing: bool,
    room_waiters: Vec<OnRoom>,
    /// The last attempt to create a spare file has failed.
    lacks_spare: bool,
    checkpointed: Lsn,
    /// Replay start of the checkpoint before the last: files below it are needed by neither checkpoint file.
    before_last: Lsn,
    chains: VecDeque<(Lsn, u32)>,
    generation: u64,
    failed: Option<JournalFailure>,
    on_failure: Option<Completion>,
    closing: bool,
    /// The sync thread is waiting and must be woken. Otherwise it notices new work by itself.
    asleep: bool,
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal").field("dir", &self.0.dir).field("written", &self.written()).finish_non_exhaustive()
    }
}

impl Journal {
    pub(super) fn start(start: Start) -> Result<Self, JournalError> {
        let state = State {
            current: start.parts.last().map(|(file, _)| file.clone()),
            position: start.position,
            end: start.end,
            chain: start.chain,
            boot_epoch: start.boot_epoch,
            next_sequence: start.next_sequence,
            marked_replica: None,
            due_mark: None,
            dirty: Vec::new(),
            waiting: VecDeque::new(),
            live: start.parts,
            spare: Vec::new(),
            is_preparing: false,
            room_waiters: Vec::new(),
            lacks_spare: false,
            checkpointed: start.replay_from,
            before_last: start.replay_from,
            chains: VecDeque::from([(start.replay_from, start.replay_chain)]),
            generation: start.generation,
            failed: None,
            on_failure: None,
            closing: false,
            asleep: false,
        };
        let journal = Self(Arc::new(Shared {
            disk: start.disk,
            dir: start.dir,
            config: start.config,
            salt: start.salt,
            state: Mutex::new(state),
            work: Condvar::default(),
            done: Condvar::default(),
            syncing: Mutex::default(),
            written: AtomicU64::new(start.end.0),
            synced: AtomicU64::new(start.end.0),
            syncs: AtomicU64::new(0),
            sync_times: Histogram::default(),
            disk_watch: DiskWatch::default(),
            room: AtomicU64::new(0),
            jobs: Jobs::new("journal-file", usize::from(!start.config.inline_sync)),
            thread: Mutex::new(None),
        }));
        journal.0.note_room(&journal.0.lock());
        if !start.config.inline_sync {
            let shared = journal.0.clone();
            let handle = at(&journal.0.dir, thread::spawn_vital("journal-sync", move || shared.run()))?;
            *journal.0.thread.lock() = Some(handle);
        }
        Ok(journal)
    }

    /// Writes one record and returns the position after it. The record survives `kill -9` from now on, and a power cut
    /// once `on_synced` has been called with `Ok`.
    ///
    /// # Errors
    /// After [`JournalError::Full`], nothing was written. Any other error means that this or an earlier write failed,
    /// and the process must stop.
    pub fn append(&self, record: &Record<'_>, on_synced: Option<Completion>) -> Result<Lsn, JournalError> {
        self.append_all(std::slice::from_ref(record), on_synced)
    }

    /// Writes several consecutive records, with one write per file.
    ///
    /// # Errors
    /// Fails like [`Self::append`], except that the first records may have been written before the disk filled up.
    pub fn append_all(&self, records: &[Record<'_>], on_synced: Option<Completion>) -> Result<Lsn, JournalError> {
        let shared = &*self.0;
        let mut state = shared.lock();
        state.check()?;
        let written = match shared.write(&mut state, records) {
            Err(error) if !matches!(error, JournalError::Full { .. }) => return Err(shared.fail(state, "write", error)),
            written => written,
        };
        #[cfg(any(test, feature = "test-hooks"))]
        let (on_synced, early) = match records {
            [Record::Entry { .. }, ..] if crate::os::planted::Bug::AckBeforeSync.is_planted() => (None, on_synced),
            _ => (on_synced, None),
        };
        if let (Ok(end), Some(completion)) = (&written, on_synced) {
            state.waiting.push_back((*end, completion));
        }
        // Records written before the disk filled up are part of the stream, and a checkpoint waits for their sync.
        shared.written.store(state.end.0, Ordering::Release);
        shared.note_room(&state);
        let asleep = std::mem::take(&mut state.asleep);
        drop(state);
        #[cfg(any(test, feature = "test-hooks"))]
        early.into_iter().for_each(|early| early(Ok(())));
        if asleep {
            shared.work.notify_one();
        }
        written
    }

    /// Calls `completion` once everything written so far is durable, which may be immediately.
    ///
    /// # Errors
    /// Fails without calling it if a write or sync has failed.
    pub fn when_synced(&self, completion: Completion) -> Result<(), JournalError> {
        if self.0.config.inline_sync {
            self.sync_blocking(self.written())?;
        }
        let mut state = self.0.lock();
        state.check()?;
        let written = self.written();
        if self.synced() < written {
            state.waiting.push_back((written, completion));
            return Ok(());
        }
        drop(state);
        completion(Ok(()));
        Ok(())
    }

    /// Calls `on_failure` when a write or a sync fails, even one that nobody waits for.
    pub(crate) fn when_failed(&self, on_failure: Completion) {
        let mut state = self.0.lock();
        match state.failed.clone() {
            Some(failed) => on_failure(Err(failed)),
            None => state.on_failure = Some(on_failure),
        }
    }

    /// Treats this replica's records like votes: each costs a second sync, and a torn tail leaves no doubt about them.
    pub(crate) fn mark_records_of(&self, replica: ReplicaId) {
        self.0.lock().marked_replica = Some(replica);
    }

    /// The position after the last written record.
    pub fn written(&self) -> Lsn {
        Lsn(self.0.written.load(Ordering::Acquire))
    }

    /// The position below which everything survives a power cut.
    pub fn synced(&self) -> Lsn {
        Lsn(self.0.synced.load(Ordering::Acquire))
    }

    /// How long the syncs took.
    pub fn sync_times(&self) -> Histogram {
        self.0.sync_times.clone()
    }

    /// How many syncs there were.
    pub fn syncs(&self) -> u64 {
        self.0.syncs.load(Ordering::Relaxed)
    }

    /// The replay start of the last checkpoint. The next checkpoint may use the same position.
    pub fn checkpointed(&self) -> Lsn {
        self.0.lock().checkpointed
    }

    /// Waits until everything below `upto` survives a power cut.
    ///
    /// # Errors
    /// A sync failed.
    pub fn sync_blocking(&self, upto: Lsn) -> Result<(), JournalError> {
        if self.0.config.inline_sync {
            while self.synced() < upto {
                self.0.sync_once()?;
            }
            return Ok(());
        }
        debug_assert_may_wait();
        let mut state = self.0.lock();
        while self.synced() < upto {
            state.check()?;
            state = self.0.done.wait(state);
        }
        Ok(())
    }

    /// Writes a checkpoint and frees the files that neither checkpoint needs. The caller must have synced the logs in
    /// it.
    ///
    /// # Errors
    /// After an I/O error the older checkpoint stays valid. If the disk was full, the call can be retried.
    pub fn checkpoint(&self, checkpoint: &Checkpoint) -> Result<(), JournalError> {
        // Recovery skips records below these positions. If one were past the durable end, new records would be skipped.
        let captured = checkpoint.replicas.iter().map(|replica| replica.captured);
        self.sync_blocking(captured.fold(checkpoint.replay_from, Lsn::max))?;
        let (generation, previous) = {
            let mut state = self.0.lock();
            state.check()?;
            (state.generation + 1, state.chain_at(checkpoint.replay_from))
        };
        let checkpoint = Checkpoint { previous, ..checkpoint.clone() };
        let write = || checkpoint::write(&self.0.disk, &self.0.dir, generation, &checkpoint);
        write().or_else(|error| match error {
            JournalError::Full { .. } if !error.lacks_descriptors() => {
                // A checkpoint frees more space than it needs.
                emergency::release(&self.0.disk, &self.0.dir);
                write()
            }
            other => Err(other),
        })?;
        // Advance the generation only on success, or the next checkpoint would replace the only good file.
        self.0.lock().generation = generation;
        self.0.recycle(checkpoint.replay_from)?;
        self.reserve_space();
        Ok(())
    }

    /// Reserves the disk space that a start on a full disk needs, unless it is reserved or the disk is nearly full.
    pub fn reserve_space(&self) {
        emergency::keep(&self.0.disk, &self.0.dir, self.0.config.initial_file_bytes);
    }

    /// Remembers the current end as a possible replay start for a checkpoint.
    pub fn mark(&self) -> Lsn {
        let mut state = self.0.lock();
        let place = (state.end, state.chain);
        state.chains.push_back(place);
        place.0
    }

    /// Syncs what was written and ends the thread. Appending afterwards fails.
    ///
    /// # Errors
    /// The last sync failed.
    pub fn close(&self) -> Result<(), JournalError> {
        let result = self.sync_blocking(self.written());
        self.0.lock().closing = true;
        self.0.work.notify_all();
        if let Some(handle) = self.0.thread.lock().take() {
            // If a callback has panicked, there is nothing left to do about it.
            let _ = handle.join();
        }
        self.0.jobs.finish();
        result
    }
}

impl State {
    fn check(&self) -> Result<(), JournalError> {
        match &self.failed {
            Some(failed) => Err(failed.clone().into()),
            None => Ok(()),
        }
    }

    fn chain_at(&mut self, place: Lsn) -> u32 {
        let chain = self.chains.iter().find(|(at, _)| *at == place).map_or(self.chain, |(_, chain)| *chain);
        self.chains.retain(|(at, _)| *at >= place);
        chain
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn write(&self, state: &mut State, records: &[Record<'_>]) -> Result<Lsn, JournalError> {
        let parts: Vec<Parts<'_>> = records.iter().map(Record::parts).collect();
        if parts.iter().any(|parts| parts.header.payload_len as usize > PAYLOAD_BYTES_MAX) {
            let cause =
                io::Error::new(io::ErrorKind::InvalidInput, "the record exceeds the journal's maximum record size");
            return Err(JournalError::Io { path: self.dir.clone(), cause });
        }
        let mut left = &parts[..];
        while let Some(first) = left.first() {
            let (file, space_left) = self.file_for(state, first.header.record_len())?;
            let ends = left.iter().scan(0, |end, parts| {
                *end += parts.header.record_len();
                Some(*end)
            });
            let (together, rest) = left.split_at(ends.take_while(|end| *end <= space_left).count());
            self.write_to(&file, space_left, state, together)?;
            left = rest;
        }
        Ok(state.end)
    }

    /// Writes records to the current file, which has enough space left for them.
    fn write_to(
        &self,
        file: &SharedFile,
        space_left: u64,
        state: &mut State,
        records: &[Parts<'_>],
    ) -> Result<(), JournalError> {
        let synced = Lsn(self.synced.load(Ordering::Acquire));
        let (mut end, mut previous) = (state.end, state.chain);
        let chained = records.iter().map(|parts| {
            let header = Header { lsn: end, synced, previous, boot_epoch: state.boot_epoch, ..parts.header };
            let head = header.encode(self.salt);
            (end.0, previous) = (end.0 + header.record_len(), Header::chain(&head));
            head
        });
        let heads: Vec<[u8; RECORD_HEADER_LEN]> = chained.collect();
        let mut slices: Vec<IoSlice<'_>> = Vec::with_capacity(5 * records.len() + 1);
        for (head, parts) in heads.iter().zip(records) {
            slices.extend([IoSlice::new(head), IoSlice::new(&parts.small)]);
            slices.extend(parts.frame.iter().map(|part| IoSlice::new(part)));
            let padding = parts.header.record_len() as usize - head.len() - parts.header.payload_len as usize;
            slices.push(IoSlice::new(&ZEROS[..padding]));
        }
        let len = end.0 - state.end.0;
        slices.push(IoSlice::new(&ZEROS[..(space_left - len).min(RECORD_HEADER_LEN as u64) as usize]));
        // After a partial write to a full disk, the position and checksum chain are unchanged, so the next records
        // overwrite it.
        unless_full(&self.dir, unreadable::write(file, state.position + space_left, &slices, state.position))?;
        if !state.dirty.iter().any(|dirty| Arc::ptr_eq(dirty, file)) {
            state.dirty.push(file.clone());
        }
        state.position += len;
        (state.end, state.chain) = (end, previous);
        if records
            .iter()
            .any(|Parts { header, .. }| header.is_vote() || state.marked_replica == Some(ReplicaId(header.replica)))
        {
            state.due_mark = Some(end);
        }
        Ok(())
    }

    /// Returns the current or next file with space for `len` bytes, and the space left in it.
    fn file_for(&self, state: &mut State, len: u64) -> Result<(SharedFile, u64), JournalError> {
        if let Some(current) = state.current.as_ref().filter(|current| state.position + len <= current.len) {
            return Ok((current.file.clone(), current.len - state.position));
        }
        let wanted = FILE_HEADER_LEN + len;
        let spare =
            state.spare.iter().position(|spare| spare.len >= wanted).map(|place| state.spare.swap_remove(place));
        let next = match spare {
            Some(file) => file,
            // Writers of batches wait for room first, so this happens only on a full disk or after a burst of other records.
            None => off_runtime(|| {
                let (sequence, bytes) = self.next_file(state, wanted);
                match self.create_file(sequence, bytes) {
                    Err(error @ JournalError::Full { .. }) if !error.lacks_descriptors() => {
                        // A small file is enough for the records that free disk space.
                        emergency::release(&self.disk, &self.dir);
                        self.create_file(sequence, self.config.initial_file_bytes.max(wanted))
                    }
                    created => created,
                }
            })?,
        };
        let (start, previous, boot_epoch) = (state.end, state.chain, state.boot_epoch);
        let header = FileHeader { start, previous, boot_epoch, len: next.len, salt: self.salt };
        // Stale bytes after the header must not look like a torn tail.
        let left = next.len.saturating_sub(FILE_HEADER_LEN).min(RECORD_HEADER_LEN as u64) as usize;
        let (head, blank) = (header.encode(), &ZEROS[..left]);
        let written = unreadable::write(&next.file, next.len, &[IoSlice::new(&head), IoSlice::new(blank)], 0);
        if let Err(error) = unless_full(&self.dir, written) {
            state.spare.push(next);
            return Err(error);
        }
        state.position = FILE_HEADER_LEN;
        state.live.push((next.clone(), state.end));
        let found = (next.file.clone(), next.len - FILE_HEADER_LEN);
        state.current = Some(next);
        Ok(found)
    }

    fn run(self: &Arc<Self>) {
        loop {
            {
                let mut state = self.lock();
                while state.dirty.is_empty() && !state.closing {
                    state.asleep = true;
                    state = self.work.wait(state);
                }
                if state.dirty.is_empty() || state.failed.is_some() {
                    return;
                }
            }
            if self.sync_once().is_err() {
                return;
            }
            self.prepare_spare();
        }
    }

    /// Syncs everything written so far and runs the waiting callbacks.
    fn sync_once(&self) -> Result<(), JournalError> {
        let mut mark_file = self.syncing.lock();
        let (dirty, upto, mark) = {
            let mut state = self.lock();
            state.check()?;
            let mark = state.due_mark.take().map(|end| Mark {
                boot_epoch: state.boot_epoch,
                end,
                replica: state.marked_replica,
            });
            (std::mem::take(&mut state.dirty), state.end, mark)
        };
        let sync = |file: &SharedFile| self.disk_watch.watch_sync(|| self.sync_times.time(|| file.sync_data()));
        let write_mark = |mark| self.disk_watch.watch(|| mark_file.write(&self.disk, &self.dir, mark));
        if let Err(cause) = dirty.iter().try_for_each(sync).and_then(|()| mark.map_or(Ok(()), write_mark)) {
            return Err(self.fail(self.lock(), "sync", JournalError::Io { path: self.dir.clone(), cause }));
        }
        self.syncs.fetch_add(1, Ordering::Relaxed);
        let ready: Vec<Completion> = {
            let mut state = self.lock();
            self.synced.store(upto.0, Ordering::Release);
            let count = state.waiting.partition_point(|(end, _)| *end <= upto);
            state.waiting.drain(..count).map(|(_, completion)| completion).collect()
        };
        for completion in ready {
            completion(Ok(()));
        }
        self.done.notify_all();
        Ok(())
    }

    /// Marks the journal as failed permanently and notifies all waiters.
    fn fail(&self, mut state: MutexGuard<'_, State>, action: &'static str, error: JournalError) -> JournalError {
        let cause = match error {
            JournalError::Io { cause, .. } => cause,
            other => io::Error::other(other.to_string()),
        };
        let failed = JournalFailure { action, cause: Arc::new(cause) };
        state.failed = Some(failed.clone());
        self.note_room(&state);
        let (waiting, on_failure) = (std::mem::take(&mut state.waiting), state.on_failure.take());
        drop(state);
        for completion in waiting.into_iter().map(|(_, completion)| completion).chain(on_failure) {
            completion(Err(failed.clone()));
        }
        self.work.notify_all();
        self.done.notify_all();
        failed.into()
    }
}
