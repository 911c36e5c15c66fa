//! Directories that no replica has any more: removed, or set aside under another name. One that cannot be cleared away takes room
//! and stops nobody: the next start tries again. Not here: which replicas there should be.

use std::path::PathBuf;

use uuid::Uuid;

use super::directory::Storage;
use crate::{
    journal::ReplicaId,
    log::Log,
    os::disk,
    raft::{
        error::StorageError,
        replica::{Replica, State},
    },
};

impl Storage {
    /// Removes a replica and its files. Readers that hold ranges of it go on reading.
    ///
    /// # Errors
    /// The journal's.
    pub fn delete_replica(&self, replica: &Replica) -> Result<(), StorageError> {
        let entry = self.forget(replica.id())?;
        let state = replica.take();
        let Some(entry) = entry else { return Ok(()) };
        // whole, as far as it goes: what its place was given for is elsewhere
        let is_given_up = entry.last.member.is_some_and(|member| member.kept.given_up);
        let cleared = match state {
            State::Open(_) => self.remove_dir(&entry.dir, replica.id()),
            _ if is_given_up => self.remove_dir(&entry.dir, replica.id()),
            _ => self.set_aside(&entry.dir, replica.id()),
        };
        self.note_left(&entry.dir, cleared);
        Ok(())
    }

    /// Gives up a replica that the metadata does not know; its directory is renamed to `…-stray`, never deleted.
    ///
    /// # Errors
    /// The journal's.
    pub fn abandon_replica(&self, replica: &Replica) -> Result<(), StorageError> {
        drop(replica.take());
        if let Some(entry) = self.forget(replica.id())? {
            self.note_left(&entry.dir, self.set_aside(&entry.dir, replica.id()));
        }
        Ok(())
    }

    /// Directories left by an earlier process: removes those on their way out, those that were not ready, and logs of topics that
    /// were deleted; sets aside others of no replica.
    ///
    /// # Errors
    /// The data directory cannot be listed.
    pub fn clear_leftovers(&self, is_deleted: &dyn Fn(Uuid) -> bool) -> Result<(), StorageError> {
        let (disk, dir) = (&self.shared.disk, &self.shared.dir);
        let mut list = self.list();
        let known: Vec<String> = list.by_id.values().map(|entry| entry.dir.clone()).collect();
        for entry in StorageError::at(dir, disk.read_dir(dir))? {
            if !entry.is_dir || entry.name == "journal" || entry.name.ends_with("-stray") || known.contains(&entry.name)
            {
                continue;
            }
            let path = dir.join(&entry.name);
            let is_log = entry.name.rsplit_once('-').is_some_and(|(_, number)| number.parse::<u32>().is_ok());
            let cleared = if entry.name.ends_with("-delete") || entry.name.ends_with("-install") {
                StorageError::at(&path, disk.remove_dir_all(&path))
            } else if is_log && Log::topic_id_in(&**disk, &path).is_some_and(is_deleted) {
                // the journal says so already, and the crash came before the directory had another name
                self.remove_dir(&entry.name, list.take_id())
            } else if is_log {
                self.set_aside(&entry.name, list.take_id())
            } else {
                Ok(())
            };
            self.note_left(&entry.name, cleared);
        }
        Ok(())
    }

    /// The directory gets another name first, so that a crash leaves no half of it under its own.
    fn remove_dir(&self, name: &str, id: ReplicaId) -> Result<(), StorageError> {
        let (disk, from, to_delete) =
            (&self.shared.disk, self.shared.dir.join(name), self.place_beside(name, id, "delete"));
        StorageError::at(&from, disk.rename(&from, &to_delete))?;
        StorageError::at(&self.shared.dir, disk.sync_dir(&self.shared.dir))?;
        StorageError::at(&to_delete, disk.remove_dir_all(&to_delete))
    }

    pub(in crate::raft) fn set_aside(&self, name: &str, id: ReplicaId) -> Result<(), StorageError> {
        let (disk, from, to) = (&self.shared.disk, self.shared.dir.join(name), self.place_beside(name, id, "stray"));
        if !disk.exists(&from) {
            return Ok(());
        }
        tracing::warn!(from = %from.display(), to = %to.display(), "directory is not in the metadata: set aside");
        StorageError::at(&from, disk.rename(&from, &to))?;
        StorageError::at(&self.shared.dir, disk.sync_dir(&self.shared.dir))
    }

    /// A free name for a directory that loses its own. A start that replays the same journal as the one before it comes with the same
    /// number again.
    fn place_beside(&self, name: &str, id: ReplicaId, what: &str) -> PathBuf {
        let place = |number| self.shared.dir.join(disk::with_ending(name, &format!(".{number}-{what}")));
        (id.0..).map(place).find(|place| !self.shared.disk.exists(place)).unwrap_or_else(|| place(id.0))
    }

    fn note_left(&self, name: &str, cleared: Result<(), StorageError>) {
        if let Err(error) = cleared {
            tracing::error!(
                directory = name,
                %error,
                "directory of a deleted log takes room until it can be cleared away: the next start tries again"
            );
        }
    }
}
