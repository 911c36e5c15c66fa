//! Opens each log during recovery: at its checkpoint, newly created from the journal, or as found on disk.
//!
//! A log that cannot be opened fails on its own, and the journal keeps its records (see `checkpoint`). A shortage of
//! disk space or file descriptors fails the whole startup.

use std::path::Path;

use uuid::Uuid;

use super::{Rebuild, RecoveredReplica};
use crate::{
    journal::{InstalledSnapshot, Lsn, ReplicaCheckpoint, ReplicaId, SyncedLog},
    log::{Extent, Log, LogConfig, LogEnd, LogError, LogIdentity, OpenReport, segments_in},
    os::disk::is_shortage,
    raft::{
        consensus::{RecoveredMember, names_members, replace_dir},
        error::StorageError,
        node_id::NodeId,
        replica::State,
        storage::{captured_state::CapturedState, directory::ReplicaKey},
    },
};

impl Rebuild<'_> {
    /// Opens a log at its checkpointed end.
    pub(super) fn open(&mut self, replica: &ReplicaCheckpoint) -> Result<(), StorageError> {
        if self.deletes.contains(&replica.replica) {
            return Ok(());
        }
        let key = (Uuid::from_bytes(replica.topic_id), replica.partition);
        let (id, dir, since) = (replica.replica, replica.dir.clone(), replica.captured);
        // The log was unavailable at the last checkpoint, and the journal has discarded its records.
        let missed = since < self.replay_from;
        if replica.end == LogEnd::default() && replica.member.is_none() {
            // The log could not even be created.
            if missed && self.keep((since, id), key, &dir, None) {
                return Ok(());
            }
            return self.create((since, id), key, dir, None);
        }
        let last = CapturedState {
            end: replica.end,
            log_start_offset: replica.log_start_offset,
            quarantined: replica.quarantined.clone(),
            lsn: since,
            unjournaled: replica.unjournaled,
            member: replica.member.clone().map(|kept| RecoveredMember {
                vote: replica.vote,
                kept,
                ..Default::default()
            }),
        };
        if self.installs.get(&id).is_some_and(|install| *install > since) {
            self.await_install(id, RecoveredReplica::new(key, dir, State::Deleted, last));
            return Ok(());
        }
        let synced = self.synced_logs.get(&id).copied().filter(|synced| synced.is_later_than(replica));
        let newer = synced.map(|SyncedLog { captured, log_start_offset, end }| ReplicaCheckpoint {
            captured,
            log_start_offset,
            end,
            ..replica.clone()
        });
        if !replica.unjournaled {
            self.read_surplus((id, key), &dir, &newer.as_ref().unwrap_or(replica).end);
        }
        let state = match self.open_captured(newer.as_ref().unwrap_or(replica), key, missed) {
            Ok(log) => State::Open(log),
            Err(error) => self.refuse(&dir, error)?,
        };
        let mut found = RecoveredReplica { synced, ..RecoveredReplica::new(key, dir, state, last) };
        if missed {
            self.note_kept(&mut found);
        }
        self.replicas.insert(id, found);
        Ok(())
    }

    fn open_captured(&mut self, replica: &ReplicaCheckpoint, key: ReplicaKey, missed: bool) -> Result<Log, LogError> {
        let (path, identity) = (self.dir.join(&replica.dir), LogIdentity { topic_id: key.0, partition: key.1 });
        let keep_tail = self.damaged || replica.unjournaled || missed;
        let mut end = replica.end;
        let taken_back = self.truncates.lowest_since(replica.replica, replica.captured);
        // A member that was given up keeps its old checkpoint, also when the journal has forgotten a later truncation.
        let is_given_up = replica.member.as_ref().is_some_and(|member| member.given_up);
        let extent = match taken_back.filter(|(next_index, _)| *next_index < end.next_index) {
            _ if replica.unjournaled && is_given_up => Extent::LastSegment,
            Some(_) if replica.unjournaled => Extent::LastSegment,
            // Replay writes the frames after the truncation.
            Some((next_index, next_offset)) => {
                end = LogEnd { next_index, next_offset, ..end };
                Extent::Before(next_index)
            }
            None if keep_tail => Extent::Beyond(&replica.end),
            None => Extent::Checkpoint(&replica.end),
        };
        // The log start offset may have advanced before or after the checkpoint.
        let moved_start = self.moved_start(replica.replica).max(replica.log_start_offset);
        let (mut log, report) = match Log::open(self.disk.clone(), &path, identity, LogConfig::default(), extent) {
            Err(error) if self.has_expired(&path, &error, (moved_start, &end), keep_tail) => {
                self.repaired = true;
                self.open_behind(&path, identity, &end, keep_tail)?
            }
            opened => opened?,
        };
        if matches!(extent, Extent::LastSegment) {
            log.distrust_from(replica.end.segment_base_offset)?;
        }
        log.restore_log_start(replica.log_start_offset);
        replica.quarantined.iter().for_each(|(from, to)| log.quarantine(*from, *to));
        // A `Synced` record covers only the segments. A checkpoint keeps what was learnt by reading them.
        let has_bypassed = self.synced_logs.contains_key(&replica.replica);
        self.repaired |= has_bypassed && report.damaged.is_some();
        if !report.rebuilt.is_empty() && has_bypassed {
            tracing::debug!(log = %path.display(), files = ?report.rebuilt, "rebuilt unsynced files from the segments");
        } else if !report.rebuilt.is_empty() {
            tracing::warn!(log = %path.display(), files = ?report.rebuilt, "rebuilt missing or corrupt files from the segments");
        }
        Ok(log)
    }

    /// Converts an error from opening a log into a failed replica.
    ///
    /// # Errors
    /// Returns errors that do not indicate damage: a shortage of resources or a newer format.
    pub(super) fn refuse(&self, dir: &str, error: LogError) -> Result<State, StorageError> {
        match error {
            LogError::NewerVersion { .. } => Err(error.into()),
            LogError::Io { path, cause } if is_shortage(&cause) => Err(StorageError::Unreadable { path, cause }),
            error => {
                tracing::error!(log = dir, %error, "a log cannot be served; other partitions are not affected");
                Ok(State::Failed(error.to_string().into()))
            }
        }
    }

    /// Handles a log that is back after a startup without it. Complete frames after its last known end are kept. A Raft
    /// member needs confirmation, because it cannot know whether frames are missing.
    fn note_kept(&mut self, found: &mut RecoveredReplica) {
        let State::Open(log) = &mut found.state else { return };
        self.repaired = true;
        tracing::warn!(
            log = found.dir,
            from = found.last.end.next_offset,
            to = log.log_end_offset(),
            "log was unavailable at an earlier startup, and its journal records were discarded; keeping the \
                 records in its segments"
        );
        if let Some(member) = &mut found.last.member {
            member.kept.unconfirmed = member.kept.unconfirmed || !member.is_sole_voter(log);
        }
    }

    fn moved_start(&self, replica: ReplicaId) -> i64 {
        self.starts.get(&replica).copied().unwrap_or(0)
    }

    /// Whether a log cannot be opened at `end` because retention has deleted the segments up to there. An earlier startup
    /// may also have lost its power while it replaced them by an empty one.
    fn has_expired(&self, path: &Path, error: &LogError, (start, end): (i64, &LogEnd), keep_tail: bool) -> bool {
        let is_empty = || segments_in(&**self.disk, path).is_ok_and(|segments| segments.is_empty());
        start >= end.next_offset
            && match error {
                LogError::Missing { .. } => true,
                LogError::Damaged { .. } => start > 0 && (!keep_tail || is_empty()),
                _ => false,
            }
    }

    /// Opens a log whose checkpointed segments are gone. Later frames are either kept as found or replayed from the
    /// journal.
    fn open_behind(
        &self,
        path: &Path,
        identity: LogIdentity,
        end: &LogEnd,
        keep_tail: bool,
    ) -> Result<(Log, OpenReport), LogError> {
        if keep_tail {
            let opened = Log::open(self.disk.clone(), path, identity, LogConfig::default(), Extent::AllSegments);
            if opened.is_ok() {
                return opened;
            }
        }
        let emptied = Log::open_emptied(self.disk.clone(), path, identity, LogConfig::default(), end)?;
        Ok((emptied, OpenReport::default()))
    }

    /// Replays a snapshot installation. Only a replica's last installation opens the received log.
    pub(super) fn install(
        &mut self,
        end: Lsn,
        replica: ReplicaId,
        installed: &InstalledSnapshot,
    ) -> Result<(), StorageError> {
        let last = self.installs.get(&replica) == Some(&end);
        let Some(found) = self.replicas.get_mut(&replica).filter(|found| last && end > found.last.lsn) else {
            return Ok(());
        };
        let (key, dir, unjournaled) = (found.key, found.dir.clone(), found.last.unjournaled);
        let mut member = found.last.member.take();
        if let Some(member) = &mut member {
            member.note_installed(installed);
        }
        let opened = self.open_installed((replica, key), &dir, installed, unjournaled);
        let opened = opened.map_err(|error| self.refuse(&dir, error));
        let Some(found) = self.replicas.get_mut(&replica) else { return Ok(()) };
        match opened {
            Ok(log) => {
                found.last = CapturedState { member, unjournaled, ..CapturedState::of(&log, end) };
                found.state = State::Open(log);
            }
            Err(refused) => {
                found.last.member = member;
                found.state = refused?;
            }
        }
        Ok(())
    }

    fn open_installed(
        &mut self,
        (replica, key): (ReplicaId, ReplicaKey),
        dir: &str,
        installed: &InstalledSnapshot,
        unjournaled: bool,
    ) -> Result<Log, LogError> {
        let (from, place) = (self.dir.join(&installed.dir), self.dir.join(dir));
        if self.disk.exists(&from) {
            // `clear_leftovers` deletes the replaced directory.
            let taken = replace_dir(&**self.disk, &from, &place);
            taken.map_err(|cause| LogError::Io { path: place.clone(), cause })?;
        }
        let identity = LogIdentity { topic_id: key.0, partition: key.1 };
        let keep_tail = self.damaged || unjournaled;
        let extent = match keep_tail {
            true => Extent::Beyond(&installed.end),
            false => Extent::Checkpoint(&installed.end),
        };
        let (mut log, _) = match Log::open(self.disk.clone(), &place, identity, LogConfig::default(), extent) {
            Err(error) if self.has_expired(&place, &error, (self.moved_start(replica), &installed.end), keep_tail) => {
                self.repaired = true;
                self.open_behind(&place, identity, &installed.end, keep_tail)?
            }
            opened => opened?,
        };
        log.restore_log_start(installed.log_start_offset);
        Ok(log)
    }

    /// Registers a replica whose log comes from a later snapshot installation.
    fn await_install(&mut self, replica: ReplicaId, found: RecoveredReplica) {
        let state = State::Failed("the snapshot that replaces this log was not found".into());
        self.replicas.insert(replica, RecoveredReplica { state, ..found });
    }

    /// Creates the log for a replica's creation record.
    pub(super) fn create(
        &mut self,
        (lsn, replica): (Lsn, ReplicaId),
        key: ReplicaKey,
        dir: String,
        member: Option<RecoveredMember>,
    ) -> Result<(), StorageError> {
        if self.deletes.contains(&replica) {
            // A damaged journal may have lost a later owner of the directory.
            self.former_topics.extend((!self.damaged).then_some((dir, key.0)));
            return Ok(());
        }
        if self.damaged && self.keep((lsn, replica), key, &dir, member.clone()) {
            return Ok(());
        }
        let nothing = CapturedState { member: member.clone(), ..CapturedState::nothing(lsn) };
        if self.installs.contains_key(&replica) {
            self.await_install(replica, RecoveredReplica::new(key, dir, State::Deleted, nothing));
            return Ok(());
        }
        self.read_surplus((replica, key), &dir, &LogEnd::default());
        let found = match self.make(key, &dir, member.as_ref()) {
            Ok(log) => {
                let last = CapturedState { member, ..CapturedState::of(&log, lsn) };
                RecoveredReplica::new(key, dir, State::Open(log), last)
            }
            Err(error) => {
                let state = self.refuse(&dir, error)?;
                RecoveredReplica::new(key, dir, state, nothing)
            }
        };
        self.replicas.insert(replica, found);
        Ok(())
    }

    fn make(&self, key: ReplicaKey, dir: &str, member: Option<&RecoveredMember>) -> Result<Log, LogError> {
        let path = self.dir.join(dir);
        if self.disk.exists(&path) {
            // The journal also has everything that was written after this record.
            self.disk.remove_dir_all(&path).map_err(|cause| LogError::Io { path: path.clone(), cause })?;
        }
        let identity = LogIdentity { topic_id: key.0, partition: key.1 };
        let (disk, config) = (self.disk.clone(), LogConfig::default());
        match member {
            None => Log::create(disk, &path, identity, config),
            Some(member) => Log::create_with(disk, &path, identity, config, member.first_membership()),
        }
    }

    /// Opens a log as found, up to its last complete frame. Returns false if there is no log.
    fn keep(
        &mut self,
        (lsn, replica): (Lsn, ReplicaId),
        key: ReplicaKey,
        dir: &str,
        member: Option<RecoveredMember>,
    ) -> bool {
        let identity = LogIdentity { topic_id: key.0, partition: key.1 };
        let path = self.dir.join(dir);
        let opened = Log::open(self.disk.clone(), &path, identity, LogConfig::default(), Extent::AllSegments);
        let Ok((log, _)) = opened else { return false };
        let last = CapturedState { member, ..CapturedState::of(&log, lsn) };
        self.replicas.insert(replica, RecoveredReplica::new(key, dir.to_owned(), State::Open(log), last));
        self.repaired = true;
        true
    }

    /// Adopts logs whose creation records were lost with a damaged journal. Their files identify them, and the metadata
    /// decides whether they are still needed.
    pub(super) fn adopt(&mut self, lsn: Lsn) -> Result<(), StorageError> {
        for entry in StorageError::at(self.dir, self.disk.read_dir(self.dir))? {
            let known = self.replicas.values().any(|found| found.dir == entry.name);
            let partition = entry.name.rsplit_once('-').and_then(|(_, number)| number.parse::<i32>().ok());
            let (false, true, Some(partition)) = (known, entry.is_dir, partition) else { continue };
            let Some(topic_id) = Log::topic_id_in(&**self.disk, &self.dir.join(&entry.name)) else { continue };
            let replica = ReplicaId(self.next_replica_id);
            self.next_replica_id += 1;
            if self.keep((lsn, replica), (topic_id, partition), &entry.name, None) {
                tracing::warn!(
                    log = entry.name,
                    "log is missing from the damaged journal; recovering it from its segments"
                );
                self.give_up_adopted(replica);
            }
        }
        Ok(())
    }

    /// Gives up an adopted Raft log, because votes may have been lost along with its creation record.
    fn give_up_adopted(&mut self, replica: ReplicaId) {
        let Some(found) = self.replicas.get_mut(&replica) else { return };
        if found.state.log_mut().is_ok_and(has_members) {
            found.last.member = Some(RecoveredMember::new(NodeId::UNKNOWN, None));
            found.give_up();
        }
    }
}

/// Whether the log has ever belonged to a Raft group.
fn has_members(log: &mut Log) -> bool {
    log.find_internal(|frame| names_members(frame).then_some(())).is_ok_and(|found| found.is_some())
}
