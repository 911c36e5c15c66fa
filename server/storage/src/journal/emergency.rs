//! A ballast file that reserves disk space. `writer` deletes it when the disk is full, so that the records that free
//! space (log start offsets and replica deletions) can still be written.

use std::path::Path;

use super::file::fill;
use crate::os::disk::SharedDisk;

const NAME: &str = "emergency";
/// The size of the file, as a multiple of the first journal file's size.
const FILES: u64 = 4;
/// The file is created only if this multiple of its size is free, so that it does not use up space that was just freed.
const FREE_TIMES: u64 = 8;

/// Creates the file if it is missing and enough space is free.
pub(super) fn keep(disk: &SharedDisk, dir: &Path, first_file_bytes: u64) {
    let path = dir.join(NAME);
    if !disk.exists(&path)
        && has_space(disk, dir, first_file_bytes)
        && fill(disk, &path, first_file_bytes * FILES).is_err()
    {
        // The next checkpoint tries again.
        release(disk, dir);
    }
}

/// Deletes the file if space is low, because the startup needs to write too.
pub(super) fn release_if_needed(disk: &SharedDisk, dir: &Path, first_file_bytes: u64) {
    if !has_space(disk, dir, first_file_bytes) {
        release(disk, dir);
    }
}

/// Deletes the file if it exists.
pub(super) fn release(disk: &SharedDisk, dir: &Path) {
    let _ = disk.remove_file(&dir.join(NAME));
}

fn has_space(disk: &SharedDisk, dir: &Path, first_file_bytes: u64) -> bool {
    disk.free_space(dir).is_ok_and(|free| free / FREE_TIMES >= first_file_bytes * FILES)
}
