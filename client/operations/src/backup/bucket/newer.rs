//! Compares the last recovery point of a generation with the cluster, before anybody deletes or supersedes it.

use tidemark_client::{
    Client,
    admin::OffsetSpec,
    wire::{amount::Amount, own_topics::is_state},
};
use tidemark_store::SharedStore;

use super::{Backups, Identities};
use crate::{
    backup::manifest::{Partition, Topic, uuid},
    error::Result,
};

/// Returns, by topic, the records that the newest point of a generation has and the cluster lacks. Their time is the point's.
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
) -> Result<Vec<(String, Amount)>> {
    let points = Backups::open(store, Some(generation), Identities::default(), |ms| ms.to_string()).await?;
    if points.numbers().is_empty() {
        return Ok(Vec::new());
    }
    let point = points.manifest(None).await?;
    let present = client.admin().list_topics().await?;
    let mut lacking = Vec::new();
    for topic in point.topics.iter().filter(|topic| !is_state(&topic.name)) {
        let partitions = present.iter().find(|own| own.id == Some(uuid(&topic.id))).map_or(0, |own| own.partitions);
        if partitions == 0 && !counts_absent {
            continue;
        }
        let mut records = 0;
        for (index, partition) in (0..).zip(&topic.partitions).filter(|(_, partition)| partition.start < partition.end)
        {
            let common_end = if index < partitions { common_end(client, topic, index, partition).await? } else { 0 };
            records += (partition.end - common_end.max(partition.start)).max(0);
        }
        if records > 0 {
            lacking.push((topic.name.clone(), Amount { records, oldest_ms: 0, newest_ms: point.time_ms }));
        }
    }
    Ok(lacking)
}

/// Returns the offset up to which the cluster has a partition's records or has deleted them, as far as its end shows that.
async fn common_end(client: &Client, topic: &Topic, index: i32, partition: &Partition) -> Result<i64> {
    let mut bounds = [0; 2];
    for (bound, spec) in bounds.iter_mut().zip([OffsetSpec::Earliest, OffsetSpec::Latest]) {
        for (.., listed) in client.admin().list_offsets(&[(&topic.name, index, spec)]).await {
            *bound = listed?.offset.unwrap_or(0);
        }
    }
    let [start, end] = bounds;
    let Some(last) = partition.files.last().filter(|last| (start..end).contains(&(last.end - 1))) else {
        return Ok(end);
    };
    let stored = client.fetch_stored_at((&topic.name, uuid(&topic.id)), index, last.end - 1, 1).await?;
    // Compaction may have removed the batch, or some of its records.
    let own =
        stored.headers.first().filter(|own| own.base_offset < last.end && own.records_count > own.last_offset_delta);
    Ok(if own.is_some_and(|own| own.crc != partition.withheld_crc.unwrap_or(last.last_crc)) { start } else { end })
}
