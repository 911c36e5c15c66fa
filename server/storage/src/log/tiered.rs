//! Keeps the manifest of a log that has slices, and finds the segments that this replica no longer needs.
//!
//! The file is a snapshot of the manifest, and the commands in the segments continue it. No segment is deleted before
//! the file has its commands. The first slice creates an empty file, so a start searches only such logs for commands.

use std::{io::IoSlice, path::PathBuf, sync::Arc};

use tidemark_record::BatchHeader;
use tidemark_wire::slice::Slice;

use super::{
    PinnedFile,
    error::{LogError, ReadError, at},
    log::Log,
    manifest::{LacksSlices, Manifest, ManifestChange},
};
use crate::os::disk::{Disk, MemoryDisk, OpenMode};

pub(super) const FILE: &str = "remote.manifest";
/// A larger file would have more than a petabyte of slices, so it is taken for damaged.
const FILE_BYTES_MAX: u64 = 1 << 30;

static EMPTY: Manifest =
    Manifest { slices: Vec::new(), end: 0, restored_end: 0, retired_end: 0, retired_ms: 0, freed_end: 0 };

/// The state of a log that has the file.
#[derive(Debug, Default)]
pub(super) struct Tiered {
    manifest: Manifest,
    /// Whether the manifest has come from an intact file.
    was_read: bool,
    /// The offsets of the frames whose commands the file lacks.
    unsaved: Vec<i64>,
    /// The offset of a solo replica's command that waits for its sync.
    unsynced: Option<i64>,
}

/// How long records stay on the disk after their upload. A negative value sets no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalRetention {
    /// `local.retention.ms`.
    pub ms: i64,
    /// `local.retention.bytes`.
    pub bytes: i64,
    /// The segment with this offset stays in any case.
    pub kept_from: i64,
}

impl LocalRetention {
    /// Keeps everything.
    pub const ALL: Self = Self { ms: -1, bytes: -1, kept_from: i64::MAX };
}

/// The next version of the file.
#[derive(Debug)]
#[doc(hidden)]
pub struct ManifestUpdate {
    history: Arc<()>,
    pub freed_end: i64,
    /// Whether it gives up further segments.
    pub frees: bool,
}

/// Whether a frame adds slices. It begins a new segment, so that the uploaded records can leave the disk.
pub(super) fn adds_slices(header: &BatchHeader, frame: &[u8]) -> bool {
    header.is_internal() && matches!(ManifestChange::of_internal(frame), Some(ManifestChange::Add { .. }))
}

impl Log {
    /// Returns the committed slices.
    #[doc(hidden)]
    pub fn manifest(&self) -> &Manifest {
        self.tiered.as_ref().map_or(&EMPTY, |tiered| &tiered.manifest)
    }

    /// Whether the log has ever had a slice.
    pub(crate) fn has_manifest(&self) -> bool {
        self.tiered.is_some()
    }

    /// Whether the file was empty or damaged.
    pub(super) fn has_unread_manifest(&self) -> bool {
        self.tiered.as_ref().is_some_and(|tiered| !tiered.was_read)
    }

    /// The first offset that the segments serve. The slices have those from the log start offset up to it.
    pub fn local_start_offset(&self) -> i64 {
        self.log_start_offset.max(self.manifest().freed_end).max(self.manifest().restored_end)
    }

    /// The first offset that no slice has.
    #[doc(hidden)]
    pub fn upload_offset(&self) -> i64 {
        self.durable_log_start().max(self.manifest().end)
    }

    /// The offset of the first frame whose command the file lacks.
    pub(super) fn first_unsaved_offset(&self) -> Option<i64> {
        self.tiered.iter().flat_map(|tiered| tiered.unsaved.iter().chain(&tiered.unsynced)).min().copied()
    }

    /// Reads the file, if there is one. Without its content, the offsets of the freed segments end up quarantined.
    pub(super) fn read_manifest(&mut self) -> Result<(), LogError> {
        let path = self.dir.join(FILE);
        if !self.disk.exists(&path) {
            return Ok(());
        }
        let file = at(&path, self.disk.open(&path, OpenMode::Read))?;
        let mut bytes = vec![0; at(&path, file.size())?.min(FILE_BYTES_MAX) as usize];
        let read =
            file.read_exact_at(&mut bytes, 0).ok().and_then(|()| Manifest::decode(&bytes, self.identity.topic_id));
        if read.is_none() && !bytes.is_empty() {
            tracing::error!(path = %path.display(), "the list of the partition's slices is damaged");
        }
        let (was_read, manifest) = (read.is_some(), read.unwrap_or_default());
        self.tiered = Some(Box::new(Tiered { was_read, manifest, ..Tiered::default() }));
        Ok(())
    }

    /// Creates the file before the first slice is added.
    pub(super) fn create_manifest(&mut self) -> Result<(), LogError> {
        if self.tiered.is_none() {
            let path = self.dir.join(FILE);
            self.dirty.push(at(&path, self.disk.open(&path, OpenMode::Create))?);
            (self.tiered, self.dirty_dir) = (Some(Box::default()), true);
        }
        Ok(())
    }

    /// Applies a committed command whose frame has this offset.
    pub(crate) fn apply_to_manifest(&mut self, change: &ManifestChange, offset: i64) -> Result<(), LacksSlices> {
        // An empty manifest has nothing to remove. With state in memory, the first slice would not create the file.
        if self.tiered.is_none() && !matches!(change, ManifestChange::Add { .. }) {
            return Ok(());
        }
        let tiered = self.tiered.get_or_insert_default();
        tiered.unsynced = None;
        if tiered.manifest.apply(change)? {
            tiered.unsaved.push(offset);
        }
        Ok(())
    }

    /// Keeps the segment of the command that a solo replica has just appended, until that is applied.
    pub(crate) fn note_unsynced_command(&mut self) {
        let offset = self.next_offset;
        self.tiered.iter_mut().for_each(|tiered| tiered.unsynced = Some(offset));
    }

    /// Applies the commands below a Raft index, which must be committed. A log without other replicas passes `u64::MAX`.
    ///
    /// # Errors
    /// A command cannot be read or is lost. The manifest then ends earlier than that of the other replicas.
    pub(crate) fn replay_manifest(&mut self, next_index: u64) -> Result<(), LogError> {
        let Some(tiered) = &mut self.tiered else { return Ok(()) };
        let (manifest, was_read) = (&mut tiered.manifest, tiered.was_read);
        if next_index == u64::MAX && manifest.end > self.next_offset {
            // A repair or a recovery has shortened the log, so other records will get these offsets.
            manifest.end =
                manifest.above(self.next_offset).iter().map(|lost| lost.start).fold(self.next_offset, i64::min);
            manifest.slices.retain(|slice| slice.end <= self.next_offset);
            tiered.unsaved.push(self.next_offset);
        }
        let mut result = Ok(());
        for place in self.compacted_count()..self.segments.len() {
            // The file has the commands of segments that only wait for their deletion.
            if self.segments.get(place + 1).is_some_and(|next| next.base_offset <= self.manifest().freed_end) {
                continue;
            }
            let commands = self.commands_in(place, next_index).map_err(|error| result = Err(error));
            self.segments[place].close_files();
            for (offset, change) in commands.unwrap_or_default() {
                if let (Err(lacks), false) = (self.apply_to_manifest(&change, offset), was_read) {
                    result = Err(self.damaged(&lacks.to_string()));
                }
            }
        }
        result
    }

    fn commands_in(&self, place: usize, next_index: u64) -> Result<Vec<(i64, ManifestChange)>, LogError> {
        let (disk, dir, segment) = (&*self.disk, &*self.dir, &self.segments[place]);
        let end = if next_index < self.next_index { self.position_of_index(place, next_index)? } else { u64::MAX };
        let mut commands = Vec::new();
        for (position, len) in segment.internals(disk, dir)?.iter().filter(|(position, _)| u64::from(*position) < end) {
            let mut frame = vec![0; *len as usize];
            at(&segment.path(dir), segment.file(disk, dir)?.read_exact_at(&mut frame, u64::from(*position)))?;
            let header = tidemark_record::batch::verify(&frame).map_err(|_| self.damaged("a Raft entry is damaged"))?;
            commands.extend(ManifestChange::of_internal(&frame).map(|change| (header.base_offset, change)));
        }
        Ok(commands)
    }

    /// Returns the manifest as a file for a snapshot.
    pub(super) fn pin_manifest(&self) -> Result<PinnedFile, LogError> {
        let (bytes, path) = (self.manifest().encode(self.identity.topic_id), self.dir.join(FILE));
        let file = at(&path, MemoryDisk::new().open(&path, OpenMode::Create))?;
        at(&path, file.write_all_at(&[IoSlice::new(&bytes)], 0))?;
        Ok(PinnedFile { name: FILE.to_owned(), file, len: bytes.len() as u64 })
    }

    /// Applies local retention, and returns the next version of the file if that differs. The frames below `next_index`
    /// are committed.
    pub(crate) fn plan_manifest_update(
        &self,
        limits: LocalRetention,
        now_ms: i64,
        next_index: u64,
    ) -> Result<Option<ManifestUpdate>, ReadError> {
        let Some(Tiered { manifest, unsaved, .. }) = self.tiered.as_deref() else { return Ok(None) };
        let tiered_end = manifest.end;
        #[cfg(any(test, feature = "test-hooks"))]
        let tiered_end = if crate::os::planted::Bug::DeletedBeforeCommit.is_planted() { i64::MAX } else { tiered_end };
        let (mut freed_end, mut bytes_left) = (manifest.freed_end, self.size_bytes as i64);
        for (place, next) in self.segments.iter().skip(1).enumerate() {
            bytes_left -= i64::from(self.segments[place].size);
            let is_unneeded = next.base_offset <= tiered_end.min(limits.kept_from.max(self.local_start_offset()))
                && (next.base_offset <= self.local_start_offset()
                    || (0..=bytes_left).contains(&limits.bytes)
                    || limits.ms >= 0 && now_ms.saturating_sub(self.written_ms(place)?) > limits.ms);
            // The truncation of its first frame would remove the next segment, and make this one active again.
            if !is_unneeded || next.read_header(&*self.disk, &self.dir)?.first_index >= next_index {
                break;
            }
            freed_end = freed_end.max(next.base_offset);
        }
        let frees = freed_end > manifest.freed_end;
        Ok((frees || !unsaved.is_empty()).then(|| ManifestUpdate { history: self.history.clone(), freed_end, frees }))
    }

    /// Local retention counts from the time of writing, because the backlog of a site is old when it arrives.
    fn written_ms(&self, place: usize) -> Result<i64, ReadError> {
        let segment = &self.segments[place];
        let modified_ms = at(&segment.path(&self.dir), segment.file(&*self.disk, &self.dir)?.modified_ms())?;
        modified_ms.map_or_else(|| self.max_timestamp_of(place), Ok)
    }

    /// Returns the path and the content of the next file, and the number of commands that it gains. Returns `None` if
    /// the log was truncated or replaced since the update was planned.
    pub(crate) fn encode_manifest(&self, update: &ManifestUpdate) -> Option<(PathBuf, Vec<u8>, usize)> {
        let tiered = self.tiered.as_ref().filter(|_| Arc::ptr_eq(&self.history, &update.history))?;
        let next = Manifest { freed_end: update.freed_end.max(tiered.manifest.freed_end), ..tiered.manifest.clone() };
        Some((self.dir.join(FILE), next.encode(self.identity.topic_id), tiered.unsaved.len()))
    }

    /// Records that the result of [`Self::encode_manifest`] is durable, which allows the deletion of segments.
    pub(crate) fn confirm_manifest(&mut self, update: &ManifestUpdate, commands: usize) {
        let Some(tiered) = &mut self.tiered else { return };
        tiered.unsaved.drain(..commands.min(tiered.unsaved.len()));
        tiered.manifest.freed_end = tiered.manifest.freed_end.max(update.freed_end);
        self.quarantined.retain(|(_, to)| *to > update.freed_end);
    }

    /// Returns the base offset of the first segment, if the offsets before it are in no slice that the log knows of.
    #[doc(hidden)]
    pub fn unlisted_end(&self) -> Option<i64> {
        self.segments.front().map(|first| first.base_offset).filter(|first| *first > self.local_start_offset())
    }

    /// Takes slices that were found in the store in place of a lost manifest. They must reach [`Self::unlisted_end`].
    pub(crate) fn replace_manifest(&mut self, slices: Vec<Slice>) -> Result<(), LogError> {
        let (Some(freed_end), Some(end)) = (self.unlisted_end(), slices.last().map(|last| last.end)) else {
            return Ok(());
        };
        self.create_manifest()?;
        let manifest = Manifest { slices, end, freed_end, ..Manifest::default() };
        self.tiered = Some(Box::new(Tiered { manifest, was_read: true, unsaved: vec![freed_end], unsynced: None }));
        self.quarantined.retain(|(_, to)| *to > freed_end);
        self.replay_manifest(u64::MAX)
    }
}
