//! Opens an existing log. `cut` truncates it to a checkpoint, `tail` scans for the last complete frame, and `derived`
//! restores the remaining state.

use std::path::Path;

use super::{
    LogEnd,
    config::{LogConfig, LogIdentity},
    error::{LogError, at},
    frame::{CompactionTrailer, HEADER_FRAME_LEN, SegmentHeader},
    log::Log,
    segment::Segment,
    txn_index::TxnIndex,
};
use crate::os::disk::{DirEntry, SharedDisk};

/// The problems found and repairs made while opening a log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OpenReport {
    /// Bytes after the end that were cut off.
    pub truncated_bytes: u64,
    /// The damaged offset range at the end of the log, if any.
    pub damaged: Option<(i64, i64)>,
    /// The end of the active segment can be neither read nor written, so the log continues in a new segment.
    pub unreadable: bool,
    /// Derived files that were rebuilt.
    pub rebuilt: Vec<&'static str>,
}

/// How much of a log is trusted when it is opened.
#[derive(Debug, Clone, Copy)]
pub enum Extent<'a> {
    /// Truncates to a checkpointed end. Only the bytes after the last index row are verified.
    Checkpoint(&'a LogEnd),
    /// Truncates before this Raft index, for a log that was truncated after its checkpoint.
    Before(u64),
    /// Keeps complete frames after a checkpointed end, for a log that bypasses the journal.
    Beyond(&'a LogEnd),
    /// Scans the last segment for complete frames and trusts the sealed ones.
    LastSegment,
    /// Like `LastSegment`, for a received snapshot, whose directory has no stale files.
    Received,
    /// Scans all segments, for a log that was never synced.
    AllSegments,
}

impl Log {
    /// Opens the log in `dir` up to `extent`. Offsets missing from sealed segments are quarantined, and the rest is
    /// served.
    ///
    /// # Errors
    /// Fails on an I/O error, a newer format, another topic's directory, or if the checkpointed segment is missing.
    pub fn open(
        disk: SharedDisk,
        dir: &Path,
        identity: LogIdentity,
        config: LogConfig,
        extent: Extent<'_>,
    ) -> Result<(Self, OpenReport), LogError> {
        let mut log = Self::bare(disk, dir, identity, config);
        log.dirty_dir = false;
        let mut report = OpenReport::default();
        log.find_segments()?;
        log.read_manifest()?;
        log.find_compacted()?;
        let first_walked = match extent {
            Extent::Checkpoint(end) => log.cut(end, false, &mut report)?,
            Extent::Before(next_index) => {
                let end = log.end_before(next_index)?;
                log.cut(&end, false, &mut report)?
            }
            Extent::Beyond(end) => {
                let place = log.cut(end, true, &mut report)?;
                log.walk_tail(place, end.position, &mut report)?;
                log.write_again(place, end.position)?;
                place
            }
            Extent::LastSegment | Extent::Received => {
                let place = log.last_headed_segment(&mut report)?;
                log.walk_tail(place, 0, &mut report)?;
                if !matches!(extent, Extent::Received) {
                    log.write_again(place, 0)?;
                }
                place
            }
            Extent::AllSegments => {
                // Compacted segments are always complete and synced.
                let first = log.compacted_count();
                log.begin_walk(first)?;
                log.walk_tail(first, 0, &mut report)?;
                log.write_again(first, 0)?;
                first
            }
        };
        log.check_sealed(first_walked, &mut report)?;
        // A producer snapshot past the checkpoint may be stale, if a power cut undid its deletion.
        let trusted = match extent {
            Extent::Checkpoint(end) | Extent::Beyond(end) => end.next_offset,
            Extent::Before(_) | Extent::Received => log.next_offset,
            Extent::LastSegment | Extent::AllSegments => 0,
        };
        log.drop_snapshots_beyond(trusted)?;
        log.restore_state(&mut report)?;
        if report.unreadable && log.may_roll() {
            log.roll()?;
        }
        Ok((log, report))
    }

    /// Opens the log with an empty segment at `end`. Retention has deleted the earlier records, and replay rewrites the
    /// later ones.
    ///
    /// # Errors
    /// Fails on an I/O error or for another topic's directory, whose files are left untouched.
    pub fn open_emptied(
        disk: SharedDisk,
        dir: &Path,
        identity: LogIdentity,
        config: LogConfig,
        end: &LogEnd,
    ) -> Result<Self, LogError> {
        let mut log = Self::bare(disk, dir, identity, config);
        at(dir, log.disk.create_dir_all(dir))?;
        let bases = super::segments_in(&*log.disk, dir)?;
        bases.iter().try_for_each(|base_offset| log.check_owner(*base_offset))?;
        let entries = at(dir, log.disk.read_dir(dir))?;
        log.list_snapshots(&entries);
        log.list_index_files(&entries);
        log.drop_swaps(&entries)?;
        log.read_manifest()?;
        for base_offset in bases {
            log.remove_files(base_offset)?;
        }
        (log.next_offset, log.next_index) = (end.next_offset, end.next_index);
        log.last_leader_epoch = end.last_leader_epoch;
        log.start_segment()?;
        log.drop_snapshots_beyond(end.next_offset)?;
        log.restore_state(&mut OpenReport::default())?;
        Ok(log)
    }

    /// Checks the topic id of a segment. A recreated topic reuses the directory name, and a power cut may lose the
    /// record of that.
    fn check_owner(&self, base_offset: i64) -> Result<(), LogError> {
        let (disk, dir) = (&*self.disk, &*self.dir);
        match Segment::found(disk, dir, base_offset, HEADER_FRAME_LEN as u64)?.read_header(disk, dir) {
            Ok(header) => self.check_topic(&header),
            Err(error) if error.lacks_descriptors() => Err(error),
            // A damaged header does not identify any topic.
            Err(_) => Ok(()),
        }
    }

    /// Checks that a segment header has this log's topic id.
    pub(super) fn check_topic(&self, header: &SegmentHeader) -> Result<(), LogError> {
        let (found, expected) = (header.topic_id, self.identity.topic_id);
        if found == expected {
            return Ok(());
        }
        Err(LogError::WrongTopic { path: self.dir.clone(), found, expected })
    }

    /// Restores the state that is derived from the segments.
    fn restore_state(&mut self, report: &mut OpenReport) -> Result<(), LogError> {
        self.size_bytes = self.segments.iter().map(|segment| u64::from(segment.size)).sum();
        self.log_start_offset = self.segments.front().map_or(0, |first| first.base_offset);
        self.load_epochs(report)?;
        self.load_producers(report)?;
        self.close_files(true);
        Ok(())
    }

    /// The topic that a log's `partition.metadata` names; `None` if it is missing or bad.
    pub fn topic_id_in(disk: &dyn crate::os::disk::Disk, dir: &Path) -> Option<uuid::Uuid> {
        let file = disk.open(&dir.join("partition.metadata"), crate::os::disk::OpenMode::Read).ok()?;
        let mut bytes = [0; 128];
        let len = file.read_at(&mut bytes, 0).ok()?;
        let text = std::str::from_utf8(bytes.get(..len)?).ok()?;
        text.lines().find_map(|line| line.strip_prefix("topic_id: ")?.trim().parse().ok())
    }

    /// Restores the log start offset from the journal or checkpoint. Offsets between it and the first segment count as
    /// lost. A lower offset can follow a higher one, because a Raft member applies its last entries again after a restart.
    pub fn restore_log_start(&mut self, offset: i64) {
        let offset = offset.max(self.restored_start);
        self.restored_start = offset;
        let first = self.segments.front().map_or(0, |first| first.base_offset);
        if offset < first && first <= self.log_start_offset {
            self.log_start_offset = offset;
            self.quarantine(offset, first);
        }
        self.log_start_offset = self.log_start_offset.max(offset);
        self.quarantined.retain(|(_, to)| *to > self.log_start_offset);
        self.next_offset = self.next_offset.max(self.log_start_offset);
        self.epochs.truncate_from_start(self.log_start_offset);
    }

    fn find_segments(&mut self) -> Result<(), LogError> {
        let mut entries = at(&self.dir, self.disk.read_dir(&self.dir))?;
        if self.end_swaps(&entries)? {
            entries = at(&self.dir, self.disk.read_dir(&self.dir))?;
        }
        let mut txn_indexes = Vec::new();
        for entry in &entries {
            let aborted = entry.name.strip_suffix(".txnindex").and_then(|stem| stem.parse::<i64>().ok());
            txn_indexes.extend(aborted.map(|base_offset| (base_offset, entry.len)));
            let base = entry.name.strip_suffix(".log").filter(|stem| stem.len() == 20);
            if let Some(base_offset) = base.and_then(|stem| stem.parse::<i64>().ok()) {
                self.segments.push_back(Segment::found(&*self.disk, &self.dir, base_offset, entry.len)?);
            }
        }
        self.segments.make_contiguous().sort_by_key(|segment| segment.base_offset);
        for (base_offset, len) in txn_indexes {
            if let Ok(place) = self.segments.binary_search_by_key(&base_offset, |segment| segment.base_offset) {
                self.segments[place].txn_index = TxnIndex::found(len);
            }
        }
        if self.segments.is_empty() {
            return Err(self.damaged("the directory contains no segment"));
        }
        self.list_snapshots(&entries);
        self.list_index_files(&entries);
        Ok(())
    }

    /// Identifies the leading compacted segments, and deletes replaced segments that a crash left behind.
    fn find_compacted(&mut self) -> Result<(), LogError> {
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        for place in 0.. {
            let Some(segment) = self.segments.get(place) else { break };
            if !segment.is_marked_compacted(&*disk, &dir)? {
                return Ok(());
            }
            let compacted = match segment.read_compacted(&*disk, &dir) {
                Err(LogError::Damaged { .. }) => self.compacted_by_next(place)?,
                read => read?,
            };
            self.segments[place].compacted = Some(compacted);
            while self.segments.get(place + 1).is_some_and(|next| next.base_offset < compacted.next_offset) {
                if let Some(old) = self.segments.remove(place + 1) {
                    self.remove_files(old.base_offset)?;
                }
            }
        }
        Err(self.damaged("no active segment follows the compacted segments"))
    }

    /// Reconstructs a damaged trailer from the header of the next segment.
    fn compacted_by_next(&self, place: usize) -> Result<CompactionTrailer, LogError> {
        let (segment, next) = (&self.segments[place], self.segments.get(place + 1));
        let next = next.ok_or_else(|| self.damaged("no active segment follows the compacted segments"))?;
        let header = next.read_header(&*self.disk, &self.dir)?;
        Ok(CompactionTrailer {
            position: segment.size.into(),
            next_index: header.first_index,
            next_offset: next.base_offset,
            last_epoch: header.previous_epoch,
            clean_offset: segment.base_offset,
            horizon_ms: i64::MAX,
        })
    }

    fn list_snapshots(&mut self, entries: &[DirEntry]) {
        for entry in entries {
            let stem = entry.name.strip_suffix(".snapshot").and_then(|stem| stem.parse::<i64>().ok());
            self.checkpoint_snapshots.extend(stem);
        }
        self.checkpoint_snapshots.make_contiguous().sort_unstable();
    }

    pub(super) fn damaged(&self, what: &str) -> LogError {
        LogError::Damaged { path: self.dir.clone(), what: what.to_owned() }
    }
}
