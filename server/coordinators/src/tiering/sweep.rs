//! Compares the objects of a partition with its manifest. An object that the manifest lacks is deleted only with proof:
//! the log start offset has passed it, or the partition has the same batches. `unknown` deals with the others.

use std::{collections::BTreeSet, sync::Arc};

use tidemark_record::batch::{BatchHeader, HEADER_LEN};
use tidemark_store::Object;
use tidemark_wire::slice::Slice;

use super::{
    repair::Depth,
    tiering::{Result, Tiering},
};
use crate::{
    log::{Log, ManifestChange, search::whole_batches},
    os::cached::when_cached,
    partition::Partition,
};

/// A sweep reports so many missing slices whose records have left the disk.
const REPORTED_MAX: usize = 20;

/// Objects, each with what its name says.
pub(super) type Found = Vec<(Slice, Object)>;

/// The objects that a manifest lacks.
#[derive(Default)]
pub(super) struct Unlisted {
    /// Their deletion loses nothing.
    surplus: Found,
    /// They have records that the partition lacks, as after the start of an older disk image.
    pub unknown: Found,
}

impl Tiering {
    /// Deletes the surplus objects, reports the unknown ones, and repairs or reports the slices that are missing.
    pub(super) async fn sweep(&self, partition: &Arc<Partition>, epoch: i32) -> Result {
        let (topic_id, index) = partition.key();
        let owned = Vec::from_iter(self.confirm_deletion().await?.owned());
        let rows = partition.replica().with_log(|log| log.manifest().above(log.log_start_offset()).to_vec())?;
        let mut found = self.list_slices(partition.key(), &owned).await?;
        let sizes: BTreeSet<_> =
            found.iter().map(|(slice, object)| (slice.name(topic_id, index), object.bytes)).collect();
        let is_missing = |row: &Slice| {
            owned.contains(&row.generation) && !sizes.contains(&(row.name(topic_id, index), row.object_bytes()))
        };
        let missing = Vec::from_iter(rows.into_iter().filter(is_missing));
        for (place, row) in missing.iter().enumerate() {
            if place < REPORTED_MAX || partition.local_start_offset() < row.end {
                self.secure(partition, *row, Depth::Footer).await?;
            }
        }
        // Another object may be all that is left of a missing slice.
        found.retain(|(slice, _)| missing.iter().all(|row| row.end <= slice.start || slice.end <= row.start));
        let Unlisted { mut surplus, unknown } = self.sort_out(partition, epoch, found).await?;
        let deletable = self.without_points(owned).await?;
        surplus.retain(|(slice, object)| {
            self.has_waited_since(object.written_ms) && deletable.contains(&slice.generation)
        });
        #[cfg(any(test, feature = "test-hooks"))]
        if crate::os::planted::Bug::UnknownObjectsSwept.is_planted() {
            self.delete_found(partition.key(), &unknown).await?;
        }
        self.delete_found(partition.key(), &surplus).await?;
        let unknown = self.describe_unknown(partition.key(), &unknown).await;
        self.remember_unknown(partition.key(), unknown);
        Ok(())
    }

    /// Judges the objects of a listing that this leader has made.
    pub(super) async fn sort_out(&self, partition: &Arc<Partition>, epoch: i32, mut found: Found) -> Result<Unlisted> {
        self.drop_listed(partition, &mut found)?;
        let needs_commit = !found.is_empty();
        #[cfg(any(test, feature = "test-hooks"))]
        let needs_commit = needs_commit && !crate::os::planted::Bug::SweptWithoutCommit.is_planted();
        if needs_commit {
            // This entry changes nothing. Once it is applied, every earlier proposal is either applied or lost for good,
            // and no later leader can have uploaded anything before the listing.
            partition.change_manifest(ManifestChange::Remove { end: 0 }, epoch).await?;
            self.drop_listed(partition, &mut found)?;
        }
        let mut unlisted = Unlisted::default();
        for one in found {
            match self.is_surplus(partition, &one.0).await? {
                Some(true) => unlisted.surplus.push(one),
                Some(false) => unlisted.unknown.push(one),
                None => {}
            }
        }
        Ok(unlisted)
    }

    fn drop_listed(&self, partition: &Partition, found: &mut Found) -> Result {
        let is_listed = |log: &Log, slice: &Slice| {
            log.manifest().above(slice.start).first().is_some_and(|row| self.is_in_use(partition, row, slice))
        };
        // A damaged log may have lost rows, and the objects may be the last copy of its records.
        Ok(partition
            .replica()
            .with_log(|log| found.retain(|(slice, _)| log.quarantined().is_empty() && !is_listed(log, slice)))?)
    }

    /// Returns `None` if the partition's own batches cannot be read at the moment.
    async fn is_surplus(&self, partition: &Partition, slice: &Slice) -> Result<Option<bool>> {
        let start = partition.replica().with_log(Log::durable_log_start)?;
        if slice.end <= start || slice.end > partition.high_watermark() {
            return Ok(Some(slice.end <= start));
        }
        let name = slice.name(partition.topic_id(), partition.partition_index());
        // Another history nearly always differs in the first batch, which saves the download.
        let first = self
            .store
            .get(&name, Some(0..HEADER_LEN as u64))
            .await
            .ok()
            .and_then(|bytes| BatchHeader::parse(&bytes).ok());
        if has_batches(partition, start, first.as_slice()).await == Some(false) {
            return Ok(Some(false));
        }
        let object = self.read_if_present(&name).await?;
        let headers = Vec::from_iter(whole_batches(&object, slice.start, slice.end).map(|(header, _)| header));
        let is_whole = headers.last().is_some_and(|last| last.next_offset() == slice.end);
        Ok(if is_whole { has_batches(partition, start, &headers).await } else { Some(false) })
    }
}

/// Returns whether a partition has those of the batches that end above `start`, or `None` if it cannot be read.
async fn has_batches(partition: &Partition, start: i64, headers: &[BatchHeader]) -> Option<bool> {
    let mut rest = &headers[headers.partition_point(|header| header.next_offset() <= start)..];
    while let Some((first, last)) = rest.first().zip(rest.last()) {
        let own = when_cached(|| partition.list_batches(first.base_offset.max(start)..last.next_offset(), false)).await;
        for batch in own.ok().filter(|own| !own.is_empty())? {
            let is_same =
                |other: &BatchHeader| other.base_offset == batch.header.base_offset && other.crc == batch.header.crc;
            if !rest.split_off_first().is_some_and(is_same) {
                return Some(false);
            }
        }
    }
    Some(true)
}
