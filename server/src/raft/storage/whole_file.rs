//! Small files that are there whole or not at all: written beside, synced, renamed. Not here: what is in them.

use std::{io::IoSlice, path::Path};

use crate::{
    os::disk::{OpenMode, SharedDisk, is_lack, lacks_descriptors},
    raft::error::StorageError,
};

/// Puts these bytes in the place of the file, or makes it. Durable when it returns; a crash leaves what was there before.
pub(in crate::raft) fn replace(disk: &SharedDisk, path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
    let temporary = path.with_added_extension("tmp");
    let written = disk.open(&temporary, OpenMode::Create).and_then(|file| {
        file.write_all_at(&[IoSlice::new(bytes)], 0)?;
        file.sync_data()
    });
    written.map_err(|cause| match is_lack(&cause) && !lacks_descriptors(&cause) {
        true => StorageError::Full { path: temporary.clone(), cause },
        false => StorageError::Io { path: temporary.clone(), cause },
    })?;
    StorageError::at(path, disk.rename(&temporary, path))?;
    path.parent().map_or(Ok(()), |dir| StorageError::at(dir, disk.sync_dir(dir)))
}
