//! Resolves the range of a topic reader to offsets in each partition.

use std::sync::Arc;

use tokio::time::sleep;

use super::{Bound, TopicReaderConfig, lane::Lane};
use crate::{
    Client, ClientError, Cursor, KafkaError, MissCause, Missed, Position, ReadError,
    admin::{ListedOffset, OffsetSpec, list_offsets},
    cluster::{Creation, TopicMetadata},
    error::Subject,
    reader::history::{self, History},
};

/// The lookups of a reader that opens.
pub(super) struct Opening<'a> {
    client: &'a Client,
    config: &'a TopicReaderConfig,
    pub topic: Arc<TopicMetadata>,
    partitions: Vec<i32>,
    /// The ends of the logs. They are looked up before anything else, so that no record falls between two lookups.
    latest: Vec<Position>,
    /// What the reader has missed before its first record.
    pub missed: Vec<Missed>,
}

impl<'a> Opening<'a> {
    pub async fn new(client: &'a Client, name: &str, config: &'a TopicReaderConfig) -> Result<Self, ReadError> {
        let topic = describe(client, name, config).await?;
        let count = topic.partitions.len();
        let mut partitions = config.partitions.clone().unwrap_or_else(|| (0..).take(count).collect());
        partitions.sort_unstable();
        partitions.dedup();
        if let Some(missing) = partitions.iter().find(|partition| topic.partition(**partition).is_none()) {
            return Err(no_partition(&topic, *missing));
        }
        let mut opening = Self { client, config, topic, partitions, latest: Vec::new(), missed: Vec::new() };
        let has_own_start = matches!(config.from, Bound::Earliest | Bound::Cursor(_));
        let has_own_end =
            config.follows && !matches!(config.to, Bound::Tail(_)) || matches!(config.to, Bound::Cursor(_));
        if !has_own_start || !has_own_end || config.last.is_some() {
            opening.latest = opening.list(OffsetSpec::Latest, &[]).await?;
        }
        Ok(opening)
    }

    /// Returns a lane for each partition.
    pub async fn lanes(&mut self) -> Result<Vec<Lane>, ReadError> {
        let TopicReaderConfig { from, to, follows, .. } = self.config;
        let starts = match from {
            Bound::Cursor(cursor) => self.resume(cursor).await?,
            _ if self.config.is_from_earliest() => self.resolve(&Bound::Earliest).await?,
            Bound::Timestamp(timestamp_ms) => self.seek(*timestamp_ms).await?,
            Bound::Offset(offset) => self
                .latest
                .iter()
                .map(|end| if *offset < end.offset { self.at(*offset.max(&0)) } else { *end })
                .collect(),
            bound => self.resolve(bound).await?,
        };
        let is_recreated = self.missed.iter().any(|missed| missed.cause == MissCause::Recreated);
        let later = self.config.later_offsets();
        let ends: Vec<i64> = match to {
            Bound::Latest | Bound::Timestamp(_) | Bound::Offset(_) if *follows => vec![later.end; starts.len()],
            Bound::Offset(offset) => self.latest.iter().map(|end| end.offset.min(*offset)).collect(),
            Bound::Cursor(cursor) if self.is_other_topic(cursor) && is_recreated => vec![0; starts.len()],
            Bound::Cursor(cursor) if self.is_other_topic(cursor) => {
                let cause = format!("the cursor at which the range ends does not belong to topic {}", self.topic.name);
                return Err(ClientError::Invalid(cause).into());
            }
            bound => self.resolve(bound).await?.iter().map(|end| end.offset).collect(),
        };
        let lanes = self.partitions.iter().zip(starts).zip(ends);
        let lane = |((partition, start), end): ((&i32, Position), i64)| Lane {
            must_check: matches!(from, Bound::Cursor(_)) && start.offset > 0,
            ..Lane::new(*partition, start, later.start..end)
        };
        Ok(lanes.map(lane).collect())
    }

    /// Returns the end of each log when the reader opened, if it was looked up.
    pub fn latest(&self) -> &[Position] {
        &self.latest
    }

    async fn resolve(&self, bound: &Bound) -> Result<Vec<Position>, ReadError> {
        Ok(match bound {
            Bound::Earliest => self.list(OffsetSpec::Earliest, &[]).await?,
            Bound::Latest | Bound::Timestamp(_) | Bound::Offset(_) => self.latest.clone(),
            Bound::Tail(count) => {
                let ends = self.list(OffsetSpec::Earliest, &[]).await?.into_iter().zip(&self.latest);
                let start =
                    |(first, end): (Position, &Position)| end.offset.saturating_sub(*count.max(&0)).max(first.offset);
                ends.map(|bounds| self.at(start(bounds))).collect()
            }
            Bound::Cursor(cursor) => {
                let position = |partition: &i32| cursor.position(*partition).unwrap_or_default();
                self.partitions.iter().map(|it| Position { topic_id: self.topic.id, ..position(it) }).collect()
            }
        })
    }

    /// Finds the first records at or after a time. A gap right before such a record may have had later ones too.
    async fn seek(&self, timestamp_ms: i64) -> Result<Vec<Position>, ReadError> {
        let mut starts = self.list(OffsetSpec::Timestamp(timestamp_ms.max(0)), &self.latest).await?;
        let history = if starts.iter().any(|start| start.offset > 0) { self.history().await? } else { None };
        for gap in history.iter().flat_map(|history| &history.gaps) {
            let Ok(at) = self.partitions.binary_search(&gap.partition) else { continue };
            if starts[at].offset == gap.next_offset {
                starts[at] = self.at(gap.first_offset);
            }
        }
        Ok(starts)
    }

    /// Checks that a cursor belongs to the topic, or to the topic of which it is a copy.
    async fn resume(&mut self, cursor: &Cursor) -> Result<Vec<Position>, ReadError> {
        let mut starts = self.resolve(&self.config.from).await?;
        if !self.is_other_topic(cursor) {
            let unknown = cursor.partitions().next_back().filter(|last| self.topic.partition(*last).is_none());
            return unknown.map_or(Ok(starts), |partition| Err(no_partition(&self.topic, partition)));
        }
        let history = self.history().await?.filter(|history| Some(history.source_topic_id) == cursor.topic_id());
        let Some(history) = history else {
            let partition = self.partitions.first().copied().unwrap_or(0);
            self.missed.push(Missed::new(&self.topic.name, partition, 0..0, MissCause::Recreated));
            return Ok(vec![self.at(0); starts.len()]);
        };
        for (partition, start) in self.partitions.iter().zip(&mut starts) {
            // After a promotion, the offsets from the copied end on have other records than at the source.
            let copied = history.copied_ends.get(*partition as usize).map_or(0, |end| end.next_offset);
            let end = if history.copied_ends.is_empty() { start.offset } else { copied.min(start.offset) };
            if end < start.offset {
                self.missed.push(Missed::new(&self.topic.name, *partition, end..start.offset, MissCause::Truncated));
            }
            // Each cluster has its own leader epochs.
            *start = Position { topic_id: self.topic.id, ..Position::at(end) };
        }
        Ok(starts)
    }

    fn is_other_topic(&self, cursor: &Cursor) -> bool {
        cursor.topic_id().zip(self.topic.id).is_some_and(|(theirs, ours)| theirs != ours)
    }

    async fn history(&self) -> Result<History, ReadError> {
        let (cluster, name) = (self.client.cluster(), &self.topic.name);
        let mut backoff = cluster.backoff();
        loop {
            let current = self.client.topic(name).await?;
            if current.id != self.topic.id {
                // The first fetch reports that the topic was created again.
                return Ok(None);
            }
            let leader = current.partitions.iter().find_map(|partition| partition.leader).unwrap_or(-1);
            match history::look_up(self.client, leader, &current).await {
                Err(error) if error.retryable() => backoff.pause(error).await?,
                done => return done,
            }
            cluster.invalidate(name);
        }
    }

    /// Looks up an offset in each partition. `otherwise` has the positions for partitions without one.
    async fn list(&self, spec: OffsetSpec, otherwise: &[Position]) -> Result<Vec<Position>, ClientError> {
        let requested: Vec<_> = self.partitions.iter().map(|it| (self.topic.name.as_str(), *it, spec)).collect();
        let listed = list_offsets(self.client.cluster(), &requested, self.config.isolation).await;
        let position = |(at, (.., listed)): (usize, (_, _, Result<ListedOffset, ClientError>))| {
            let listed = listed?;
            // Nothing precedes offset 0, and a cursor is shorter without its epoch.
            let leader_epoch = listed.leader_epoch.filter(|_| listed.offset > Some(0));
            let found = listed.offset.map(|offset| Position { leader_epoch, ..self.at(offset) });
            Ok(found.or(otherwise.get(at).copied()).unwrap_or(self.at(0)))
        };
        listed.into_iter().enumerate().map(position).collect()
    }

    fn at(&self, offset: i64) -> Position {
        Position { topic_id: self.topic.id, ..Position::at(offset) }
    }
}

/// Returns current metadata. The cache may lack partitions, or describe a topic that was deleted.
async fn describe(client: &Client, name: &str, config: &TopicReaderConfig) -> Result<Arc<TopicMetadata>, ClientError> {
    let cursor = if let Bound::Cursor(cursor) = &config.from { Some(cursor) } else { None };
    let fits = |topic: &TopicMetadata| {
        let mut named =
            cursor.into_iter().flat_map(Cursor::partitions).chain(config.partitions.iter().flatten().copied());
        named.all(|it| topic.partition(it).is_some())
            && cursor.and_then(Cursor::topic_id).is_none_or(|id| topic.id == Some(id))
    };
    // A fetch names the topic by its id, so it checks chosen partitions of a known topic by itself.
    let is_checked_later = config.partitions.is_some() && cursor.is_some_and(|cursor| cursor.topic_id().is_some());
    if let Some(cached) = client.cluster().cached(name).filter(|cached| is_checked_later && fits(cached)) {
        return Ok(cached);
    }
    let topic = refresh(client, name).await?;
    if fits(&topic) {
        return Ok(topic);
    }
    // The cursor may come from a broker that knew of a change before this one.
    sleep(client.cluster().config.retry.pause_min).await;
    refresh(client, name).await
}

/// Unlike an invalidation, the first attempt leaves the cache usable for other readers and for producers.
async fn refresh(client: &Client, name: &str) -> Result<Arc<TopicMetadata>, ClientError> {
    match client.cluster().fetch_topic(name, Creation::Never).await {
        Err(error) if error.retryable() => client.cluster().invalidate(name),
        done => return done,
    }
    client.topic(name).await
}

fn no_partition(topic: &TopicMetadata, partition: i32) -> ReadError {
    let message = format!("the topic has {} partitions, numbered from 0", topic.partitions.len());
    let error = KafkaError::new(KafkaError::UNKNOWN_TOPIC_OR_PARTITION).with_message(Some(message));
    ClientError::kafka(Subject::Partition(topic.name.clone(), partition), error).into_permanent().into()
}
