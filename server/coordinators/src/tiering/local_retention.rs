//! Deletes uploaded segments. Each replica first asks the store for their slices, because its segments may be the last copy.

use std::sync::Arc;

use futures_util::future::join_all;

use super::{
    repair::Depth,
    status::Activity,
    tiering::{Result, Tiering, TieringError},
};
use crate::{
    log::{LocalRetention, Log, ManifestUpdate},
    partition::Partition,
};

const PARTITIONS_AT_ONCE: usize = 8;

impl Tiering {
    /// Runs after each round of retention, and in every tick while the disk lacks space.
    pub(super) async fn apply_local_retention(&self) -> Result {
        let lacks_space = self.status.lock().lacks_space && self.cache.lacks_space();
        let mut updates = Vec::new();
        let mut outcome = Ok(());
        for some in self.partitions.tiered().chunks(PARTITIONS_AT_ONCE) {
            let planned =
                join_all(Vec::from_iter(some.iter().map(|partition| self.plan_freeing(partition, lacks_space)))).await;
            for (partition, update) in some.iter().zip(planned) {
                match update {
                    Ok(update) => updates.extend(update.map(|update| (partition.replica().clone(), update))),
                    Err(error) => outcome = Err(error),
                }
            }
            if matches!(outcome, Err(TieringError::Store(_))) {
                break;
            }
        }
        self.note(Activity::LocalRetention, &outcome);
        self.partitions.apply_manifest_updates(updates).await;
        outcome
    }

    async fn plan_freeing(&self, partition: &Arc<Partition>, lacks_space: bool) -> Result<Option<ManifestUpdate>> {
        let mut limits = partition.local_retention(lacks_space);
        if !lacks_space && let Some(first) = partition.first_offset_kept_for_tables(self.clock.wall_ms()).await {
            limits.kept_from = limits.kept_from.min(first);
        }
        let plan = |limits| partition.replica().plan_manifest_update(limits, self.clock.wall_ms());
        let Some(update) = plan(limits).await.filter(|update| update.frees) else { return Ok(None) };
        #[cfg(any(test, feature = "test-hooks"))]
        if crate::os::planted::Bug::SlicesNotChecked.is_planted() {
            return Ok(Some(update));
        }
        let leaving = |log: &Log| {
            let start = log.local_start_offset();
            Vec::from_iter(
                log.manifest()
                    .above(start)
                    .iter()
                    .copied()
                    .take_while(|slice| slice.start.max(start) < update.freed_end),
            )
        };
        // One download is enough, because the leader keeps its segments until the slice is intact.
        let depth = if partition.role().leads() { Depth::Whole } else { Depth::Footer };
        for slice in partition.replica().with_log(leaving)? {
            if !self.secure(partition, slice, depth).await? {
                return Ok(plan(LocalRetention { kept_from: slice.start.min(limits.kept_from), ..limits }).await);
            }
        }
        Ok(Some(update))
    }
}
