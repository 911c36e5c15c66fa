//! Makes the data directory's own entry durable, and closes the directories with credentials to other users.

use std::{io::ErrorKind, path::Path};

use super::{directory::Storage, meta_properties::MetaProperties};
use crate::{
    os::disk::SharedDisk,
    raft::{error::StorageError, replica::Replica},
};

/// Creates the directory, and syncs the entries that lead to it. Otherwise a power cut could take all its records.
pub(super) fn create(disk: &SharedDisk, dir: &Path) -> Result<(), StorageError> {
    StorageError::at(dir, disk.create_dir_all(dir))?;
    // An interrupted first start may have created any number of the directories above.
    let count = if MetaProperties::are_in(disk, dir) { 1 } else { usize::MAX };
    for above in dir.ancestors().skip(1).take(count) {
        let above = if above.as_os_str().is_empty() { Path::new(".") } else { above };
        match disk.sync_dir(above) {
            // The broker has created nothing in a directory that it may not read, or on a read-only file system.
            Err(cause) if is_foreign(cause.kind()) => {}
            synced => StorageError::at(above, synced)?,
        }
    }
    Ok(())
}

fn is_foreign(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem | ErrorKind::InvalidInput)
}

/// Closes a directory and its files to other users. Some file systems have no modes, so a failure is only logged.
pub(in crate::raft) fn protect(disk: &SharedDisk, dir: &Path) {
    if let Err(error) = disk.protect(dir) {
        tracing::warn!(dir = %dir.display(), %error, "cannot keep other users from reading the credentials in this directory");
    }
}

impl Storage {
    /// Closes the files of a replica to other users, because they hold credentials.
    pub fn protect(&self, replica: &Replica) {
        if let Ok(dir) = replica.with_log(|log| log.dir().to_path_buf()) {
            protect(&self.shared.disk, &dir);
        }
    }
}
