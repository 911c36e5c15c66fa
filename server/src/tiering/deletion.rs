//! Deletes the slices below the log start offset, and the objects whose upload was never committed.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::future::try_join_all;
use tidemark_store::{ErrorKind, Object, StoreError};
use tidemark_wire::slice::{Slice, partition_folder};

use super::{Tiering, tiering::Result};
use crate::{
    log::{Log, ManifestChange},
    partition::Partition,
    remote::SliceRef,
};

const DELETES_AT_ONCE: usize = 8;
/// Uploads get their turn after this many deletions.
const SLICES_PER_TURN: usize = 256;

impl Tiering {
    /// Deletes the first slices whose delay has passed, and then removes their rows.
    pub(super) async fn delete_retired(&self, partition: &Arc<Partition>, epoch: i32) -> Result {
        let (owned, (topic_id, index)) = (Vec::from_iter(self.confirm_deletion().await?.owned()), partition.key());
        let first = |log: &Log| {
            let manifest = log.manifest();
            (
                Vec::from_iter(manifest.below(manifest.retired_end).iter().take(SLICES_PER_TURN).copied()),
                manifest.retired_ms,
            )
        };
        let (slices, retired_ms) = partition.replica().with_log(first)?;
        let Some(end) = slices.last().map(|last| last.end).filter(|_| self.has_waited_since(retired_ms)) else {
            return Ok(());
        };
        // The others become orphans, which go after an adoption.
        let names = Vec::from_iter(
            slices.iter().filter(|slice| owned.contains(&slice.generation)).map(|slice| slice.name(topic_id, index)),
        );
        self.delete_all(&names).await?;
        Ok(partition.change_manifest(ManifestChange::Remove { end }, epoch).await?)
    }

    /// Compares the store with the manifest. It deletes the orphans, and reports the slices that are missing.
    pub(super) async fn sweep(&self, partition: &Arc<Partition>, epoch: i32) -> Result {
        let (generations, (topic_id, index)) = (self.confirm_deletion().await?, partition.key());
        let (identity, rows) = partition.replica().with_log(|log| (log.identity(), log.manifest().slices.clone()))?;
        let owned = Vec::from_iter(generations.owned());
        let mut found = self.list_slices(partition, &owned).await?;
        let names: BTreeSet<_> = found.iter().map(|(slice, _)| slice.name(topic_id, index)).collect();
        for of in rows.into_iter().filter(|row| owned.contains(&row.generation)).map(|row| SliceRef::new(identity, row))
        {
            let missing =
                || StoreError::new(ErrorKind::Missing, format!("{}/{} does not exist", self.store.url(), of.name));
            if !names.contains(&*of.name) {
                self.cache.note(
                    &of,
                    of.slice.bytes.into(),
                    Some(&missing()).filter(|_| of.slice.end > partition.log_start_offset()),
                );
            }
        }
        // A later leader may be about to commit its object.
        found.retain(|(slice, object)| {
            (slice.generation != generations.current || slice.leader_epoch <= epoch)
                && self.has_waited_since(object.written_ms)
        });
        let orphans = |log: &Log| {
            let is_listed = |slice: &Slice| {
                log.manifest()
                    .above(slice.start)
                    .first()
                    .is_some_and(|row| row.name(topic_id, index) == slice.name(topic_id, index))
            };
            // A damaged log may have lost rows, and the objects may be the last copy of its records.
            let unlisted =
                found.iter().map(|(slice, _)| slice).filter(|slice| log.quarantined().is_empty() && !is_listed(slice));
            Vec::from_iter(unlisted.map(|slice| slice.name(topic_id, index)))
        };
        if partition.replica().with_log(orphans)?.is_empty() {
            return Ok(());
        }
        // This entry changes nothing. Once it is applied, every earlier proposal is either applied or lost for good.
        partition.change_manifest(ManifestChange::Remove { end: 0 }, epoch).await?;
        self.delete_all(&partition.replica().with_log(orphans)?).await
    }

    /// Lists the objects that these generations have of a partition, each with what its name says.
    pub(super) async fn list_slices(&self, partition: &Partition, generations: &[u64]) -> Result<Vec<(Slice, Object)>> {
        let mut found = Vec::new();
        for generation in generations {
            let listing = self
                .store
                .list(&partition_folder(*generation, partition.topic_id(), partition.partition_index()))
                .await?;
            found.extend(
                listing
                    .objects
                    .into_iter()
                    .filter_map(|object| Some((Slice::named(*generation, &object.name)?, object))),
            );
        }
        Ok(found)
    }

    /// Lists a folder and all below it. The objects have their whole names.
    pub(super) async fn list_below(&self, folder: String) -> Result<Vec<Object>> {
        let (mut folders, mut objects) = (vec![folder], Vec::new());
        while let Some(folder) = folders.pop() {
            let listing = self.store.list(&folder).await?;
            folders.extend(listing.folders.iter().map(|name| format!("{folder}/{name}")));
            objects.extend(
                listing
                    .objects
                    .into_iter()
                    .map(|object| Object { name: format!("{folder}/{}", object.name), ..object }),
            );
        }
        Ok(objects)
    }

    pub(super) async fn delete_folder(&self, folder: String) -> Result {
        let names = Vec::from_iter(self.list_below(folder).await?.into_iter().map(|object| object.name));
        self.delete_all(&names).await
    }

    async fn delete_all(&self, names: &[String]) -> Result {
        for some in names.chunks(DELETES_AT_ONCE) {
            try_join_all(Vec::from_iter(some.iter().map(|name| self.store.delete(name)))).await?;
        }
        Ok(())
    }
}
