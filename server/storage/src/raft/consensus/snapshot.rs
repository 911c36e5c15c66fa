//! Snapshots, which a member receives when it is too far behind to catch up from entries.
//!
//! A snapshot is the log itself up to the last applied frame: its segments, producer state, leader epochs and
//! membership. It is installed once its files are synced and a journal record has replaced the old log with them.
//! `transfer` sends snapshots.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use tokio::sync::oneshot;

use super::{
    config::{LogId, RaftTypes, StoredMembership},
    member::epoch_of,
    membership,
};
use crate::{
    journal::{InstalledSnapshot, JournalError, Record},
    log::{Log, LogIdentity, PinnedFile},
    os::{
        cached::{self, when_cached},
        disk::{Disk, OpenMode, SharedDisk, lacks_descriptors, with_ending},
    },
    raft::{
        commit::VisibleData,
        node_id::NodeId,
        replica::{Replica, State},
        storage::directory::Shared,
    },
};

type RaftSnapshot = openraft::type_config::alias::SnapshotOf<RaftTypes, Snapshot>;
pub(super) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<RaftTypes>;

/// Bytes copied at once.
const CHUNK_BYTES: usize = 1 << 20;

/// A log up to its last applied frame.
#[derive(Debug)]
pub enum Snapshot {
    /// A local log. Its files are held open, so they stay readable even if they are deleted.
    Pinned(PinnedLog),
    /// A log that has been received, verified and synced in a separate directory.
    Received(Box<ReceivedLog>),
    /// A local log that cannot be sent. Its snapshot metadata is still valid.
    Withheld(WithholdReason),
}

/// The open files of a log, with the state that is not stored in them.
#[derive(Debug)]
pub struct PinnedLog {
    pub files: Vec<PinnedFile>,
    pub log_start_offset: i64,
    /// The replica that owns the files.
    pub of: Arc<dyn Source>,
}

/// The replica that a snapshot was taken from. A trait object breaks the type cycle between the replica, openraft and
/// the snapshot.
pub trait Source: std::fmt::Debug + Send + Sync {
    /// Logs why this log cannot be copied to another member, and what the operator can do.
    fn cannot_fill(&self, reason: &str);

    /// Starts scanning the log for corruption. The receiver is notified when the scan ends.
    fn scan_for_corruption(self: Arc<Self>) -> oneshot::Receiver<()>;
}

impl Source for Replica {
    fn cannot_fill(&self, reason: &str) {
        self.log_unreplicable(reason);
    }

    fn scan_for_corruption(self: Arc<Self>) -> oneshot::Receiver<()> {
        self.scrub_sealed()
    }
}

/// Why a log is not sent.
#[derive(Debug)]
pub enum WithholdReason {
    /// The log's files cannot be opened at the moment.
    Lacking(String),
    /// The log is damaged, and the receiver would reject the whole snapshot.
    Damaged(Arc<dyn Source>, String),
}

/// A received log that is ready to be installed. Dropping it before that deletes its files.
#[derive(Debug)]
pub struct ReceivedLog {
    log: Option<Log>,
    staging: StagingDir,
}

impl Drop for ReceivedLog {
    fn drop(&mut self) {
        if self.log.take().is_some() {
            // The next startup removes anything that is left.
            let _ = self.staging.disk.remove_dir_all(&self.staging.dir);
        }
    }
}

/// The staging directory for a snapshot from another broker.
#[derive(Debug, Clone)]
pub struct StagingDir {
    pub disk: SharedDisk,
    pub dir: PathBuf,
    /// The directory of the log that the snapshot will replace.
    pub replaces: PathBuf,
    pub identity: LogIdentity,
    pub config: crate::log::LogConfig,
}

impl StagingDir {
    /// Opens the received files as a log. This is slow, because it reads and syncs every byte.
    pub fn finish(&self, meta: &SnapshotMeta, log_start_offset: i64) -> io::Result<ReceivedLog> {
        let last = meta.last_log_id.ok_or_else(|| io::Error::other("the snapshot has no last log id"))?;
        let opened = Log::open_received(self.disk.clone(), &self.dir, self.identity, self.config);
        let mut log = opened.map_err(io::Error::other)?;
        if log.next_index() == 0 {
            // The source log was empty and never contained the applied entries.
            log.reset(last.index + 1, 0, epoch_of(&last)).map_err(io::Error::other)?;
            log.capture().and_then(|capture| capture.sync()).map_err(io::Error::other)?;
        }
        if log.next_index() != last.index + 1 || log.last_leader_epoch() != epoch_of(&last) {
            return Err(io::Error::other(format!(
                "the received log ends before index {}, but its last entry should be {last}",
                log.next_index()
            )));
        }
        log.restore_log_start(log_start_offset);
        if let Some(above) = self.dir.parent() {
            self.disk.sync_dir(above)?;
        }
        Ok(ReceivedLog { log: Some(log), staging: self.clone() })
    }
}

impl Replica {
    /// Pins the log's files up to the last applied frame.
    pub(super) async fn take_snapshot(self: &Arc<Self>) -> io::Result<RaftSnapshot> {
        when_cached(|| self.pin_applied()).await
    }

    pub(super) fn pin_applied(self: &Arc<Self>) -> io::Result<RaftSnapshot> {
        let held = self.read();
        let log = held.state.log().map_err(io::Error::other)?;
        let member =
            held.member.as_ref().ok_or_else(|| io::Error::other("the replica is not a member of a Raft group"))?;
        let meta = SnapshotMeta { last_log_id: member.applied, last_membership: member.applied_membership.clone() };
        if member.is_loading {
            return Ok(RaftSnapshot { meta, snapshot: Snapshot::Withheld(WithholdReason::Lacking(String::new())) });
        }
        // After a restart, the log may start above the last frame that is known to be applied. The later frames move the
        // receiver's start.
        let log_start_offset = log.log_start_offset().min(member.high_watermark());
        let of = Arc::clone(self) as Arc<dyn Source>;
        let damaged = |what: String| Snapshot::Withheld(WithholdReason::Damaged(Arc::clone(&of), what));
        let pinned = log.pin(member.applied.map_or(0, |applied| applied.index + 1));
        let snapshot = match (log.quarantined().first(), pinned) {
            (Some((from, to)), _) => damaged(format!("offsets {from}..{to} are damaged")),
            (None, Ok(files)) => Snapshot::Pinned(PinnedLog { files, log_start_offset, of: Arc::clone(&of) }),
            (None, Err(error)) if error.is_shortage() || cached::has_missed() => {
                Snapshot::Withheld(WithholdReason::Lacking(error.to_string()))
            }
            (None, Err(error)) if member.is_sole_voter() => damaged(error.to_string()),
            (None, Err(error)) => {
                drop(held);
                return Err(self.cannot_read(error));
            }
        };
        Ok(RaftSnapshot { meta, snapshot })
    }

    /// Chooses a new staging directory. Each attempt gets its own, because an earlier attempt may still be cleaning up.
    pub(super) fn new_staging_dir(&self) -> io::Result<StagingDir> {
        let held = self.read();
        let log = held.state.log().map_err(io::Error::other)?;
        let name = log.dir().file_name().unwrap_or_default().to_string_lossy().into_owned();
        let number = self.shared.installs.fetch_add(1, Ordering::Relaxed);
        let dir = log.dir().with_file_name(with_ending(&name, &format!(".{number}-install")));
        let replaces = log.dir().to_path_buf();
        Ok(StagingDir { disk: self.shared.disk.clone(), dir, replaces, identity: log.identity(), config: log.config() })
    }

    /// Replaces the log with a snapshot, after [`Self::keeps_log`] has returned false. Blocks for one journal sync.
    pub(super) fn install_snapshot(&self, meta: &SnapshotMeta, snapshot: Snapshot) -> io::Result<()> {
        let last = meta.last_log_id.ok_or_else(|| io::Error::other("the snapshot has no last log id"))?;
        let received = match snapshot {
            Snapshot::Received(received) => *received,
            Snapshot::Pinned(pinned) => {
                let staging = self.new_staging_dir()?;
                copy(&staging, &pinned)?;
                staging.finish(meta, pinned.log_start_offset)?
            }
            Snapshot::Withheld(_) => return Err(io::Error::other("the snapshot was withheld")),
        };
        // A running sync of the old log must not count as a sync of the new one.
        let syncing = self.syncing.lock();
        self.end_bypass(&syncing).map_err(io::Error::other)?;
        let (high_watermark, to_delete) = self.put_in_place(&last, &meta.last_membership, received)?;
        tracing::info!(node = %self.node().unwrap_or(NodeId::UNKNOWN), index = last.index, high_watermark, "replaced the log with a snapshot from the leader");
        if let Some(to_delete) = to_delete
            && let Err(error) = self.shared.disk.remove_dir_all(&to_delete)
        {
            tracing::warn!(dir = %to_delete.display(), %error, "failed to delete the replaced log; the next startup will remove it");
        }
        self.stir_group();
        // The snapshot may contain a transaction marker.
        self.commit(high_watermark, VisibleData { bytes: 0, ends_transaction: true });
        Ok(())
    }

    /// If the log contains the snapshot's last frame, applies the log up to that frame and returns true. The log must
    /// be kept, because later frames may have been acknowledged and openraft continues after them.
    pub(super) async fn keeps_log(&self, meta: &SnapshotMeta) -> io::Result<bool> {
        let Some(last) = &meta.last_log_id else { return Ok(false) };
        let frames = when_cached(|| {
            let held = self.read();
            let log = held.state.log().map_err(io::Error::other)?;
            let found = log.header_at(last.index).map_err(io::Error::other)?;
            if found.is_none_or(|header| header.partition_leader_epoch != epoch_of(last)) {
                return Ok(None);
            }
            let member =
                held.member.as_ref().ok_or_else(|| io::Error::other("the replica is not a member of a Raft group"))?;
            let first = log.first_index().map_err(io::Error::other)?;
            let next = member.applied.map_or(first, |applied| first.max(applied.index + 1));
            let frames = member.unapplied(next, last.index + 1);
            let missing = || io::Error::other("the frames before the snapshot's last entry are not available");
            frames.map(Some).ok_or_else(missing)
        });
        let Some(frames) = frames.await? else { return Ok(false) };
        self.apply_frames(&frames)?;
        if let Some(member) = &mut self.write().member {
            member.snapshot = true;
        }
        tracing::info!(index = last.index, "keeping the log because it already contains the leader's snapshot");
        Ok(true)
    }

    /// Commits the installation to the journal, the directories and the in-memory state. Returns the high watermark and
    /// the old directory. A failure before the journal write keeps the old log, and a later one stops the broker.
    ///
    /// The syncs run without the replica's lock. openraft writes nothing to the old log until this returns.
    fn put_in_place(
        &self,
        last: &LogId,
        members: &StoredMembership,
        mut received: ReceivedLog,
    ) -> io::Result<(i64, Option<PathBuf>)> {
        let dir = received.staging.dir.clone();
        let place = self.with_log(|log| log.dir().to_path_buf()).map_err(io::Error::other)?;
        let words =
            members.log_id().as_ref().map(|id| (id.index, epoch_of(id), membership::encode(members.membership())));
        let log = received.log.as_ref().ok_or_else(|| io::Error::other("the snapshot is no longer available"))?;
        let installed = InstalledSnapshot {
            dir: dir.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            log_start_offset: log.log_start_offset(),
            end: log.end(),
            membership: words,
        };
        let shared = &self.shared;
        // Fail early if no file descriptor is available for syncing the directory.
        sync_names(shared)?;
        let record = Record::Install { replica: self.id, installed: &installed };
        let written = shared.write_record(&record, None);
        if let Err(error @ JournalError::Full { .. }) = &written {
            return Err(io::Error::other(self.refused(&mut self.write().state, error)));
        }
        // From here on the journal may refer to the staging directory, so it must not be deleted.
        let Some(mut log) = received.log.take() else {
            return Err(io::Error::other("the snapshot is no longer available"));
        };
        let synced = written.map_err(io::Error::other);
        let synced = synced.and_then(|written| shared.journal.sync_blocking(written).map_err(io::Error::other));
        let mut held = self.write();
        let placed = synced.and_then(|()| rename_into_place(&*shared.disk, &dir, &place));
        let to_delete = placed.map_err(|error| io::Error::other(self.fail(&mut held.state, &error.to_string())))?;
        log.set_directory(place);
        let high_watermark = log.log_end_offset();
        if let Some(member) = &mut held.member {
            member.note_installed(*last, high_watermark, members.clone());
        }
        held.bypass.note_installed(shared.journal.written());
        let replaced = std::mem::replace(&mut held.state, State::Open(log));
        drop((held, replaced));
        sync_names(shared).map_err(|error| io::Error::other(self.fail(&mut self.write().state, &error.to_string())))?;
        Ok((high_watermark, to_delete))
    }
}

/// Syncs the data directory's entries. If no file descriptor is available, syncs the whole file system, which is
/// already open.
fn sync_names(shared: &Shared) -> io::Result<()> {
    match (shared.disk.sync_dir(&shared.dir), &shared.file_system) {
        (Err(error), Some(file_system)) if lacks_descriptors(&error) => file_system.sync(),
        (synced, _) => synced,
    }
}

/// Renames `from` to `place`. An existing directory at `place` is renamed for deletion, and its new path is returned.
pub(in crate::raft) fn replace_dir(disk: &dyn Disk, from: &Path, place: &Path) -> io::Result<Option<PathBuf>> {
    let to_delete = rename_into_place(disk, from, place)?;
    if let Some(above) = place.parent() {
        disk.sync_dir(above)?;
    }
    Ok(to_delete)
}

fn rename_into_place(disk: &dyn Disk, from: &Path, place: &Path) -> io::Result<Option<PathBuf>> {
    let mut to_delete = None;
    if disk.exists(place) {
        let name = from.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let (name, number) = name.rsplit_once('.').unwrap_or((&name, ""));
        let old = place.with_file_name(with_ending(name, &format!(".{number}ed-delete")));
        if disk.exists(&old) {
            disk.remove_dir_all(&old)?;
        }
        disk.rename(place, &old)?;
        to_delete = Some(old);
    }
    disk.rename(from, place)?;
    Ok(to_delete)
}

/// Copies pinned files into a directory of this broker.
pub(super) fn copy(staging: &StagingDir, pinned: &PinnedLog) -> io::Result<()> {
    staging.disk.create_dir_all(&staging.dir)?;
    for PinnedFile { name, file, len } in &pinned.files {
        let to = staging.disk.open(&staging.dir.join(name), OpenMode::Create)?;
        let mut at = 0;
        while at < *len {
            let mut piece = vec![0; CHUNK_BYTES.min(usize::try_from(len - at).unwrap_or(CHUNK_BYTES))];
            file.read_exact_at(&mut piece, at)?;
            to.write_all_at(&[IoSlice::new(&piece)], at)?;
            at += piece.len() as u64;
        }
        #[cfg(any(test, feature = "test-hooks"))]
        if crate::os::planted::Bug::SnapshotNotSynced.is_planted() {
            continue;
        }
        to.sync_data()?;
    }
    Ok(())
}
