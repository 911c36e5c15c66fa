//! What `tiering` does with a partition: it reads the next slice and commits changes of the manifest. It also
//! applies local retention, on every replica.

use std::{ops::Range, sync::Arc, time::Duration};

use tidemark_wire::slice::Slice;
use tokio::time::timeout;

use super::{AppendError, FetchError, Partition, Partitions};
use crate::{
    log::{LocalRetention, Log, ManifestChange, ManifestUpdate, ReadError},
    metadata::TopicSettings,
    os::jobs::Jobs,
    raft::{Replica, Role},
    remote::{Footer, SLICE_BYTES, SliceCache},
    tasks::{self, TaskKind},
};

/// How long a Raft group may take to commit a change.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The settings of a topic with `remote.storage.enable=true`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TierSettings {
    /// Whether `remote.log.copy.disable` is off.
    pub uploads: bool,
    /// A slice is uploaded when it has this size.
    pub slice_bytes: u32,
    /// It is also uploaded when its first record has waited this long, or for `tidemark.remote.upload.ms`.
    pub wait_ms_max: i64,
    /// How long the records then stay on the disk.
    pub local: LocalRetention,
}

impl TierSettings {
    pub(super) fn of(settings: &TopicSettings) -> Option<Self> {
        let local = LocalRetention {
            ms: settings.local_retention_ms,
            bytes: settings.local_retention_bytes,
            ..LocalRetention::ALL
        };
        (settings.is_tiered && !settings.volatile).then(|| Self {
            uploads: !settings.is_upload_disabled,
            slice_bytes: settings.segment_bytes.min(SLICE_BYTES),
            wait_ms_max: if local.ms < 0 { settings.segment_ms } else { settings.segment_ms.min(local.ms) },
            local,
        })
    }
}

impl Partition {
    #[doc(hidden)]
    pub fn tier_settings(&self) -> Option<TierSettings> {
        self.settings.load().tier
    }

    /// Whether a default of the brokers asks for compaction, which a tiered topic does not get.
    #[doc(hidden)]
    pub fn misses_compaction(&self) -> bool {
        self.settings.load().compacted && self.tier_settings().is_some()
    }

    #[doc(hidden)]
    pub fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    /// Reads and checks the first batches of these offsets, whose transactions have ended. Returns them with their hashes of keys
    /// if `has_index`, or `None` if there are none.
    #[doc(hidden)]
    pub async fn read_slice(
        &self,
        Range { start, end }: Range<i64>,
        bytes_max: u32,
        (now_ms, has_index): (i64, bool),
        jobs: &Jobs,
    ) -> Result<Option<(Vec<u8>, Footer)>, FetchError> {
        let failed = |error: ReadError| {
            self.report_read_failure(start, &error);
            FetchError::Storage(error.to_string().into())
        };
        let identity = self.replica.with_log(Log::identity)?;
        let read = match self.replica.read_log(|log| log.read(start, bytes_max as usize, true, end)).await? {
            Ok(read) if read.bytes > 0 => read,
            // The log start offset or the tiered end has moved meanwhile.
            Ok(_) | Err(ReadError::OutOfRange { .. } | ReadError::Tiered(_)) => return Ok(None),
            Err(error) => return Err(failed(error)),
        };
        let clock = self.topic_clock();
        let describe = move || {
            let mut batches = read.to_vec().ok()?;
            let mut footer = Footer::describe(identity, &mut batches, start..end, now_ms)?;
            Some((if has_index { footer.add_index(batches, clock.0.as_deref()) } else { batches }, footer))
        };
        let (batches, mut footer) =
            jobs.run(describe).await.ok_or_else(|| failed(ReadError::Damaged { from: start, to: end }))?;
        footer.aborted =
            self.replica.read_log(|log| log.aborted_between(start, footer.end())).await?.map_err(failed)?;
        Ok(Some((batches, footer)))
    }

    /// Commits a change of the manifest in a leader epoch. After an error, it may still be committed.
    #[doc(hidden)]
    pub async fn change_manifest(self: &Arc<Self>, change: ManifestChange, epoch: i32) -> Result<(), AppendError> {
        let partition = self.clone();
        // The task goes on without its caller, because a solo replica must apply what it has appended.
        let changed = tasks::spawn(TaskKind::Tiering, async move {
            let _one_at_a_time = partition.manifest_turn.lock().await;
            let patience = if matches!(partition.role(), Role::Solo { .. }) { Duration::MAX } else { COMMIT_TIMEOUT };
            timeout(patience, partition.replica.change_manifest(change, epoch)).await.ok()
        });
        Ok(changed.await.ok().flatten().ok_or(AppendError::NotLeader)??)
    }

    /// Returns what must stay on the disk after its upload, which is nothing if the disk `lacks_space`.
    #[doc(hidden)]
    pub fn local_retention(&self, lacks_space: bool) -> LocalRetention {
        match self.tier_settings() {
            Some(_) if lacks_space => LocalRetention { bytes: 0, ..LocalRetention::ALL },
            // A mirror compares the last batches whenever it connects, which must not depend on the store.
            Some(settings) if self.settings.load().is_copy => {
                LocalRetention { kept_from: self.high_watermark() - 1, ..settings.local }
            }
            Some(settings) => LocalRetention { kept_from: self.last_mirrored_offset(), ..settings.local },
            None => LocalRetention::ALL,
        }
    }

    /// Returns the first committed slices that end above an offset and above the log start offset.
    #[doc(hidden)]
    pub fn slices_above(&self, offset: i64, count: usize) -> Result<Vec<Slice>, AppendError> {
        let above =
            |log: &Log| log.manifest().above(offset.max(log.log_start_offset())).iter().take(count).copied().collect();
        if self.role().leads() { Ok(self.replica.with_log(above)?) } else { Err(AppendError::NotLeader) }
    }
}

impl Partitions {
    /// Lets the partitions read from a store.
    #[doc(hidden)]
    pub fn read_slices_from(&self, cache: Arc<SliceCache>) {
        let _first_wins = self.cache.set(cache);
    }

    /// Returns the partitions that are tiered, or have been, in a fixed order.
    #[doc(hidden)]
    pub fn tiered(&self) -> Vec<Arc<Partition>> {
        let mut all = self.all();
        all.retain(|one| one.tier_settings().is_some() || one.replica.with_log(Log::has_manifest).unwrap_or(false));
        all.sort_by_key(|one| one.key());
        all
    }

    /// Writes the manifests that have changed, so that expired segments can go whatever the store does.
    pub(super) async fn save_manifests(&self) {
        let mut updates = Vec::new();
        for partition in self.tiered() {
            let update = partition.replica.plan_manifest_update(LocalRetention::ALL, self.clock.wall_ms()).await;
            updates.extend(update.map(|update| (partition.replica.clone(), update)));
        }
        self.apply_manifest_updates(updates).await;
    }

    /// Writes manifests, and deletes the segments that they give up.
    #[doc(hidden)]
    pub async fn apply_manifest_updates(&self, updates: Vec<(Arc<Replica>, ManifestUpdate)>) {
        self.storage.write_manifests(updates).await;
        self.tiered().iter().for_each(|partition| partition.replica.delete_freed_segments());
    }
}
