//! Reopens a log as found on disk, after an operator has accepted the loss of its damaged tail. The repair tool uses
//! this while the broker is stopped.

use super::directory::Storage;
use crate::{
    log::{Extent, Log, LogConfig, LogIdentity},
    raft::{error::StorageError, replica::State},
};

impl Storage {
    /// Opens the log in directory `name` up to its last complete frame, ignoring the journal and the checkpoint. The
    /// checkpoint in [`Self::close`] makes this permanent. Returns the log end offset, or `None` if no replica has that
    /// directory.
    ///
    /// # Errors
    /// Fails on an I/O error or if nothing intact is left.
    pub fn reopen_as_found(&self, name: &str) -> Result<Option<i64>, StorageError> {
        let list = self.list();
        let Some(entry) = list.by_id.values().find(|entry| entry.dir == name) else { return Ok(None) };
        let identity = LogIdentity { topic_id: entry.key.0, partition: entry.key.1 };
        let (disk, path) = (self.shared.disk.clone(), self.shared.dir.join(name));
        let (mut log, _) = Log::open(disk, &path, identity, LogConfig::default(), Extent::LastSegment)?;
        log.restore_log_start(entry.last.log_start_offset);
        let end = log.log_end_offset();
        drop(entry.replica.replace(State::Open(log)));
        Ok(Some(end))
    }
}
