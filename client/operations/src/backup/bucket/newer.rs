//! Compares the last recovery point of a generation with the cluster, before anybody deletes or supersedes it.

use std::ops::Range;

use tidemark_client::{
    Client,
    admin::OffsetSpec,
    wire::{amount::Amount, own_topics::is_state, slice::Slice, tiering::ExportSlicesRequest},
};
use tidemark_messages::store_upkeep::PointDifference;
use tidemark_record::batch::BatchHeader;
use tidemark_store::{ErrorKind, SharedStore, Store};

use super::{Backups, Identities, backups::checked_last, series::Series};
use crate::{
    backup::manifest::{Partition, Topic, uuid},
    error::Result,
};

/// Returns, by topic, the records that the newest point of a generation has and the cluster lacks.
/// Without `counts_absent`, a topic that the cluster lacks is taken for deleted.
///
/// # Errors
/// The point cannot be read, or a partition does not answer.
#[doc(hidden)]
pub async fn records_only_in(
    client: &Client,
    store: SharedStore,
    generation: u64,
    counts_absent: bool,
) -> Result<Vec<PointDifference>> {
    let mut points = Backups::open(store.clone(), Some(generation), Identities::default(), |ms| ms.to_string()).await?;
    if points.numbers().is_empty() {
        return Ok(Vec::new());
    }
    let point = points.manifest(None).await?;
    let rows = points.slices(&point, &mut Series::of(&point)).await?;
    let present = client.admin().list_topics().await?;
    let mut differences = Vec::new();
    for topic in point.topics.iter().filter(|topic| !is_state(&topic.name)) {
        let partitions = present.iter().find(|own| own.id == Some(uuid(&topic.id))).map_or(0, |own| own.partitions);
        if partitions == 0 && !counts_absent {
            continue;
        }
        let (mut lacking, mut expired) = (Vec::new(), Vec::new());
        for (index, partition) in (0..).zip(&topic.partitions).filter(|(_, partition)| partition.start < partition.end)
        {
            let slices = partition.slices.as_ref().and_then(|own| rows.get(&own.series)).map_or(&[][..], Vec::as_slice);
            let comparison = Comparison { client, store: &*store, topic, index, partition, slices };
            let common = if index < partitions { comparison.common().await? } else { 0..0 };
            lacking.push(comparison.amount(common.end.max(partition.start)..partition.end));
            expired.push(comparison.amount(partition.start..common.start.min(partition.end)));
        }
        let [lacking, expired] = [lacking, expired].map(|all| all.into_iter().sum());
        differences.push(PointDifference { topic: topic.name.clone(), lacking, expired });
    }
    Ok(differences)
}

/// One partition of a point, beside the same partition of the cluster.
struct Comparison<'a> {
    client: &'a Client,
    store: &'a dyn Store,
    topic: &'a Topic,
    index: i32,
    partition: &'a Partition,
    slices: &'a [Slice],
}

impl Comparison<'_> {
    /// Counts some of the point's offsets. The ages of tiered records are those of each slice's newest.
    fn amount(&self, offsets: Range<i64>) -> Amount {
        let tiered = self.slices.iter().filter(|slice| slice.start < offsets.end && offsets.start < slice.end);
        let copied = self.partition.periods.bounds(&(offsets.start.max(self.partition.copied_start())..offsets.end));
        let times = tiered.map(|slice| slice.max_timestamp).chain(copied.into_iter().flat_map(<[i64; 2]>::from));
        let times = times.filter(|ms| *ms > 0 && !offsets.is_empty());
        let records = (offsets.end - offsets.start).max(0);
        Amount { records, oldest_ms: times.clone().min().unwrap_or(0), newest_ms: times.max().unwrap_or(0) }
    }

    /// Returns the cluster's log start offset, and the offset up to which it has the point's records or has deleted them.
    /// The last batch decides whether the two have the same history.
    async fn common(&self) -> Result<Range<i64>> {
        let mut bounds = [0; 2];
        for (bound, spec) in bounds.iter_mut().zip([OffsetSpec::Earliest, OffsetSpec::Latest]) {
            for (.., listed) in self.client.admin().list_offsets(&[(&self.topic.name, self.index, spec)]).await {
                *bound = listed?.offset.unwrap_or(0);
            }
        }
        let [start, end] = bounds;
        let is_served = |next_offset: i64| (start..end).contains(&(next_offset - 1));
        let differs = match (self.partition.files.last(), self.slices.last()) {
            (Some(file), _) if is_served(file.end) => {
                self.has_other_batch(file.end, Some(self.partition.withheld_crc.unwrap_or(file.last_crc))).await?
            }
            (None, Some(slice)) if is_served(slice.end) && !self.has_slice(slice).await? => {
                self.has_other_batch(slice.end, self.last_crc(slice).await?).await?
            }
            _ => false,
        };
        if !differs {
            return Ok(start..end);
        }
        for slice in self.slices.iter().rev().take_while(|slice| slice.end > start) {
            if self.has_slice(slice).await? {
                return Ok(start..slice.end);
            }
        }
        Ok(start..start)
    }

    async fn has_slice(&self, slice: &Slice) -> Result<bool> {
        let request =
            ExportSlicesRequest { topic_id: uuid(&self.topic.id), partition: self.index, from_offset: slice.start };
        Ok(self.client.admin().export_slices(&self.topic.name, &request).await?.first() == Some(slice))
    }

    /// Whether the cluster's batch before an offset lacks this checksum.
    async fn has_other_batch(&self, next_offset: i64, crc: Option<u32>) -> Result<bool> {
        let topic = (self.topic.name.as_str(), uuid(&self.topic.id));
        let stored = self.client.fetch_stored_at(topic, self.index, next_offset - 1, 1).await?;
        // Compaction may have removed the batch, or some of its records.
        let is_whole = |own: &&BatchHeader| own.base_offset < next_offset && own.records_count > own.last_offset_delta;
        Ok(stored.headers.first().filter(is_whole).is_some_and(|own| Some(own.crc) != crc))
    }

    /// Returns the checksum of a slice's last batch, unless the slice is missing or damaged.
    async fn last_crc(&self, slice: &Slice) -> Result<Option<u32>> {
        let name = slice.name(uuid(&self.topic.id), self.index);
        match self.store.get(&name, Some(0..slice.bytes.into())).await {
            Ok(batches) => Ok(checked_last(&batches).map(|last| last.crc)),
            Err(error) if error.kind == ErrorKind::Missing || error.is_archived() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}
