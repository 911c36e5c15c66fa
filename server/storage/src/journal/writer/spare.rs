//! Keeps the journal supplied with files: a job creates the next one in time, and checkpoints free old ones for reuse.

use std::{
    io::IoSlice,
    sync::{Arc, atomic::Ordering},
};

use super::{Journal, Shared, State};
use crate::{
    journal::{
        error::JournalError,
        file::{FILE_HEADER_LEN, JournalFile, at, path_of, temporary_path_of},
        former,
        record::Lsn,
        unreadable,
    },
    os::disk::is_shortage,
};

/// The number of files kept for reuse. Two checkpoints free this many of the largest size, so a busy journal never
/// creates files. Zeroing a new file costs as much as filling it with records.
const SPARE_FILES_MAX: usize = 8;
/// The end of the last file is left to votes and other small records, whose writers do not wait for room.
const RESERVED_BYTES: u64 = 32 << 10;

/// Called when a job has tried to create a file.
pub(crate) type OnRoom = Box<dyn FnOnce() + Send>;

impl Journal {
    /// Whether records of this size can be written without creating a file first. More than half a file counts as half.
    pub(crate) fn has_room(&self, bytes: u64) -> bool {
        self.0.jobs.is_inline()
            || self.0.room.load(Ordering::Relaxed) >= bytes.clamp(1, self.0.config.file_bytes_max / 2)
    }

    /// Starts to create a file with room for `bytes`, unless one is being created, and calls `on_room` afterwards.
    pub(crate) fn make_room(&self, bytes: u64, on_room: OnRoom) {
        let mut state = self.0.lock();
        if self.has_room(bytes) {
            drop(state);
            return on_room();
        }
        state.room_waiters.push(on_room);
        self.0.begin_spare(state, bytes.min(self.0.config.file_bytes_max / 2));
    }
}

impl Shared {
    /// Publishes how much can be written without a new file. If none can be created, writers go on and get the error.
    pub(super) fn note_room(&self, state: &State) {
        let left =
            state.current.as_ref().map_or(0, |current| current.len.saturating_sub(state.position + RESERVED_BYTES));
        let room = state.spare.iter().map(|spare| spare.len - FILE_HEADER_LEN).fold(left, u64::max);
        let is_hopeless = state.lacks_spare || state.failed.is_some() || state.closing;
        self.room.store(if is_hopeless { u64::MAX } else { room }, Ordering::Relaxed);
    }

    /// Starts to create the next file once the current one is half full.
    pub(super) fn prepare_spare(self: &Arc<Self>) {
        let state = self.lock();
        if state.spare.is_empty() && state.current.as_ref().is_some_and(|current| state.position >= current.len / 2) {
            self.begin_spare(state, 0);
        }
    }

    fn begin_spare(self: &Arc<Self>, mut state: tidemark_system::MutexGuard<'_, State>, bytes: u64) {
        if std::mem::replace(&mut state.is_preparing, true) {
            return;
        }
        let (sequence, len) = self.next_file(&mut state, FILE_HEADER_LEN + bytes);
        drop(state);
        let shared = Arc::clone(self);
        self.jobs.spawn(move || {
            let created = shared.create_file(sequence, len);
            let mut state = shared.lock();
            (state.is_preparing, state.lacks_spare) = (false, created.is_err());
            state.spare.extend(created);
            shared.note_room(&state);
            let waiters = std::mem::take(&mut state.room_waiters);
            drop(state);
            waiters.into_iter().for_each(|on_room| on_room());
        });
    }

    /// Chooses the sequence and the size of a new file with at least `wanted` bytes.
    pub(super) fn next_file(&self, state: &mut State, wanted: u64) -> (u64, u64) {
        let grown = state.current.as_ref().map_or(self.config.initial_file_bytes, |current| current.len * 4);
        state.next_sequence += 1;
        (state.next_sequence - 1, grown.min(self.config.file_bytes_max).max(wanted))
    }

    /// Creates the next file. If disk space or file descriptors run out, the partial file is removed.
    pub(super) fn create_file(&self, sequence: u64, bytes: u64) -> Result<JournalFile, JournalError> {
        JournalFile::create(&self.disk, &self.dir, sequence, bytes).map_err(|error| match error {
            JournalError::Io { path, cause } if is_shortage(&cause) => {
                // If this fails, the next startup removes the files.
                let _ = self.disk.remove_file(&temporary_path_of(&self.dir, sequence));
                let _ = self.disk.remove_file(&path_of(&self.dir, sequence));
                JournalError::Full { path, cause }
            }
            other => other,
        })
    }

    /// Reuses or deletes the files that end before the replay start of the second-to-last checkpoint.
    pub(super) fn recycle(&self, replay_from: Lsn) -> Result<(), JournalError> {
        let (freed, mut sequence) = {
            let mut state = self.lock();
            let bound = std::mem::replace(&mut state.before_last, replay_from);
            state.checkpointed = replay_from;
            // File i ends where file i + 1 starts.
            let last = state.live.len().saturating_sub(1);
            let count = (0..last).take_while(|place| state.live[place + 1].1 <= bound).count();
            let freed: Vec<JournalFile> = state.live.drain(..count).map(|(file, _)| file).collect();
            let sequence = state.next_sequence;
            state.next_sequence += freed.len() as u64;
            (freed, sequence)
        };
        if freed.is_empty() {
            return Ok(());
        }
        let mut renamed = Vec::new();
        for file in freed {
            // A file that is in its first use has none.
            let _ = self.disk.remove_file(&former::path_beside(&file.path));
            // A larger file has held one large record, or is from a time when the directory had more room.
            if file.len != self.config.file_bytes_max || self.lock().spare.len() + renamed.len() >= SPARE_FILES_MAX {
                at(&file.path, self.disk.remove_file(&file.path))?;
                continue;
            }
            // Erase the old header, so that the renamed file does not claim a position in the stream.
            let blank = [IoSlice::new(&[0; FILE_HEADER_LEN as usize])];
            at(&file.path, unreadable::write(&file.file, file.len, &blank, 0))?;
            at(&file.path, file.file.sync_data())?;
            let path = path_of(&self.dir, sequence);
            at(&path, self.disk.rename(&file.path, &path))?;
            let file = JournalFile { sequence, path, ..file };
            if let Err(cause) = file.note_former(&self.disk) {
                tracing::debug!(path = %file.path.display(), %cause, "a torn write to this file will look like damage");
            }
            renamed.push(file);
            sequence += 1;
        }
        // A file may be used only once its new name is durable.
        at(&self.dir, self.disk.sync_dir(&self.dir))?;
        let mut state = self.lock();
        state.spare.append(&mut renamed);
        self.note_room(&state);
        Ok(())
    }
}
