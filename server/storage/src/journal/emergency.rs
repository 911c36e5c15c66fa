//! Two ballast files that reserve disk space. `writer` deletes one when the disk is full, so that the records that free
//! space (log start offsets and replica deletions) can still be written. Each start on a full disk takes a part of the other,
//! because another program may have taken all that the first has freed.

use std::path::Path;

use super::file::fill;
use crate::os::disk::{OpenMode, SharedDisk};

const NAME: &str = "emergency";
const FOR_STARTS: &str = "starts";
/// The second file lasts for so many starts.
const STARTS: u64 = 8;
/// The size of the file, as a multiple of the first journal file's size.
const FILES: u64 = 4;
/// The file is created only if this multiple of its size is free, so that it does not use up space that was just freed.
const FREE_TIMES: u64 = 8;

/// Creates each file if it is missing or partly used, and enough space is free.
pub(super) fn keep(disk: &SharedDisk, dir: &Path, first_file_bytes: u64) {
    let path = dir.join(NAME);
    if !disk.exists(&path)
        && has_space(disk, dir, first_file_bytes)
        && fill(disk, &path, first_file_bytes * FILES).is_err()
    {
        // The next checkpoint tries again.
        release(disk, dir);
    }
    let (path, bytes) = (dir.join(FOR_STARTS), first_file_bytes * FILES);
    let size = disk.open(&path, OpenMode::Read).and_then(|file| file.size()).unwrap_or(0);
    if size < bytes && has_space(disk, dir, first_file_bytes) {
        // The next checkpoint tries again.
        let _ = fill(disk, &path, bytes);
    }
}

/// Frees space if it is low, because the startup needs to write too.
pub(super) fn release_if_needed(disk: &SharedDisk, dir: &Path, first_file_bytes: u64) {
    if !has_space(disk, dir, first_file_bytes) {
        release(disk, dir);
    }
    let part = first_file_bytes * FILES / STARTS;
    if disk.free_space(dir).is_ok_and(|free| free < part)
        && let Ok(file) = disk.open(&dir.join(FOR_STARTS), OpenMode::ReadWrite)
    {
        // The start reports a lack of space itself. Without the sync, a file system may keep the blocks for some seconds.
        let _ = file.size().and_then(|size| file.set_len(size.saturating_sub(part))).and_then(|()| file.sync_data());
    }
}

/// Deletes the first file if it exists.
pub(super) fn release(disk: &SharedDisk, dir: &Path) {
    let _ = disk.remove_file(&dir.join(NAME));
}

fn has_space(disk: &SharedDisk, dir: &Path, first_file_bytes: u64) -> bool {
    disk.free_space(dir).is_ok_and(|free| free / FREE_TIMES >= first_file_bytes * FILES)
}
