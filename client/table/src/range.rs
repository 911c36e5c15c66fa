//! Fixes which offsets of which partitions an export reads, before it reads any.

use std::{collections::BTreeMap, ops::Range};

use futures_util::future::{BoxFuture, try_join_all};
use tidemark_client::{
    Bound, Client, Cursor, Event, Isolation, Missed, Next, Position, TopicReader, TopicReaderConfig, admin::OffsetSpec,
    wire::own_topics::is_reserved,
};
use tidemark_query::{Query, position::time_in_digits, time, times_between};

use crate::{ExportConfig, ExportError, OlderRecords};

/// The number of topics that are looked up at once.
const CONCURRENT_TOPICS: usize = 16;

/// The offsets of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The first offset.
    pub start: Position,
    /// The offset after the last one.
    pub end: i64,
    /// The number of later offsets that an open transaction holds back.
    pub held_back: i64,
}

impl Part {
    /// Returns the number of offsets.
    pub fn offsets(&self) -> u64 {
        u64::try_from(self.end.saturating_sub(self.start.offset)).unwrap_or(0)
    }

    pub(crate) fn bound_at(&self, offset: i64) -> Bound {
        let position = Position { topic_id: self.start.topic_id, ..Position::at(offset) };
        Bound::Cursor(Cursor::from_iter([(self.partition, position)]))
    }

    pub(crate) fn end_position(&self) -> Position {
        Position { topic_id: self.start.topic_id, ..Position::at(self.end) }
    }
}

/// The records of an export.
#[derive(Debug, Clone)]
pub struct TableRange {
    /// The partitions in the order in which they are read.
    pub parts: Vec<Part>,
    /// What a cursor has missed before the first record.
    pub(crate) missed: Vec<Missed>,
    /// The timestamps that are selected, and the times in topics that name the time of their payloads.
    pub(crate) timestamps: Option<Range<i64>>,
    pub(crate) payload_times: Option<Range<i64>>,
    /// The bounds, after numbers that were meant as times have become those.
    pub(crate) bounds: TopicReaderConfig,
    /// Says which numbers these were.
    pub(crate) notes: Vec<String>,
    pub(crate) older: OlderRecords,
    pub(crate) isolation: Isolation,
    /// Whether the range ends where the logs did.
    pub(crate) ends_at_latest: bool,
}

impl TableRange {
    /// Resolves the partitions, the bounds and the isolation level of `config` in each topic. An offset far beyond the end of
    /// every partition counts as a time if it is one between 2002 and 2100, or spells such a date.
    ///
    /// # Errors
    /// The bounds are reversed, a topic or a partition is unknown, or a request failed.
    pub fn resolve<'a>(
        client: &'a Client,
        topics: &'a [String],
        config: &'a TopicReaderConfig,
    ) -> BoxFuture<'a, Result<Self, ExportError>> {
        Box::pin(async move { Self::resolve_for(client, topics, config, &Query::default()).await })
    }

    /// Like [`Self::resolve`], for a query that has the settings of the topics.
    #[doc(hidden)]
    pub fn resolve_for<'a>(
        client: &'a Client,
        topics: &'a [String],
        config: &'a TopicReaderConfig,
        query: &'a Query,
    ) -> BoxFuture<'a, Result<Self, ExportError>> {
        Box::pin(async move {
            let (config, notes) = with_times(client, topics, config, query).await?;
            if config.is_reversed() {
                return Err(ExportError::Reversed);
            }
            let mut range = Self::of(Vec::new(), config.clone());
            range.notes = notes;
            let of_topic = async |topic: &String| {
                let times = range.payload_times.clone().filter(|_| query.has_clock(topic));
                let records = times.map(|times| query.of_topic(topic).wanted_times(times));
                parts_of(client, topic, &TopicReaderConfig { records, ..config.clone() }).await
            };
            let mut all = Vec::new();
            for some in topics.chunks(CONCURRENT_TOPICS) {
                all.extend(try_join_all(some.iter().map(&of_topic)).await?);
            }
            for (parts, missed) in all {
                range.parts.extend(parts);
                range.missed.extend(missed);
            }
            Ok(range)
        })
    }

    /// Returns a range with all committed records at these offsets.
    #[doc(hidden)]
    pub fn committed(parts: Vec<Part>) -> Self {
        Self::of(parts, TopicReaderConfig { isolation: Isolation::ReadCommitted, ..TopicReaderConfig::default() })
    }

    /// Returns a range that selects within these offsets by the times of `bounds`.
    pub(crate) fn of(parts: Vec<Part>, bounds: TopicReaderConfig) -> Self {
        Self {
            parts,
            missed: Vec::new(),
            timestamps: bounds.timestamps(),
            payload_times: times_between(&bounds),
            notes: Vec::new(),
            older: OlderRecords::of(&bounds),
            isolation: bounds.isolation,
            ends_at_latest: bounds.to == Bound::Latest,
            bounds,
        }
    }

    /// Makes a range without an end take all records from the first of its time on, also where the time is in the payloads.
    #[doc(hidden)]
    pub async fn seek(&mut self, client: &Client, config: &ExportConfig) -> Result<(), ExportError> {
        self.payload_times = None;
        let filter = config.filter(client);
        for parts in self.parts.chunk_by_mut(|one, other| one.topic == other.topic) {
            if let Bound::Cursor(starts) = filter.seek(client, &parts[0].topic, &self.bounds).await? {
                for part in parts {
                    part.start = starts.position(part.partition).unwrap_or(part.start);
                    part.end = part.end.max(part.start.offset);
                }
            }
        }
        Ok(())
    }

    /// Returns the same range for other offsets.
    #[must_use]
    pub fn with_parts(&self, parts: Vec<Part>) -> Self {
        Self {
            payload_times: self.payload_times.clone(),
            older: OlderRecords::default(),
            ..Self::of(parts, self.bounds.clone())
        }
    }

    /// Returns the times that are selected in a topic.
    pub(crate) fn times_in(&self, topic: &str, query: &Query) -> Option<&Range<i64>> {
        if query.has_clock(topic) { self.payload_times.as_ref() } else { self.timestamps.as_ref() }
    }

    pub(crate) fn topics(&self) -> Vec<String> {
        self.parts.chunk_by(|one, other| one.topic == other.topic).map(|parts| parts[0].topic.clone()).collect()
    }

    /// Returns sentences about the bounds that were read as times.
    #[doc(hidden)]
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// Returns the number of offsets, which is an upper bound for the number of records.
    pub fn offsets(&self) -> u64 {
        self.parts.iter().map(Part::offsets).fold(0, u64::saturating_add)
    }

    /// Returns where the range ends, if it has only one topic. A range of times has no such place, because it leaves out
    /// later records before its last one.
    pub fn end(&self) -> Option<Cursor> {
        self.cursor(|part| if part.start.offset < part.end { part.end_position() } else { part.start })
    }

    pub(crate) fn cursor(&self, position: impl Fn(&Part) -> Position) -> Option<Cursor> {
        let is_one_topic = self.parts.first()?.topic == self.parts.last()?.topic;
        (is_one_topic && self.timestamps.is_none())
            .then(|| self.parts.iter().map(|part| (part.partition, position(part))).collect())
    }
}

/// Replaces the offsets that must have been meant as times, and returns a sentence for each.
#[doc(hidden)]
pub async fn with_times(
    client: &Client,
    topics: &[String],
    config: &TopicReaderConfig,
    query: &Query,
) -> Result<(TopicReaderConfig, Vec<String>), ExportError> {
    let mut config = config.clone();
    let mut notes = Vec::new();
    // An end may be far beyond the log on purpose, so it is an offset if the start is one.
    let mut may_be_time = true;
    for bound in [&mut config.from, &mut config.to] {
        let Bound::Offset(number) = *bound else { continue };
        if let Some(ms) = time_in_digits(number, query.zone()).filter(|_| may_be_time) {
            let whole = TableRange::resolve(client, topics, &TopicReaderConfig::default()).await?;
            let time = time::format(ms);
            if whole.parts.iter().all(|part| part.end < number / 2) {
                *bound = Bound::Timestamp(ms);
                notes.push(format!("{number} lies far beyond every offset, so it counts as the time {time}"));
            } else {
                notes.push(format!("{number} counts as an offset; if you mean a time, write {time}"));
            }
        }
        may_be_time = !matches!(bound, Bound::Offset(1..));
    }
    Ok((config, notes))
}

async fn parts_of(
    client: &Client,
    topic: &str,
    config: &TopicReaderConfig,
) -> Result<(Vec<Part>, Vec<Missed>), ExportError> {
    // Offsets that were written before the reader opens, and that it does not get, are held back.
    let mut written = BTreeMap::new();
    if config.isolation == Isolation::ReadCommitted && matches!(config.to, Bound::Latest | Bound::Timestamp(_)) {
        let chosen: Vec<_> = (0..client.topic(topic).await?.partitions.len() as i32)
            .filter(|index| config.partitions.as_ref().is_none_or(|chosen| chosen.contains(index)))
            .map(|index| (topic, index, OffsetSpec::Latest))
            .collect();
        for (_, partition, listed) in client.admin().list_offsets_for(&chosen, Isolation::ReadUncommitted).await {
            match listed {
                // The retries have run out, and the reader would wait as long again.
                Err(error) if error.retryable() => return Err(error.into()),
                listed => written.extend(listed.ok().and_then(|listed| Some((partition, listed.offset?)))),
            }
        }
    }
    let (mut reader, mut missed) = (TopicReader::open(client.clone(), topic, config.clone()).await?, Vec::new());
    while let (Next::Missed, Some(Event::Missed(report))) = (reader.peek(), reader.take()) {
        missed.push(report);
    }
    let (starts, ends) = (reader.cursor(), reader.end().unwrap_or_default());
    let part = |partition: i32| {
        let (start, end) = (starts.position(partition)?, ends.position(partition)?.offset);
        let written = written.get(&partition).copied();
        // Only a cursor can lie beyond the end of its log, and the reader must then say so.
        let end = if matches!(config.from, Bound::Cursor(_)) { end } else { end.max(start.offset) };
        Some(Part { topic: topic.to_owned(), partition, start, end, held_back: (written.unwrap_or(0) - end).max(0) })
    };
    Ok((starts.partitions().filter_map(part).collect(), missed))
}

/// Whether a name has a `*`, which stands for any characters. No topic has one.
pub fn is_pattern(name: &str) -> bool {
    tidemark_client::wire::topic_pattern::is_pattern(name)
}

/// Returns the sorted topics that a name or a pattern stands for. A pattern leaves out internal topics.
///
/// # Errors
/// A pattern matches nothing, or the topics cannot be listed.
pub async fn topics_matching(client: &Client, pattern: &str) -> Result<Vec<String>, ExportError> {
    if !is_pattern(pattern) {
        return Ok(vec![pattern.to_owned()]);
    }
    let listed = client.admin().list_topics().await?.into_iter();
    let own = listed.filter(|topic| !topic.internal && !is_reserved(&topic.name)).map(|topic| topic.name);
    let topics: Vec<_> = own.filter(|name| tidemark_client::wire::topic_pattern::matches(pattern, name)).collect();
    if topics.is_empty() { Err(ExportError::NoTopic(pattern.to_owned())) } else { Ok(topics) }
}
