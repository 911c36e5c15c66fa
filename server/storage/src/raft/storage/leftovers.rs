//! Deletes or renames directories that no longer belong to a replica.
//!
//! A directory that cannot be removed only wastes space, and the next startup tries again.

use std::{io::ErrorKind, path::PathBuf};

use uuid::Uuid;

use super::directory::Storage;
use crate::{
    journal::ReplicaId,
    log::Log,
    os::{blocking::off_runtime, disk},
    raft::{
        error::StorageError,
        replica::{Replica, State},
    },
};

impl Storage {
    /// Deletes a replica and its files. Reads in progress can finish.
    ///
    /// # Errors
    /// Fails if the journal cannot be written.
    pub fn delete_replica(&self, replica: &Replica) -> Result<(), StorageError> {
        let entry = self.forget(replica.id())?;
        let state = replica.take();
        let Some(entry) = entry else { return Ok(()) };
        // After a power cut, a log whose directory is gone must not be in the journal any more.
        off_runtime(|| self.sync())?;
        // The files of a member that was given up can be deleted, because other replicas have its data.
        let is_given_up = entry.last.member.is_some_and(|member| member.kept.given_up);
        let cleared = match state {
            State::Open(_) => self.remove_dir(&entry.dir, replica.id()),
            _ if is_given_up => self.remove_dir(&entry.dir, replica.id()),
            _ => self.set_aside(&entry.dir, replica.id()),
        };
        self.note_left(&entry.dir, cleared);
        Ok(())
    }

    /// Drops a replica that is not in the metadata. Its directory is renamed to `…-stray` and never deleted.
    ///
    /// # Errors
    /// Fails if the journal cannot be written.
    pub fn abandon_replica(&self, replica: &Replica) -> Result<(), StorageError> {
        drop(replica.take());
        if let Some(entry) = self.forget(replica.id())? {
            self.note_left(&entry.dir, self.set_aside(&entry.dir, replica.id()));
        }
        Ok(())
    }

    /// Cleans up after the previous process. Deletes half-deleted and half-created directories and the logs of deleted
    /// topics, and renames other logs without a replica.
    ///
    /// # Errors
    /// Fails if the data directory cannot be listed.
    pub fn clear_leftovers(&self, is_deleted: &dyn Fn(Uuid) -> bool) -> Result<(), StorageError> {
        let (disk, dir) = (&self.shared.disk, &self.shared.dir);
        let mut list = self.list();
        let known: Vec<String> = list.by_id.values().map(|entry| entry.dir.clone()).collect();
        let former_topics = std::mem::take(&mut list.former_topics);
        for entry in StorageError::at(dir, disk.read_dir(dir))? {
            let is_removed = entry.name.strip_suffix("-delete").is_some_and(|number| number.parse::<u64>().is_ok());
            if is_removed && !entry.is_dir {
                self.note_left(&entry.name, StorageError::at(dir, disk.remove_file(&dir.join(&entry.name))));
            }
            if !entry.is_dir || entry.name == "journal" || entry.name.ends_with("-stray") || known.contains(&entry.name)
            {
                continue;
            }
            let path = dir.join(&entry.name);
            let is_log = entry.name.rsplit_once('-').is_some_and(|(_, number)| number.parse::<u32>().is_ok());
            let topic_id = || Log::topic_id_in(&**disk, &path).or_else(|| former_topics.get(&entry.name).copied());
            let cleared = if entry.name.ends_with("-delete") || entry.name.ends_with("-install") {
                StorageError::at(&path, disk.remove_dir_all(&path))
            } else if is_log && topic_id().is_some_and(is_deleted) {
                // The deletion was journaled, but the broker crashed before renaming the directory.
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

    /// Renames a directory and then deletes it, so that a crash cannot leave a partial log under its original name.
    fn remove_dir(&self, name: &str, id: ReplicaId) -> Result<(), StorageError> {
        let (disk, from, to_delete) =
            (&self.shared.disk, self.shared.dir.join(name), self.place_beside(name, id, "delete"));
        StorageError::at(&from, disk.rename(&from, &to_delete))?;
        if self.shared.syncs.is_inline() {
            // Otherwise the job that removes the files does this.
            StorageError::at(&self.shared.dir, disk.sync_dir(&self.shared.dir))?;
        }
        StorageError::at(&to_delete, disk.remove_dir_all(&to_delete))
    }

    pub(in crate::raft) fn set_aside(&self, name: &str, id: ReplicaId) -> Result<(), StorageError> {
        let (disk, from, to) = (&self.shared.disk, self.shared.dir.join(name), self.place_beside(name, id, "stray"));
        if !disk.exists(&from) {
            return Ok(());
        }
        tracing::warn!(from = %from.display(), to = %to.display(), "renamed a log directory that is not in the metadata");
        StorageError::at(&from, disk.rename(&from, &to))?;
        StorageError::at(&self.shared.dir, disk.sync_dir(&self.shared.dir))
    }

    /// Finds an unused name for a directory. The id alone is not enough, because replaying the same journal twice
    /// yields the same id.
    fn place_beside(&self, name: &str, id: ReplicaId, what: &str) -> PathBuf {
        let place = |number| self.shared.dir.join(disk::with_ending(name, &format!(".{number}-{what}")));
        (id.0..).map(place).find(|place| !self.shared.disk.exists(place)).unwrap_or_else(|| place(id.0))
    }

    fn note_left(&self, name: &str, cleared: Result<(), StorageError>) {
        // A job may have finished a removal in the meantime.
        let is_gone = |error: &StorageError| matches!(error, StorageError::Io { cause, .. } if cause.kind() == ErrorKind::NotFound);
        if let Some(error) = cleared.err().filter(|error| !is_gone(error)) {
            tracing::error!(
                directory = name,
                %error,
                "failed to remove the directory of a deleted log; the next startup will try again"
            );
        }
    }
}
