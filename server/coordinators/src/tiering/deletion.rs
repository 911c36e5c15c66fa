//! Deletes the slices below the log start offset. `sweep` finds the objects whose upload was never committed.

use std::sync::Arc;

use futures_util::future::try_join_all;
use tidemark_store::Object;
use tidemark_wire::slice::{Slice, partition_folder, points_folder};

use super::{Tiering, sweep::Found, tiering::Result};
use crate::{
    log::{Log, ManifestChange},
    partition::Partition,
    raft::ReplicaKey,
};

const DELETES_AT_ONCE: usize = 8;
/// Uploads get their turn after this many deletions.
const SLICES_PER_TURN: usize = 256;

impl Tiering {
    /// Drops the earlier generations that still have recovery points. These stay while they have records that the cluster
    /// lacks, and a restore from them needs all their slices.
    pub(super) async fn without_points(&self, owned: Vec<u64>) -> Result<Vec<u64>> {
        let current = self.controller.image().remote().generations.current;
        let mut deletable = Vec::new();
        for generation in owned {
            let is_known = generation == current || self.status.lock().without_points.contains(&generation);
            if !is_known {
                if !self.store.list_page(&points_folder(generation), None).await?.listing.objects.is_empty() {
                    continue;
                }
                self.status.lock().without_points.push(generation);
            }
            deletable.push(generation);
        }
        Ok(deletable)
    }

    /// Deletes the first slices whose delay has passed, and then removes their rows.
    pub(super) async fn delete_retired(&self, partition: &Arc<Partition>, epoch: i32) -> Result {
        let owned = self.without_points(self.confirm_deletion().await?.owned().collect()).await?;
        let (topic_id, index) = partition.key();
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
        // A sweep deletes the others after an adoption.
        let names = Vec::from_iter(
            slices.iter().filter(|slice| owned.contains(&slice.generation)).map(|slice| slice.name(topic_id, index)),
        );
        self.delete_all(&names).await?;
        Ok(partition.change_manifest(ManifestChange::Remove { end }, epoch).await?)
    }

    pub(super) async fn delete_found(&self, (topic_id, index): ReplicaKey, found: &Found) -> Result {
        self.delete_all(&Vec::from_iter(found.iter().map(|(slice, _)| slice.name(topic_id, index)))).await
    }

    /// Lists the objects that these generations have of a partition, each with what its name says.
    pub(super) async fn list_slices(&self, (topic_id, index): ReplicaKey, generations: &[u64]) -> Result<Found> {
        let mut found = Vec::new();
        for generation in generations {
            let listing = self.store.list(&partition_folder(*generation, topic_id, index)).await?;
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
