//! What a route reads: its topics with their settings, and where it begins in those that are new to it.

use std::{collections::BTreeMap, sync::Arc};

use tidemark_client::{
    Bound, Client, ClientError, Cursor, Isolation, Position, TopicReader, TopicReaderConfig,
    admin::OffsetSpec,
    wire::{
        route_sources::{RouteSources, SourceTopic},
        topic_pattern::is_pattern,
    },
};
use tidemark_query::{Follower, RecordFilter};
use tidemark_table::{Corrected, ExportError, topics_matching};

use super::{RouteConfig, checkpoint::Checkpoint, runner::FETCH_BYTES};
use crate::{CopyFilter, relay::error::FlowError};

#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct RouteInput {
    /// Without them, the route asks the cluster whenever it starts.
    pub sources: Option<Arc<RouteSources>>,
    /// Where it begins in the topics of a pattern. A summary also leaves out the records before such a time.
    pub start: Bound,
}

/// The input of one run.
pub(super) struct Input {
    pub sources: Arc<RouteSources>,
    start: Bound,
    /// Its query has the settings of the topics.
    pub filter: CopyFilter,
}

impl RouteInput {
    pub(super) async fn resolve(&self, route: &RouteConfig, reader: &Client) -> Result<Input, FlowError> {
        let sources = match &self.sources {
            Some(sources) => sources.clone(),
            None => Arc::new(describe(reader, &route.source).await?),
        };
        let mut filter = route.filter.clone();
        if !filter.query.is_empty() {
            filter.query =
                filter.query.for_settings(sources.topics.iter().map(|(name, topic)| (name, &*topic.payload)))?;
        }
        Ok(Input { sources, start: self.start.clone(), filter })
    }
}

async fn describe(client: &Client, source: &str) -> Result<RouteSources, ExportError> {
    let names = topics_matching(client, source).await?;
    let payloads = client.admin().describe_payloads(&names).await?;
    let mut sources = RouteSources::default();
    for (name, payload) in names.into_iter().zip(payloads) {
        let partitions = client.topic(&name).await?.partitions.len() as i32;
        sources.topics.insert(name, SourceTopic { partitions, payload: payload.into(), ..SourceTopic::default() });
    }
    Ok(sources)
}

impl Input {
    /// Whether a position in each partition cannot say how far the route is.
    pub fn needs_checkpoint(&self, route: &RouteConfig) -> bool {
        let query = &self.filter.query;
        is_pattern(&route.source) || query.changes_rows() || query.has_state() || query.splits_records()
    }

    /// Continues from a checkpoint.
    pub async fn follow(
        &self,
        route: &RouteConfig,
        reader: &Client,
        checkpoint: &Checkpoint,
    ) -> Result<Corrected, FlowError> {
        let mut filter = self.filter.open(reader);
        let from = if matches!(self.start, Bound::Timestamp(_)) && self.filter.query.is_summary() {
            self.start.clone()
        } else {
            Bound::Earliest
        };
        let range = TopicReaderConfig { from, isolation: Isolation::ReadCommitted, ..TopicReaderConfig::default() };
        let cursors = self.cursors(route, reader, checkpoint, &filter).await?;
        if !self.filter.query.handles_earlier_readings() {
            filter.select_times(tidemark_query::times_between(&range));
        }
        let follower = match cursors.first().filter(|_| !is_pattern(&route.source)) {
            Some((topic, cursor)) => {
                let config = TopicReaderConfig {
                    partitions: Some(cursor.partitions().collect()),
                    from: Bound::Cursor(cursor.clone()),
                    fetch_bytes: FETCH_BYTES as usize,
                    memory_bytes: 4 * FETCH_BYTES as usize,
                    ..range.clone()
                };
                Follower::open(reader.clone(), topic, config, filter).await?
            }
            None => Follower::of_many(reader.clone(), &cursors, filter),
        };
        let compacted =
            self.sources.topics.iter().filter(|(_, topic)| topic.is_compacted).map(|(name, _)| name.clone());
        Ok(Corrected::new(reader.clone(), follower, &range, self.filter.schemas(reader), compacted.collect()))
    }

    /// Returns a position in each partition of each topic.
    async fn cursors(
        &self,
        route: &RouteConfig,
        reader: &Client,
        checkpoint: &Checkpoint,
        filter: &RecordFilter,
    ) -> Result<Vec<(String, Cursor)>, FlowError> {
        let new = self.sources.topics.iter().filter(|(name, _)| !checkpoint.cursors.contains_key(name.as_str()));
        let first = match &self.filter.query.with_lead_in(&self.start) {
            _ if !is_pattern(&route.source) => BTreeMap::from([(
                route.source.clone(),
                (0..).zip(route.starts.iter().copied().map(Position::at)).collect(),
            )]),
            Bound::Timestamp(ms) => at_time(reader, new.map(|(name, _)| name), *ms, filter).await?,
            Bound::Latest if checkpoint.is_new() => listed(reader, new, OffsetSpec::Latest).await?,
            _ => listed(reader, new, OffsetSpec::Earliest).await?,
        };
        let cursor_of = |(name, topic): (&String, &SourceTopic)| {
            let known = checkpoint.cursors.get(name.as_str()).or(first.get(name));
            let position = |index| (index, known.and_then(|cursor| cursor.position(index)).unwrap_or(Position::at(0)));
            (name.clone(), (0..topic.partitions).map(position).collect())
        };
        Ok(self.sources.topics.iter().map(cursor_of).collect())
    }

    /// Returns sentences about the topics that a pattern lacks.
    pub fn notes(&self, route: &RouteConfig) -> Vec<String> {
        let mut known = self.sources.forbidden.iter().filter(|(_, is_known)| **is_known).map(|(name, _)| name);
        match (known.next(), known.count()) {
            (Some(first), 0) => vec![format!("it leaves out topic {first}, which its creator may not read")],
            (Some(first), more) => {
                vec![format!("it leaves out topic {first} and {more} more, which its creator may not read")]
            }
            _ if self.sources.topics.is_empty() => {
                vec![format!("no topic that its creator may read matches {} yet", route.source)]
            }
            _ => Vec::new(),
        }
    }
}

async fn at_time(
    reader: &Client,
    topics: impl Iterator<Item = &String>,
    ms: i64,
    filter: &RecordFilter,
) -> Result<BTreeMap<String, Cursor>, FlowError> {
    let mut cursors = BTreeMap::new();
    for topic in Vec::from_iter(topics) {
        let mut config = TopicReaderConfig {
            from: Bound::Timestamp(ms),
            isolation: Isolation::ReadCommitted,
            ..TopicReaderConfig::default()
        };
        config.from = filter.seek(reader, topic, &config).await?;
        cursors.insert(topic.clone(), TopicReader::open(reader.clone(), topic, config).await?.cursor());
    }
    Ok(cursors)
}

/// A partition that cannot name its first offset begins at 0, so that it holds back no other.
async fn listed<'a>(
    reader: &Client,
    topics: impl Iterator<Item = (&'a String, &'a SourceTopic)>,
    spec: OffsetSpec,
) -> Result<BTreeMap<String, Cursor>, ClientError> {
    let asked: Vec<_> =
        topics.flat_map(|(name, topic)| (0..topic.partitions).map(move |index| (name.as_str(), index, spec))).collect();
    let mut positions = BTreeMap::<String, Vec<_>>::new();
    for (topic, partition, listed) in reader.admin().list_offsets_for(&asked, Isolation::ReadCommitted).await {
        match listed {
            Ok(listed) => {
                positions.entry(topic).or_default().push((partition, Position::at(listed.offset.unwrap_or(0))))
            }
            Err(_) if spec == OffsetSpec::Earliest => {}
            Err(error) => return Err(error),
        }
    }
    Ok(positions.into_iter().map(|(topic, all)| (topic, all.into_iter().collect())).collect())
}
