//! Commits changes of a replica's manifest, writes its file, and deletes the segments that are in the store.

use std::sync::Arc;

use tidemark_wire::slice::Slice;

use super::{
    Storage, StorageError,
    consensus::begin_purge,
    error::ReplicaError,
    replica::{Durability, Replica},
    role::Role,
    storage::whole_file,
};
use crate::{
    log::{InternalKind, LocalRetention, Log, ManifestChange, ManifestUpdate},
    os::cached::when_cached,
};

/// Applies all commands of a log that has no other replica. If one is lost, its records are uploaded again.
pub(super) fn commit_all_commands(log: &mut Log) {
    if let Err(error) = log.replay_manifest(u64::MAX) {
        tracing::error!(%error, "the list of the partition's slices is incomplete");
    }
}

fn failed(error: &dyn ToString) -> ReplicaError {
    ReplicaError::Storage(error.to_string())
}

impl Replica {
    /// Commits a change if this replica still leads in `epoch`, and returns when it is applied here. The caller runs one
    /// change at a time, and lets that of a solo replica finish.
    pub(crate) async fn change_manifest(
        self: &Arc<Self>,
        change: ManifestChange,
        epoch: i32,
    ) -> Result<(), ReplicaError> {
        if !matches!(self.role(), Role::Solo { .. }) {
            return self.propose_manifest_change(change, epoch).await;
        }
        let offset = self.append_command(&change.encode(), epoch)?;
        let flushed = self.flush_unjournaled().await;
        self.journal_synced().await.map_err(|error| failed(&error))?;
        // The frame stays in the log even if it could not be flushed, and no segment goes before a checkpoint.
        self.write().state.log_mut()?.apply_to_manifest(&change, offset).map_err(|error| failed(&error))?;
        flushed.map_err(|error| failed(&error))
    }

    /// Appends a command to a solo replica, and returns the offset of its frame.
    fn append_command(self: &Arc<Self>, payload: &[u8], epoch: i32) -> Result<i64, ReplicaError> {
        let mut held = self.write_alone()?;
        if self.leader_epoch() != epoch {
            return Err(self.not_leader());
        }
        let log = held.state.log_mut()?;
        let frame = log.internal_frame(InternalKind::Command, payload, epoch);
        let appended = log.append_internal(InternalKind::Command, payload, epoch);
        let appended = appended.map_err(|error| self.append_failed(&mut held.state, error))?;
        if self.durability() == Durability::Journaled {
            self.make_durable(&mut held, &[(&appended, &frame)], false, None)?;
        }
        held.state.log_mut()?.note_unsynced_command();
        self.unlock_appended(held);
        Ok(appended.base_offset)
    }

    /// Takes slices from the store in place of a solo replica's lost manifest.
    #[doc(hidden)]
    pub async fn replace_manifest(self: &Arc<Self>, slices: Vec<Slice>) -> Result<(), ReplicaError> {
        let replica = Arc::clone(self);
        let replace =
            move || replica.write_alone()?.state.log_mut()?.replace_manifest(slices).map_err(|error| failed(&error));
        self.shared.syncs.run(replace).await
    }

    /// Returns the next version of the manifest's file, if it differs. A log that cannot be read keeps its segments.
    #[doc(hidden)]
    pub async fn plan_manifest_update(&self, limits: LocalRetention, now_ms: i64) -> Option<ManifestUpdate> {
        let plan = || {
            let held = self.read();
            let applied = held.member.as_ref().map(|member| member.applied.map_or(0, |applied| applied.index + 1));
            let log = held.state.log().ok()?;
            log.plan_manifest_update(limits, now_ms, applied.unwrap_or(log.next_index())).ok()?
        };
        when_cached(plan).await
    }

    fn write_manifest(&self, update: &ManifestUpdate) -> Result<(), StorageError> {
        // The lock keeps another log from taking over the directory.
        let _syncing = self.syncing.lock();
        let Ok(Some((path, bytes, commands))) = self.with_log(|log| log.encode_manifest(update)) else { return Ok(()) };
        whole_file::replace(&self.shared.disk, &path, &bytes)?;
        self.write().state.log_mut().into_iter().for_each(|log| log.confirm_manifest(update, commands));
        Ok(())
    }

    /// Deletes the segments that have waited for the manifest's file.
    pub(crate) fn delete_freed_segments(self: &Arc<Self>) {
        if !self.with_log(Log::has_deletable_segment).unwrap_or(false) {
            return;
        }
        if self.has_group() {
            begin_purge(self);
        } else {
            // A failure has already stopped the broker.
            let _ = self.delete_segments_below(0);
        }
    }
}

impl Storage {
    /// Writes the files of manifests. What fails is logged, and the next round of retention tries it again.
    pub(crate) async fn write_manifests(self: &Arc<Self>, updates: Vec<(Arc<Replica>, ManifestUpdate)>) {
        let storage = Arc::clone(self);
        // Recovery may use either of the last two checkpoints, and it needs the segments in which they end.
        if updates.iter().any(|(_, update)| update.frees)
            && let Err(error) =
                self.shared.syncs.run(move || storage.checkpoint().and_then(|()| storage.checkpoint())).await
        {
            return tracing::warn!(%error, "the uploaded segments stay, because no checkpoint could be written");
        }
        for (replica, update) in updates {
            if let Err(error) = self.shared.syncs.run(move || replica.write_manifest(&update)).await {
                tracing::warn!(%error, "the uploaded segments stay, because their manifest could not be written");
                if !error.is_retryable() {
                    return self.shared.fail(&error.to_string());
                }
            }
        }
    }
}
