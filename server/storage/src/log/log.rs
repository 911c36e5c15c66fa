//! The state of a log and its capture for checkpoints. The other operations have their own files.

use std::{
    collections::VecDeque,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use super::{
    LogEnd,
    append::unless_lacking,
    config::{LogConfig, LogIdentity},
    error::{LogError, at},
    frame::{InternalKind, SegmentHeader},
    leader_epoch::{EpochCache, EpochEntry},
    producer_state::{ProducerInfo, ProducerStates, RETRY_WINDOW_MS},
    segment::{Segment, file_name},
};
use crate::os::disk::{OpenMode, SharedDisk, SharedFile};

/// The membership payload of a solo log: a voter count without node ids.
pub const ALONE: [u8; 4] = 1_u32.to_be_bytes();

/// How many recent batch ends are cached, so that the position of the high watermark is found without a read.
pub(super) const RECENT_MAX: usize = 64;

/// One partition's log.
#[derive(Debug)]
pub struct Log {
    pub(super) disk: SharedDisk,
    pub(super) dir: PathBuf,
    pub(super) identity: LogIdentity,
    pub(super) config: LogConfig,
    /// The segments by base offset. There is always at least one, and the last is active.
    pub(super) segments: VecDeque<Segment>,
    pub(super) log_start_offset: i64,
    pub(super) next_offset: i64,
    pub(super) next_index: u64,
    pub(super) last_leader_epoch: i32,
    pub(super) producers: ProducerStates,
    pub(super) epochs: EpochCache,
    /// (offset after a batch, position after it) in the active segment, newest last.
    pub(super) recent: VecDeque<(i64, u32)>,
    /// The damaged or lost offset ranges, disjoint and in ascending order.
    pub(super) quarantined: Vec<(i64, i64)>,
    /// A token that is replaced on truncation, which invalidates compaction plans.
    pub(super) history: Arc<()>,
    /// The files written since the last capture.
    pub(super) dirty: Vec<SharedFile>,
    pub(super) dirty_dir: bool,
    pub(super) size_bytes: u64,
    /// The bytes that were appended since the log was opened.
    pub(super) appended_bytes: u64,
    /// Producer snapshots written for checkpoints, or found at the start, oldest first.
    pub(super) checkpoint_snapshots: VecDeque<i64>,
    /// The offset of the last producer snapshot that this process passed to a checkpoint, or 0.
    snapshot_written: i64,
    /// The offset of the last producer snapshot that this process wrote or verified, or 0.
    pub(super) snapshot_good: i64,
    /// Segments from this base offset on are kept, regardless of the log start offset.
    pub(super) kept_from: i64,
    /// The log start offset that a crash would restore, while a higher one is on its way to the disk.
    pub(super) durable_start: Option<i64>,
    /// The highest log start offset that recovery has restored.
    pub(super) restored_start: i64,
    pub(super) indexes: OnceLock<Arc<super::search::Indexes>>,
    pub(super) tiered: Option<Box<super::tiered::Tiered>>,
}

/// The files that a checkpoint must sync before it may record `end`.
#[derive(Debug)]
pub struct Capture {
    /// The log's end at that moment.
    pub end: LogEnd,
    /// The log's start at that moment.
    pub log_start_offset: i64,
    /// The quarantined ranges at that moment.
    pub quarantined: Vec<(i64, i64)>,
    files: Vec<SharedFile>,
    dir: Option<(SharedDisk, PathBuf)>,
}

impl Capture {
    /// Leaves the directory, and perhaps the files, to the next checkpoint, for a planted bug.
    #[cfg(any(test, feature = "test-hooks"))]
    pub(crate) fn without(self, log: &mut Log, files_too: bool) -> Self {
        log.take_back(&self);
        Self { dir: None, files: if files_too { Vec::new() } else { self.files }, ..self }
    }

    /// How many syncs [`Self::sync`] makes.
    pub fn sync_count(&self) -> usize {
        self.files.len() + usize::from(self.dir.is_some())
    }

    /// Makes everything below `end` durable. This is slow, so call it without the log's lock.
    ///
    /// # Errors
    /// A failed sync must not be retried.
    pub fn sync(&self) -> Result<(), LogError> {
        for file in &self.files {
            at(Path::new("segment"), file.sync_data())?;
        }
        if let Some((disk, dir)) = &self.dir {
            at(dir, disk.sync_dir(dir))?;
        }
        Ok(())
    }
}

impl Log {
    /// Makes a new log of a partition with one replica: one segment with its header frame, and the membership frame
    /// that every log starts with.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn create(disk: SharedDisk, dir: &Path, identity: LogIdentity, config: LogConfig) -> Result<Self, LogError> {
        Self::create_with(disk, dir, identity, config, Some(&ALONE))
    }

    /// Creates a log whose first frame holds the given membership. Without one, the log is empty and gets its first
    /// frame from a leader.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn create_with(
        disk: SharedDisk,
        dir: &Path,
        identity: LogIdentity,
        config: LogConfig,
        membership: Option<&[u8]>,
    ) -> Result<Self, LogError> {
        at(dir, disk.create_dir_all(dir))?;
        let mut log = Self::bare(disk, dir, identity, config);
        log.write_metadata()?;
        log.start_segment()?;
        let Some(membership) = membership else { return Ok(log) };
        log.append_internal(InternalKind::Membership, membership, 0).map_err(|error| match error {
            super::AppendError::Log(error) => error,
            other => LogError::Damaged { path: dir.to_path_buf(), what: other.to_string() },
        })?;
        Ok(log)
    }

    pub(super) fn bare(disk: SharedDisk, dir: &Path, identity: LogIdentity, config: LogConfig) -> Self {
        Self {
            disk,
            dir: dir.to_path_buf(),
            identity,
            config,
            segments: VecDeque::new(),
            log_start_offset: 0,
            next_offset: 0,
            next_index: 0,
            last_leader_epoch: -1,
            producers: ProducerStates::default(),
            epochs: EpochCache::default(),
            recent: VecDeque::new(),
            quarantined: Vec::new(),
            history: Arc::new(()),
            dirty: Vec::new(),
            dirty_dir: true,
            size_bytes: 0,
            appended_bytes: 0,
            checkpoint_snapshots: VecDeque::new(),
            snapshot_written: 0,
            snapshot_good: 0,
            kept_from: i64::MAX,
            durable_start: None,
            restored_start: 0,
            indexes: OnceLock::new(),
            tiered: None,
        }
    }

    /// `partition.metadata`, as Kafka writes it.
    pub(super) fn write_metadata(&mut self) -> Result<(), LogError> {
        let path = self.dir.join("partition.metadata");
        let text = format!("version: 0\ntopic_id: {}\n", self.identity.topic_id);
        let file = at(&path, self.disk.open(&path, OpenMode::Create))?;
        at(&path, file.write_all_at(&[std::io::IoSlice::new(text.as_bytes())], 0))?;
        self.dirty.push(file);
        Ok(())
    }

    /// Opens a new active segment at the log's end and writes its header frame.
    pub(super) fn start_segment(&mut self) -> Result<(), LogError> {
        let mut segment = Segment::empty(self.next_offset, self.next_index);
        let stale = segment.txn_index_path(&self.dir);
        if self.disk.exists(&stale) {
            // The file belongs to an earlier segment of this name that was lost in a crash.
            at(&stale, self.disk.remove_file(&stale))?;
        }
        let file = segment.create_file(&*self.disk, &self.dir)?;
        self.dirty.push(file.clone());
        self.dirty_dir = true;
        let frame = SegmentHeader::new(&self.identity, self.next_index, self.last_leader_epoch).frame(self.next_offset);
        at(&segment.path(&self.dir), file.write_all_at(&[std::io::IoSlice::new(&frame)], 0))?;
        let header = tidemark_record::batch::verify(&frame)
            .map_err(|cause| LogError::Damaged { path: self.dir.clone(), what: cause.to_string() })?;
        segment.note_frame(
            &header,
            self.next_index,
            crate::os::checksum::crc32c(&frame),
            self.config.index_interval_bytes,
        );
        self.size_bytes += frame.len() as u64;
        self.segments.push_back(segment);
        self.recent.clear();
        Ok(())
    }

    /// Seals the active segment and opens the next.
    pub(super) fn roll(&mut self) -> Result<(), LogError> {
        let (next_index, next_offset) = (self.next_index, self.next_offset);
        if let Some(active) = self.segments.back_mut() {
            self.dirty.extend(active.seal(&*self.disk, &self.dir, next_index, next_offset)?);
        }
        self.flush_txn_index()?;
        // Write the snapshot even if it is empty, or the next startup would scan the whole log for producers.
        self.snapshot_producers()?;
        self.start_segment()
    }

    /// Ensures that a producer snapshot exists for the log end. A valid one is not rewritten, because a checkpoint may
    /// depend on it before the new bytes are synced.
    fn snapshot_producers(&mut self) -> Result<(), LogError> {
        let path = self.dir.join(file_name(self.next_offset, "snapshot"));
        let file = if self.snapshot_good == self.next_offset && self.disk.exists(&path) {
            at(&path, self.disk.open(&path, OpenMode::ReadWrite))?
        } else {
            self.producers.write(&*self.disk, &path)?
        };
        self.snapshot_good = self.next_offset;
        self.dirty.push(file);
        Ok(())
    }

    /// The active segment.
    pub(super) fn active(&self) -> &Segment {
        &self.segments[self.segments.len() - 1]
    }

    /// The active segment.
    pub(super) fn active_mut(&mut self) -> &mut Segment {
        let last = self.segments.len() - 1;
        &mut self.segments[last]
    }

    /// The first offset in the log.
    pub fn log_start_offset(&self) -> i64 {
        self.log_start_offset
    }

    /// Offset that the next record gets.
    pub fn log_end_offset(&self) -> i64 {
        self.next_offset
    }

    /// Raft index that the next frame gets.
    pub fn next_index(&self) -> u64 {
        self.next_index
    }

    /// Leader epoch of the last frame; -1 for a new log.
    pub fn last_leader_epoch(&self) -> i32 {
        self.last_leader_epoch
    }

    /// Bytes of all segments.
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    pub(crate) fn appended_bytes(&self) -> u64 {
        self.appended_bytes
    }

    /// Segments, the active one included.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// The partition that the log belongs to.
    pub fn identity(&self) -> LogIdentity {
        self.identity
    }

    /// The directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The offset ranges that cannot be served, with exclusive ends.
    pub fn quarantined(&self) -> &[(i64, i64)] {
        &self.quarantined
    }

    /// Marks an offset range as corrupt. Reads of that range fail, and other reads still work.
    pub fn quarantine(&mut self, mut from: i64, mut to: i64) {
        let touches = |(other_from, other_to): &(i64, i64)| *other_from <= to && from <= *other_to;
        let (joined, mut apart): (Vec<_>, Vec<_>) = self.quarantined.drain(..).partition(touches);
        for (other_from, other_to) in joined {
            (from, to) = (from.min(other_from), to.max(other_to));
        }
        if from < to && to > self.local_start_offset() {
            apart.push((from, to));
        }
        apart.sort_unstable();
        self.quarantined = apart;
    }

    /// The settings.
    pub fn config(&self) -> LogConfig {
        self.config
    }

    /// Applies new settings to future appends and retention. Existing segments are unchanged.
    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }

    /// Leader epochs with the offset and Raft index each began at.
    pub fn leader_epochs(&self) -> &[EpochEntry] {
        self.epochs.entries()
    }

    /// Starts a leader epoch at the end of the log.
    pub fn begin_epoch(&mut self, epoch: i32) {
        self.epochs.begin(epoch, self.next_offset, self.next_index);
    }

    /// The largest epoch at or below `epoch` and the offset where it ends; `None` if there is none.
    pub fn end_offset_for_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        self.epochs.end_offset_for(epoch, self.next_offset)
    }

    /// The leader epochs and their starts in ascending order. Epochs without records may be missing.
    pub fn epochs(&self) -> &[EpochEntry] {
        self.epochs.entries()
    }

    /// Returns the first offset of an epoch, or the log end offset if the epoch has no records yet.
    pub fn epoch_start(&self, epoch: i32) -> i64 {
        let known = self.epochs.entries().iter().rfind(|entry| entry.epoch == epoch);
        known.map_or(self.next_offset, |entry| entry.start_offset)
    }

    /// The epoch that wrote an offset; -1 if unknown.
    pub fn epoch_at(&self, offset: i64) -> i32 {
        self.epochs.epoch_at(offset).unwrap_or(-1)
    }

    /// Producers with state, by id.
    pub fn producers(&self) -> Vec<ProducerInfo> {
        self.producers.describe()
    }

    /// Forgets producers silent for `producer.id.expiration.ms`, or while memory is scarce those whose retries are over.
    pub fn expire_producers(&mut self, now_ms: i64) {
        let silent_ms_max = if tidemark_system::memory::is_scarce() { RETRY_WINDOW_MS } else { i64::MAX };
        self.producers.expire(now_ms, self.config.producer_id_expiration_ms.min(silent_ms_max));
    }

    /// Records that everything below `offset` is committed and will never be truncated.
    pub fn settle(&mut self, offset: i64) {
        self.producers.settle(offset);
        self.producers.decide(offset);
    }

    /// Where the log ends.
    pub fn end(&self) -> LogEnd {
        let active = self.active();
        LogEnd {
            segment_base_offset: active.base_offset,
            position: active.size.into(),
            next_offset: self.next_offset,
            next_index: self.next_index,
            last_leader_epoch: self.last_leader_epoch,
            running_crc: active.running_crc,
        }
    }

    /// Whether anything was written since the last capture.
    pub fn is_dirty(&self) -> bool {
        self.dirty_dir || !self.dirty.is_empty()
    }

    /// Makes the next capture sync the active segment and the directory even if nothing was written. An earlier process
    /// may have truncated the log and died before the sync, and a power cut would undo that.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn distrust_cache(&mut self) -> Result<(), LogError> {
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        let file = self.active_mut().file(&*disk, &dir)?;
        self.dirty.push(file);
        self.dirty_dir = true;
        Ok(())
    }

    /// Writes buffered state to files and returns what must be synced. The caller holds the log's lock and syncs later.
    /// If disk space or file descriptors run out, index rows and producer state stay in memory, since recovery can
    /// rebuild them.
    ///
    /// # Errors
    /// After an I/O error, the log must not be used any more.
    pub fn capture(&mut self) -> Result<Capture, LogError> {
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        let active = self.active_mut();
        let index_path = active.index_path(&dir);
        let index = unless_lacking(active.index.flush(&*disk, &index_path))?.flatten();
        self.dirty.extend(index);
        let aborted_saved = unless_lacking(self.flush_txn_index())?.is_some();
        // A snapshot found at startup may be unsynced. A snapshot must never be ahead of the transaction index.
        if self.next_offset > 0
            && aborted_saved
            && self.snapshot_written != self.next_offset
            && unless_lacking(self.snapshot_producers())?.is_some()
        {
            self.dirty_dir = true;
            self.snapshot_written = self.next_offset;
            if self.checkpoint_snapshots.back() != Some(&self.next_offset) {
                self.checkpoint_snapshots.push_back(self.next_offset);
            }
            self.drop_old_snapshots()?;
        }
        Ok(self.capture_written())
    }

    /// Returns what must be synced, without writing the index rows and the producer state that recovery can rebuild.
    pub(crate) fn capture_written(&mut self) -> Capture {
        let dir = std::mem::take(&mut self.dirty_dir).then(|| (self.disk.clone(), self.dir.clone()));
        Capture {
            end: self.end(),
            log_start_offset: self.log_start_offset,
            quarantined: self.quarantined.clone(),
            files: std::mem::take(&mut self.dirty),
            dir,
        }
    }

    /// Marks captured files as dirty again after their sync failed for lack of file descriptors.
    pub fn take_back(&mut self, capture: &Capture) {
        self.dirty.extend(capture.files.iter().cloned());
        self.dirty_dir |= capture.dir.is_some();
    }

    /// Deletes old producer snapshots, except those of the last two checkpoints and those at segment starts.
    fn drop_old_snapshots(&mut self) -> Result<(), LogError> {
        while self.checkpoint_snapshots.len() > 3 {
            let Some(offset) = self.checkpoint_snapshots.pop_front() else { break };
            let path = self.dir.join(file_name(offset, "snapshot"));
            if !self.segments.iter().any(|segment| segment.base_offset == offset) && self.disk.exists(&path) {
                at(&path, self.disk.remove_file(&path))?;
            }
        }
        Ok(())
    }

    /// Deletes the producer snapshots past the log end. They describe lost or truncated entries whose offsets will be
    /// reused.
    pub(super) fn drop_snapshots_beyond(&mut self, end_offset: i64) -> Result<(), LogError> {
        for known in [&mut self.snapshot_written, &mut self.snapshot_good] {
            *known = if *known > end_offset { 0 } else { *known };
        }
        while let Some(offset) = self.checkpoint_snapshots.pop_back_if(|offset| *offset > end_offset) {
            let path = self.dir.join(file_name(offset, "snapshot"));
            if self.disk.exists(&path) {
                at(&path, self.disk.remove_file(&path))?;
                self.dirty_dir = true;
            }
        }
        Ok(())
    }

    /// Closes the files of sealed segments, and with `all` those of the active one too. They reopen on demand.
    pub fn close_files(&mut self, all: bool) {
        let count = self.segments.len() - usize::from(!all);
        self.segments.iter_mut().take(count).for_each(Segment::close_files);
    }
}
