//! Guards the Raft members that are created after journal damage.
//!
//! The damage may have taken the creation record of a member, and a power cut its unsynced files. The broker then
//! creates that member again under its old id, without its votes and acknowledged entries. Therefore each new member is
//! unconfirmed until the broker has created all that the metadata assigns to it. An empty file keeps this state across
//! restarts.

use std::{
    path::{Path, PathBuf},
    sync::atomic::Ordering,
};

use super::{directory::Storage, whole_file};
use crate::{os::disk::SharedDisk, raft::error::StorageError};

fn path(dir: &Path) -> PathBuf {
    dir.join("journal").join("damaged")
}

/// Whether an earlier start has found damage, and ended before it had created its replicas.
pub(super) fn are_possible(disk: &SharedDisk, dir: &Path) -> bool {
    disk.exists(&path(dir))
}

/// Records damage. This must precede the checkpoint that discards the damaged journal.
pub(super) fn note_damage(disk: &SharedDisk, dir: &Path) -> Result<(), StorageError> {
    whole_file::replace(disk, &path(dir), &[])
}

impl Storage {
    /// Records that the replicas in the current metadata exist, so that any later one is really new. This blocks.
    ///
    /// # Errors
    /// After an I/O error, the next start checks all members.
    pub fn trust_new_members(&self) -> Result<(), StorageError> {
        if !self.may_have_lost_creations.swap(false, Ordering::AcqRel) {
            return Ok(());
        }
        // Only a checkpoint records which members are unconfirmed.
        self.checkpoint()?;
        let path = path(self.dir());
        StorageError::at(&path, self.shared.disk.remove_file(&path))
    }
}
