//! Replaces small files atomically by writing a temporary file, syncing it and renaming it.

use std::{io::IoSlice, path::Path};

use crate::{
    os::disk::{OpenMode, SharedDisk, is_shortage, lacks_descriptors},
    raft::error::StorageError,
};

/// Creates or replaces a file durably. A crash leaves the previous contents.
pub(in crate::raft) fn replace(disk: &SharedDisk, path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
    let temporary = path.with_added_extension("tmp");
    let written = disk.open(&temporary, OpenMode::Create).and_then(|file| {
        file.write_all_at(&[IoSlice::new(bytes)], 0)?;
        file.sync_data()
    });
    written.map_err(|cause| match is_shortage(&cause) && !lacks_descriptors(&cause) {
        true => StorageError::Full { path: temporary.clone(), cause },
        false => StorageError::Io { path: temporary.clone(), cause },
    })?;
    StorageError::at(path, disk.rename(&temporary, path))?;
    path.parent().map_or(Ok(()), |dir| StorageError::at(dir, disk.sync_dir(dir)))
}
