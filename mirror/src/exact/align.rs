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
    wire::continuation::{Continuation, FOLLOWING, OffsetMap},
};

use super::{
    breaks::{Rejoin, ScanBudget, exchange_maps},
    continuity::find_fork,
    error::{CopyError, appended},
    links::leader_of,
    topic::{Clusters, Topic},
};
use crate::{
    history::History,
    log_view::LogView,
    lookup::find_topic,
    permission::{PermissionContext, Side},
    retention::Retention,
    selection::is_failback_backup,
};

/// The number of a topic's partitions whose last batches are compared concurrently.
const COMPARISONS_MAX: usize = 6;

/// What the mirror knows of a partition before it is aligned.
pub(super) struct Unaligned {
    pub index: i32,
    pub history: History,
    /// Whether the source's next records were found in the copy.
    pub has_known_records: bool,
    pub budget: ScanBudget,
}

/// Where a partition continues. All offsets are those of the copy.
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
    pub map: OffsetMap,
    /// A gap below this offset is no loss; see [`History::not_owed_end`].
    pub not_owed_end: i64,
}

/// One result per partition, in the order of the request.
pub(super) type Alignment = Vec<Result<Start, CopyError>>;

type ByPartition<T> = HashMap<i32, Result<T, CopyError>>;

/// Aligns some partitions of a topic.
pub(super) async fn align(
    clusters: &Clusters,
    topic: &Topic,
    mut unaligned: Vec<Unaligned>,
) -> Result<Alignment, CopyError> {
    let connections_lost = clusters.source.fetch_connections_lost();
    let (name, copy_name) = (&topic.source.name, &topic.copy.name);
    let source = find_topic(&clusters.source, name).await.requires(Side::Source, "Read", name)?;
    let source = source.filter(|source| source.id == topic.source.id).ok_or(CopyError::Unclaimed)?;
    let copy = find_topic(&clusters.target, copy_name).await.requires(Side::Target, "Write", copy_name)?;
    // A target that was restored can lack partitions that the mirror has added.
    let copy = copy
        .filter(|copy| copy.id == Some(topic.copy.id) && copy.partitions.len() >= topic.source.partitions.len())
        .ok_or(CopyError::Unclaimed)?;
    let partitions: Vec<i32> = unaligned.iter().map(|one| one.index).collect();
    let has_maps = topic.is_continued || clusters.work.as_ref().is_some_and(|work| work.has_announced(copy_name));
    let maps = if has_maps {
        exchange_maps(&clusters.target, &topic.copy, Vec::new()).await?
    } else {
        Continuation::default()
    };
    let target = clusters.target.admin();
    let (copied, retention) =
        tokio::join!(copied_ends(clusters, topic, &copy, &partitions), Retention::read(&target, copy_name));
    for Unaligned { index, history, .. } in &mut unaligned {
        if let Some(Ok(copied)) = copied.get(index) {
            history.keep_within(&maps.map(*index), *copied);
        }
    }
    let bounds = source_bounds(&clusters.source, name, &partitions).await;
    let epochs = epoch_ends(&clusters.source, name, &unaligned).await;
    let responses = Responses { clusters, topic, source, copy, retention, maps, copied, bounds, epochs };
    let mut starts = Vec::with_capacity(unaligned.len());
    for chunk in unaligned.chunks(COMPARISONS_MAX) {
        let checks: Vec<_> = chunk.iter().map(|one| responses.start(one)).collect();
        starts.extend(join_all(checks).await);
    }
    if let Some(work) = &clusters.work {
        work.install(clusters, topic, starts.iter_mut().flatten().collect(), connections_lost).await?;
    }
    Ok(starts)
}

/// The responses of both clusters.
struct Responses<'a> {
    clusters: &'a Clusters,
    topic: &'a Topic,
    maps: Continuation,
    source: Arc<TopicMetadata>,
    copy: Arc<TopicMetadata>,
    retention: Retention,
    copied: ByPartition<i64>,
    bounds: ByPartition<(i64, i64)>,
    epochs: ByPartition<Option<EpochEnd>>,
}

impl Responses<'_> {
    async fn start(&self, unaligned: &Unaligned) -> Result<Start, CopyError> {
        let (&Self { clusters, topic, retention, .. }, partition) = (self, unaligned.index);
        let (source_leader, target_leader) = (leader_of(&self.source, partition)?, leader_of(&self.copy, partition)?);
        let mut copied = self.copied.get(&partition).cloned().unwrap_or(Err(CopyError::Stale))?;
        let (source_start, source_end) = self.bounds.get(&partition).cloned().unwrap_or(Err(CopyError::Stale))?;
        let (source, copy) = (
            LogView::new(&clusters.source, &self.source, partition),
            LogView::new(&clusters.target, &self.copy, partition),
        );
        let mut map = self.maps.map(partition);
        if map.stage == FOLLOWING {
            self.check_ends(unaligned, &map, copied, source_end)?;
            if let Some(offset) = find_fork(source, copy, &map, source_start, copied).await? {
                return Err(CopyError::Diverged(format!(
                    "the source has lost the end of its log: it has other records at offset {offset} than were copied"
                )));
            }
        }
        if map.stage != FOLLOWING || unaligned.has_known_records {
            let gaps_end = unaligned.history.gaps().last().map_or(0, |gap| gap.to);
            map = Rejoin {
                clusters,
                topic,
                source,
                copy,
                retention,
                budget: &unaligned.budget,
                history: &unaligned.history,
            }
            .run(map, copied, gaps_end)
            .await?;
            copied = map.copy_offset;
        }
        let [source_start, source_end] =
            [source_start, source_end].map(|offset| offset.max(map.source_offset).saturating_add(map.shift()));
        let source = Some(self.source.clone());
        let is_new_backup = copied == 0 && is_failback_backup(&topic.source.name);
        Ok(Start {
            copied,
            source_start,
            source_end,
            retention,
            source_leader,
            target_leader,
            source,
            map,
            not_owed_end: if is_new_backup { source_start } else { 0 },
        })
    }

    /// Checks that the source reaches as far as the copy, in the same leader epoch.
    fn check_ends(
        &self,
        Unaligned { index, history, .. }: &Unaligned,
        map: &OffsetMap,
        copy_end: i64,
        source_end: i64,
    ) -> Result<(), CopyError> {
        let copied = map.last_span(copy_end).at_source().end;
        if let Some(response) = self.epochs.get(index) {
            let end = response.clone()?.map(|EpochEnd { epoch, end_offset }| (epoch, end_offset));
            history.check(copied, end).map_err(|error| CopyError::Diverged(error.0))?;
        }
        // The source has also had the offsets of a gap, and those that groups are waiting for.
        let reached = map
            .last_span(history.gaps().last().map_or(copy_end, |gap| gap.to.max(copy_end)).max(map.announced_end))
            .at_source()
            .end;
        if source_end < reached {
            // The high watermark may trail for a moment after a broker has started.
            let problem = format!("the source ends at offset {source_end}, but was copied up to offset {reached}");
            return Err(CopyError::SourceBehind(problem));
        }
        Ok(())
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
        match async { clusters.links.open(leader, topic.priority).await?.append(request)?.await }.await {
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
async fn epoch_ends(source: &Client, topic: &str, unaligned: &[Unaligned]) -> ByPartition<Option<EpochEnd>> {
    let wanted: Vec<_> =
        unaligned.iter().filter_map(|one| Some((topic, one.index, one.history.last_epoch()?.0))).collect();
    let mut ends = source.admin().end_offsets_of_epochs(&wanted).await;
    ends.retain(|(.., end)| !matches!(end, Err(ClientError::UnsupportedVersion { .. })));
    ends.into_iter().map(|(_, partition, end)| (partition, end.map_err(CopyError::from))).collect()
}
