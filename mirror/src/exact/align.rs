//! Finds the offset where a copy continues: its own end, provided that the source still has the log that was copied.
//! The mirror aligns a partition at the start and after every failure, so no other state has to be correct.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use bytes::Bytes;
use futures_util::future::join_all;
use tidemark_client::{
    Client, ClientError, MirrorAppendPartition,
    admin::{EpochEnd, OffsetSpec},
    cluster::TopicMetadata,
};

use super::{
    continuity::find_fork,
    error::{CopyError, appended},
    links::leader_of,
    topic::{Clusters, Topic},
};
use crate::{
    history::History,
    lookup::find_topic,
    permission::{PermissionContext, Side},
    retention::Retention,
};

/// The number of a topic's partitions whose last batches are compared concurrently.
const COMPARISONS_MAX: usize = 6;

/// Where a partition continues.
#[derive(Debug, Clone, Default)]
pub(super) struct Start {
    /// The log end offset of the copy.
    pub copied: i64,
    /// The log start offset of the source.
    pub source_start: i64,
    /// The high watermark of the source.
    pub source_end: i64,
    /// The retention of the copy.
    pub retention: Retention,
    pub source_leader: i32,
    pub target_leader: i32,
    /// The source's metadata. Fetches carry its leader epoch, so a change of leader forces a new alignment.
    pub source: Option<Arc<TopicMetadata>>,
}

/// One result per partition, in the order of the request.
pub(super) type Alignment = Vec<Result<Start, CopyError>>;

type ByPartition<T> = HashMap<i32, Result<T, CopyError>>;

/// Aligns the partitions of a topic whose histories are given.
pub(super) async fn align(
    clusters: &Clusters,
    topic: &Topic,
    mut histories: Vec<(i32, History)>,
) -> Result<Alignment, CopyError> {
    let (name, copy_name) = (&topic.source.name, &topic.copy.name);
    let source = find_topic(&clusters.source, name).await.requires(Side::Source, "Read", name)?;
    let source = source.filter(|source| source.id == topic.source.id).ok_or(CopyError::Unclaimed)?;
    let copy = find_topic(&clusters.target, copy_name).await.requires(Side::Target, "Write", copy_name)?;
    let copy = copy.filter(|copy| copy.id == Some(topic.copy.id)).ok_or(CopyError::Unclaimed)?;
    let partitions: Vec<i32> = histories.iter().map(|(partition, _)| *partition).collect();
    let target = clusters.target.admin();
    let (copied, retention) =
        tokio::join!(copied_ends(clusters, topic, &copy, &partitions), Retention::read(&target, copy_name));
    for (partition, history) in &mut histories {
        if let Some(Ok(copied)) = copied.get(partition) {
            history.cut_to(*copied);
        }
    }
    let bounds = source_bounds(&clusters.source, name, &partitions).await;
    let epochs = epoch_ends(&clusters.source, name, &histories).await;
    let responses = Responses { clusters, source, copy, retention, copied, bounds, epochs };
    let mut starts = Vec::with_capacity(histories.len());
    for chunk in histories.chunks(COMPARISONS_MAX) {
        let checks: Vec<_> = chunk.iter().map(|(partition, history)| responses.start(*partition, history)).collect();
        starts.extend(join_all(checks).await);
    }
    Ok(starts)
}

/// The responses of both clusters.
struct Responses<'a> {
    clusters: &'a Clusters,
    source: Arc<TopicMetadata>,
    copy: Arc<TopicMetadata>,
    retention: Retention,
    copied: ByPartition<i64>,
    bounds: ByPartition<(i64, i64)>,
    epochs: ByPartition<Option<EpochEnd>>,
}

impl Responses<'_> {
    async fn start(&self, partition: i32, history: &History) -> Result<Start, CopyError> {
        let (source_leader, target_leader) = (leader_of(&self.source, partition)?, leader_of(&self.copy, partition)?);
        let copied = self.copied.get(&partition).cloned().unwrap_or(Err(CopyError::Stale))?;
        let (source_start, source_end) = self.bounds.get(&partition).cloned().unwrap_or(Err(CopyError::Stale))?;
        if let Some(response) = self.epochs.get(&partition) {
            let end = response.clone()?.map(|EpochEnd { epoch, end_offset }| (epoch, end_offset));
            history.check(copied, end).map_err(|error| CopyError::Diverged(error.0))?;
        }
        if source_end < copied {
            // The high watermark may trail for a moment after a broker has started.
            let problem = format!("the source ends at offset {source_end}, but was copied up to offset {copied}");
            return Err(CopyError::SourceBehind(problem));
        }
        let (source, copy) = ((&self.clusters.source, &self.source), (&self.clusters.target, &self.copy));
        if let Some(offset) = find_fork(source, copy, partition, source_start..copied).await? {
            return Err(CopyError::Diverged(format!(
                "the source has lost the end of its log: it has other records at offset {offset} than were copied"
            )));
        }
        let (retention, source) = (self.retention, Some(self.source.clone()));
        Ok(Start { copied, source_start, source_end, retention, source_leader, target_leader, source })
    }
}

/// Returns the copy's log end offsets. The empty appends also check that this process is not fenced.
async fn copied_ends(clusters: &Clusters, topic: &Topic, copy: &TopicMetadata, partitions: &[i32]) -> ByPartition<i64> {
    let mut by_leader: BTreeMap<i32, Vec<MirrorAppendPartition>> = BTreeMap::new();
    for &partition in partitions {
        if let Ok(leader) = leader_of(copy, partition) {
            by_leader.entry(leader).or_default().push(topic.copy.request(partition, 0, Bytes::new()));
        }
    }
    let mut copied = HashMap::new();
    for (leader, request) in by_leader {
        let indexes: Vec<i32> = request.iter().map(|append| append.partition).collect();
        match async { clusters.links.open(leader).await?.append(request)?.await }.await {
            Ok(response) => copied.extend(response.iter().map(|one| (one.partition, appended(one, &copy.name)))),
            Err(error) => copied.extend(indexes.into_iter().map(|partition| (partition, Err(error.clone().into())))),
        }
    }
    copied
}

/// Returns the log start offsets and high watermarks of the source.
async fn source_bounds(source: &Client, topic: &str, partitions: &[i32]) -> ByPartition<(i64, i64)> {
    let wanted: Vec<_> = partitions
        .iter()
        .flat_map(|partition| [OffsetSpec::Earliest, OffsetSpec::Latest].map(|spec| (topic, *partition, spec)))
        .collect();
    let listed = source.admin().list_offsets(&wanted).await;
    let offset = |index: usize| match listed.get(index) {
        Some((.., Ok(listed))) => Ok(listed.offset.unwrap_or(0)),
        Some((.., Err(error))) => Err(CopyError::from(error.clone())),
        None => Err(CopyError::Stale),
    };
    let bounds = |index: usize| Ok((offset(2 * index)?, offset(2 * index + 1)?));
    partitions.iter().enumerate().map(|(index, partition)| (*partition, bounds(index))).collect()
}

/// Returns where the last copied leader epochs end at the source. Partitions without a known epoch are left out, and
/// so are all partitions of a source that does not support the request.
async fn epoch_ends(source: &Client, topic: &str, histories: &[(i32, History)]) -> ByPartition<Option<EpochEnd>> {
    let wanted: Vec<_> = histories
        .iter()
        .filter_map(|(partition, history)| Some((topic, *partition, history.last_epoch()?.0)))
        .collect();
    let mut ends = source.admin().end_offsets_of_epochs(&wanted).await;
    ends.retain(|(.., end)| !matches!(end, Err(ClientError::UnsupportedVersion { .. })));
    ends.into_iter().map(|(_, partition, end)| (partition, end.map_err(CopyError::from))).collect()
}
