//! Uploads the next slice of a partition, and commits it.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use tidemark_wire::slice::Slice;

use super::{
    Tiering,
    tiering::{Result, TieringError},
};
use crate::{log::ManifestChange, metadata::Format, partition::Partition};

impl Tiering {
    /// Uploads at most `bytes`, and at least one batch. A failure after the PUT leaves an object for the next sweep.
    pub(super) async fn upload(&self, partition: &Arc<Partition>, leader_epoch: i32, bytes: u32) -> Result {
        let _memory = self.upload_memory.acquire_many(bytes).await;
        self.upload_rate.pass(bytes.into()).await;
        let generation = self.confirm().await?.current;
        // A leader without a majority would fill the store with objects that it cannot commit.
        if !partition.confirm_leadership().await {
            return Err(TieringError::Changing);
        }
        let (after, start) = partition.replica().with_log(|log| (log.manifest().end, log.upload_offset()))?;
        let row = Slice {
            start,
            end: partition.last_stable_offset(),
            bytes,
            generation,
            leader_epoch,
            nonce: self.random.u64() as u32,
            ..Slice::default()
        };
        let (slice, object) = self.build_slice(partition, row, (self.clock.wall_ms(), self.may_index())).await?;
        self.put_slice(partition, &slice, object).await?;
        let change = ManifestChange::Add { after, slices: vec![slice], are_restored: false };
        Ok(partition.change_manifest(change, leader_epoch).await?)
    }

    pub(super) fn may_index(&self) -> bool {
        self.controller.image().allows(Format::Indexes, 0)
    }

    /// Reads a slice from the disk, within the offsets and the size of `row`. Returns its row and its object.
    pub(super) async fn build_slice(
        &self,
        partition: &Partition,
        row: Slice,
        now_and_index: (i64, bool),
    ) -> Result<(Slice, Vec<u8>)> {
        let read = partition.read_slice(row.start..row.end, row.bytes, now_and_index, &self.jobs).await?;
        let (mut object, footer) = read.ok_or(TieringError::Changing)?;
        let encoded = footer.encode();
        let slice = footer.complete(Slice { footer_bytes: footer.keys_bytes() + encoded.len() as u32, ..row });
        object.reserve_exact(encoded.len());
        object.extend(encoded);
        Ok((slice, object))
    }

    pub(super) async fn put_slice(&self, partition: &Partition, slice: &Slice, object: Vec<u8>) -> Result {
        self.store.put(&slice.name(partition.topic_id(), partition.partition_index()), object.into()).await?;
        self.uploaded_bytes.fetch_add(slice.object_bytes(), Relaxed);
        // A folder that was unmounted meanwhile has taken the object into its mount point.
        self.read_marker(slice.generation).await.map(drop)
    }
}
