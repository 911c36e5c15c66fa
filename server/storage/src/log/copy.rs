//! Selects the files for a Raft snapshot of a log, and opens received files as a log. `raft::consensus` transfers them.

use std::path::{Path, PathBuf};

use super::{
    config::{LogConfig, LogIdentity},
    error::{LogError, at},
    leader_epoch,
    log::Log,
    open::Extent,
    segment::file_name,
    txn_index,
    walk::FrameWalk,
};
use crate::os::disk::{OpenMode, SharedDisk, SharedFile};

/// One file of a log, up to a length. It stays readable after it was removed.
#[derive(Debug, Clone)]
pub struct PinnedFile {
    /// The file's name in the log directory.
    pub name: String,
    /// The file.
    pub file: SharedFile,
    /// The number of bytes that belong to the copy.
    pub len: u64,
}

impl Log {
    /// Opens the files that hold the frames below `next_index`, and those with state derived from deleted frames.
    ///
    /// # Errors
    /// Fails on an I/O error or if the log is damaged.
    pub fn pin(&self, next_index: u64) -> Result<Vec<PinnedFile>, LogError> {
        let (disk, dir) = (&*self.disk, &*self.dir);
        let mut pinned = Vec::new();
        for (place, segment) in self.segments.iter().enumerate() {
            let header = segment.read_header(disk, dir)?;
            // A compacted segment cannot be appended to, so include the next one even if it contributes no frame.
            let follows_compacted = place > 0 && place == self.compacted_count();
            if place > 0 && header.first_index >= next_index && !follows_compacted {
                break;
            }
            let last = self
                .segments
                .get(place + 1)
                .is_none_or(|next| next.read_header(disk, dir).map_or(true, |header| header.first_index >= next_index));
            let len = if last && segment.compacted.is_none() {
                self.position_of_index(place, next_index)?
            } else {
                segment.size.into()
            };
            let file = segment.file(disk, dir)?;
            pinned.push(PinnedFile { name: file_name(segment.base_offset, "log"), file, len });
        }
        let end = self.frames_end(next_index)?;
        let snapshot = self.newest_snapshot(end).map(|offset| file_name(offset, "snapshot"));
        // Entries after the producer snapshot are rebuilt from the frames.
        let aborted = pinned
            .iter()
            .filter_map(|pinned| Some(format!("{}.{}", pinned.name.strip_suffix(".log")?, txn_index::SUFFIX)));
        let aborted: Vec<String> = aborted.collect();
        for name in snapshot.into_iter().chain([leader_epoch::FILE.to_owned()]).chain(aborted) {
            let path = dir.join(&name);
            if disk.exists(&path) {
                let file = at(&path, disk.open(&path, OpenMode::Read))?;
                let len = at(&path, file.size())?;
                pinned.push(PinnedFile { name, file, len });
            }
        }
        if self.has_manifest() {
            pinned.push(self.pin_manifest()?);
        }
        Ok(pinned)
    }

    /// The offset after the frame before `next_index`.
    fn frames_end(&self, next_index: u64) -> Result<i64, LogError> {
        let last = next_index.checked_sub(1).map(|last| self.header_at(last)).transpose()?.flatten();
        Ok(last.map_or(self.first_offset(), |last| last.next_offset()))
    }

    /// The newest producer snapshot that includes nothing at or after offset `end`.
    fn newest_snapshot(&self, end: i64) -> Option<i64> {
        let bases = self.segments.iter().map(|segment| segment.base_offset);
        let known = bases.chain(self.checkpoint_snapshots.iter().copied()).filter(|offset| *offset <= end);
        known.filter(|offset| self.disk.exists(&self.dir.join(file_name(*offset, "snapshot")))).max()
    }

    /// Where the frames below `next_index` end in a segment.
    pub(super) fn position_of_index(&self, place: usize, next_index: u64) -> Result<u64, LogError> {
        let (disk, dir, segment) = (&*self.disk, &*self.dir, &self.segments[place]);
        let mut walk = FrameWalk::new(segment.file(disk, dir)?, &segment.path(dir), 0, segment.size.into());
        let mut index = segment.read_header(disk, dir)?.first_index;
        if let Some(row) = segment.row_where(disk, dir, |row| row.position == 0 || row.index <= next_index)
            && row.position > 0
        {
            (walk, index) = (walk.from(row.position.into()), row.index);
        }
        while let Some(frame) = walk.next_frame()? {
            if frame.position > 0 {
                if index >= next_index {
                    return Ok(frame.position);
                }
                index += 1;
            }
        }
        Ok(segment.size.into())
    }

    /// Whether [`Self::pin`] can return a file with this name.
    pub fn is_pinned_name(name: &str) -> bool {
        let digits = |stem: &str| stem.len() == 20 && stem.bytes().all(|byte| byte.is_ascii_digit());
        let stem = name.split_once('.').filter(|(_, kind)| ["log", "snapshot", txn_index::SUFFIX].contains(kind));
        [leader_epoch::FILE, super::tiered::FILE].contains(&name) || stem.is_some_and(|(stem, _)| digits(stem))
    }

    /// Opens files from another broker as a log. This is slow, because it verifies and syncs every frame.
    ///
    /// # Errors
    /// Fails on an I/O error or if the files are not a valid log of this partition.
    pub fn open_received(
        disk: SharedDisk,
        dir: &Path,
        identity: LogIdentity,
        config: LogConfig,
    ) -> Result<Self, LogError> {
        let (mut log, report) = Self::open(disk, dir, identity, config, Extent::Received)?;
        let damaged = |what: &str| LogError::Damaged { path: dir.to_path_buf(), what: what.to_owned() };
        if report.truncated_bytes > 0 || !log.quarantined.is_empty() || log.has_unread_manifest() {
            return Err(damaged("the received log has corrupt or missing frames"));
        }
        for segment in &log.segments {
            let (disk, dir) = (&*log.disk, &*log.dir);
            let mut walk = FrameWalk::new(segment.file(disk, dir)?, &segment.path(dir), 0, segment.size.into());
            while let Some(frame) = walk.next_frame()? {
                let bytes = walk.read_frame(&frame)?;
                tidemark_record::batch::verify(&bytes).map_err(|_| damaged("a frame has an invalid checksum"))?;
            }
            log.dirty.push(segment.file(disk, dir)?);
        }
        log.write_metadata()?;
        log.dirty_dir = true;
        let capture = log.capture()?;
        #[cfg(any(test, feature = "test-hooks"))]
        if crate::os::planted::Bug::SnapshotNotSynced.is_planted() {
            return Ok(log);
        }
        capture.sync()?;
        Ok(log)
    }

    /// Tells the log that its directory has another name now.
    pub fn set_directory(&mut self, dir: PathBuf) {
        self.close_files(true);
        self.dir = dir;
    }
}
