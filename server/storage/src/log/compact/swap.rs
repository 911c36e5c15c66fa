//! Replaces source segments with their compacted segment, and completes interrupted swaps at startup.
//!
//! ```text
//! step                      files                                    after a crash
//! written and synced        N.index.cleaned, N.log.cleaned           they are deleted
//! staged                    N.index.swap, then N.log.swap; synced    the startup completes the swap
//! swapped, under the lock   old files removed, swap files renamed    the startup completes it if necessary
//! ```

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    super::{
        check::{FindingKind, SegmentCheck, check_segment, check_staged, segments_in},
        error::{LogError, at},
        frame::CompactionTrailer,
        log::Log,
        segment::{Segment, file_name},
        txn_index,
    },
    plan::CompactionPlan,
};
use crate::os::disk::{DirEntry, Disk, OpenMode, SharedDisk};

pub(super) const CLEANED: &str = ".cleaned";
const SWAP: &str = ".swap";

/// A compacted segment that is ready to be swapped in.
#[derive(Debug)]
pub struct CleanedSegment {
    disk: SharedDisk,
    dir: PathBuf,
    history: Arc<()>,
    /// The base offset and size of each segment that it replaces.
    replaced: Vec<(i64, u32)>,
    segment: Segment,
}

fn path_of(dir: &Path, base_offset: i64, suffix: &str, state: &str) -> PathBuf {
    dir.join(file_name(base_offset, suffix) + state)
}

fn remove_if_exists(disk: &dyn Disk, path: &Path) -> Result<(), LogError> {
    if disk.exists(path) { at(path, disk.remove_file(path)) } else { Ok(()) }
}

fn base(name: &str, suffix: &str) -> Option<i64> {
    name.strip_suffix(suffix)?.parse().ok()
}

/// What the next start does with an interrupted swap.
#[derive(Debug)]
pub enum PendingSwap {
    /// This staged segment replaces its sources.
    Staged(Box<SegmentCheck>),
    /// The staged segment is damaged and its sources are intact, so it is deleted.
    Damaged,
    /// Only the staged index is left, which is deleted.
    Index,
}

fn check_swap(disk: &dyn Disk, dir: &Path, first: i64) -> Result<PendingSwap, LogError> {
    let staged = check_staged(disk, &path_of(dir, first, "log", SWAP), first)?;
    // A malformed batch is no damage, because the compaction has copied it from a source.
    let is_whole = staged.compacted.is_some() && staged.findings.iter().all(|found| found.kind == FindingKind::Order);
    let bases = segments_in(disk, dir)?;
    // The swap removes the index first.
    if is_whole || !bases.contains(&first) || !disk.exists(&path_of(dir, first, "index", "")) {
        return Ok(PendingSwap::Staged(staged.into()));
    }
    let replaced = first..staged.compacted.map_or(i64::MAX, |trailer| trailer.next_offset);
    for pair in bases.windows(2).filter(|pair| replaced.contains(&pair[0])) {
        let source = check_segment(disk, dir, pair[0], false)?;
        if source.next_offset != pair[1] || !source.has_intact_frames() {
            return Ok(PendingSwap::Staged(staged.into()));
        }
    }
    Ok(PendingSwap::Damaged)
}

/// Returns the interrupted swaps by base offset. The indexes with these base offsets may be missing or outdated.
///
/// # Errors
/// Fails on an I/O error.
pub fn check_swaps(disk: &dyn Disk, dir: &Path) -> Result<BTreeMap<i64, PendingSwap>, LogError> {
    let mut swaps = BTreeMap::new();
    for entry in at(dir, disk.read_dir(dir))? {
        let Some(name) = entry.name.strip_suffix(SWAP) else { continue };
        if let Some(first) = base(name, ".log") {
            swaps.insert(first, check_swap(disk, dir, first)?);
        } else if let Some(first) = base(name, ".index") {
            swaps.entry(first).or_insert(PendingSwap::Index);
        }
    }
    Ok(swaps)
}

impl CleanedSegment {
    pub(super) fn new(plan: &CompactionPlan, segment: Segment, replaced: Vec<(i64, u32)>) -> Self {
        Self { disk: plan.disk.clone(), dir: plan.dir.clone(), history: plan.history.clone(), replaced, segment }
    }

    /// Whether the segment is still valid for this log.
    pub fn is_of(&self, log: &Log) -> bool {
        Arc::ptr_eq(&self.history, &log.history) && self.dir == log.dir
    }

    /// The Raft index that follows the last compacted frame.
    pub fn next_index(&self) -> u64 {
        self.segment.compacted.map_or(0, |compacted| compacted.next_index)
    }

    fn rename(&self, suffix: &str, from: &str, to: &str) -> Result<(), LogError> {
        let from = path_of(&self.dir, self.segment.base_offset, suffix, from);
        at(&from, self.disk.rename(&from, &path_of(&self.dir, self.segment.base_offset, suffix, to)))
    }

    /// Stages the swap, so that a startup would complete it. This syncs the directory, which is slow.
    ///
    /// # Errors
    /// After an I/O error, the log must not be used any more.
    pub fn stage(&self) -> Result<(), LogError> {
        self.rename("index", CLEANED, SWAP)?;
        self.rename("log", CLEANED, SWAP)?;
        self.sync_names()
    }

    /// Deletes the compacted segment's files.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn discard(&self) -> Result<(), LogError> {
        for state in [SWAP, CLEANED] {
            for suffix in ["log", "index"] {
                remove_if_exists(&*self.disk, &path_of(&self.dir, self.segment.base_offset, suffix, state))?;
            }
        }
        self.sync_names()
    }

    /// Deletes the partial output of a failed pass.
    pub(super) fn discard_written(plan: &CompactionPlan, base_offset: i64) -> Result<(), LogError> {
        for suffix in ["log", "index"] {
            remove_if_exists(&*plan.disk, &path_of(&plan.dir, base_offset, suffix, CLEANED))?;
        }
        Ok(())
    }

    /// Syncs the directory to make the renames durable, which is slow.
    ///
    /// # Errors
    /// After an I/O error, the log must not be used any more.
    pub fn sync_names(&self) -> Result<(), LogError> {
        at(&self.dir, self.disk.sync_dir(&self.dir))
    }
}

impl Log {
    /// Swaps in a staged segment. Reads of the old segments can finish. Returns the segment unused if its sources have
    /// changed, for example through retention.
    ///
    /// # Errors
    /// After an I/O error, the log must not be used any more.
    pub fn swap_in(&mut self, cleaned: CleanedSegment) -> Result<Option<CleanedSegment>, LogError> {
        let (first, count) = (cleaned.segment.base_offset, cleaned.replaced.len());
        let place = self.segments.partition_point(|segment| segment.base_offset < first);
        let existing = self.segments.iter().skip(place).map(|segment| (segment.base_offset, segment.size));
        let same = existing.take(count).eq(cleaned.replaced.iter().copied());
        if !same || !cleaned.is_of(self) || place + count >= self.segments.len() {
            return Ok(Some(cleaned));
        }
        self.remove_derived(first)?;
        for (base_offset, _) in cleaned.replaced.iter().skip(1) {
            self.remove_files(*base_offset)?;
        }
        cleaned.rename("log", SWAP, "")?;
        cleaned.rename("index", SWAP, "")?;
        self.dirty_dir = true;
        let old: u64 = self.segments.drain(place..place + count).map(|segment| u64::from(segment.size)).sum();
        self.size_bytes = self.size_bytes - old + u64::from(cleaned.segment.size);
        self.segments.insert(place, cleaned.segment);
        Ok(None)
    }

    /// Removes a segment's indexes. The transaction index is obsolete, because the aborted records are gone.
    fn remove_derived(&self, base_offset: i64) -> Result<(), LogError> {
        for suffix in ["index", txn_index::SUFFIX] {
            remove_if_exists(&*self.disk, &path_of(&self.dir, base_offset, suffix, ""))?;
        }
        Ok(())
    }

    /// At startup, deletes unfinished output and completes staged swaps. Returns whether the directory has changed.
    pub(in crate::log) fn end_swaps(&mut self, entries: &[DirEntry]) -> Result<bool, LogError> {
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        if !entries.iter().any(|entry| entry.name.ends_with(CLEANED) || entry.name.ends_with(SWAP)) {
            return Ok(false);
        }
        let with = |state: &'static str| entries.iter().filter_map(move |entry| entry.name.strip_suffix(state));
        for name in with(CLEANED) {
            let path = dir.join(name.to_owned() + CLEANED);
            at(&path, disk.remove_file(&path))?;
        }
        for first in with(SWAP).filter_map(|name| base(name, ".log")) {
            let path = path_of(&dir, first, "log", SWAP);
            if matches!(check_swap(&*disk, &dir, first)?, PendingSwap::Damaged) {
                tracing::warn!(path = %path.display(), "a damaged compacted segment is discarded, and its sources stay");
                at(&path, disk.remove_file(&path))?;
                self.dirty_dir = true;
                continue;
            }
            let len = entries.iter().find(|entry| dir.join(&entry.name) == path).map_or(0, |entry| entry.len);
            let file = at(&path, disk.open(&path, OpenMode::Read))?;
            let compacted = CompactionTrailer::read(&file, &path, len)?;
            self.remove_derived(first)?;
            // The rename replaces the first segment's file.
            for base_offset in segments_in(&*disk, &dir)? {
                if first < base_offset && base_offset < compacted.next_offset {
                    self.remove_files(base_offset)?;
                }
            }
            at(&path, disk.rename(&path, &path_of(&dir, first, "log", "")))?;
            let index = path_of(&dir, first, "index", SWAP);
            if disk.exists(&index) {
                at(&index, disk.rename(&index, &path_of(&dir, first, "index", "")))?;
            }
            self.dirty_dir = true;
        }
        // A leftover index belongs to a swap that was either never staged or otherwise complete, so the current index
        // may not match its segment.
        for first in with(SWAP).filter_map(|name| base(name, ".index")) {
            let index = path_of(&dir, first, "index", SWAP);
            if disk.exists(&index) {
                at(&index, disk.remove_file(&index))?;
                remove_if_exists(&*disk, &path_of(&dir, first, "index", ""))?;
                self.dirty_dir = true;
            }
        }
        Ok(true)
    }

    /// Removes all leftover swap files before the log is recreated.
    pub(in crate::log) fn drop_swaps(&mut self, entries: &[DirEntry]) -> Result<(), LogError> {
        for entry in entries {
            if entry.name.ends_with(CLEANED) || entry.name.ends_with(SWAP) {
                let path = self.dir.join(&entry.name);
                at(&path, self.disk.remove_file(&path))?;
                self.dirty_dir = true;
            }
        }
        Ok(())
    }
}
