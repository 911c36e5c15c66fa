//! Evaluates a query on the records of a source, and closes its windows.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_client::{Client, Cursor, Event, MissCause, Position, ReadError, Record, TopicReaderConfig};
use tokio::time::Instant;

use super::{
    many::ManyTopics,
    one::OneTopic,
    source::{Read, Source},
};
use crate::{
    Outdated, Query, RecordFilter, Refusals, SchemaError,
    summary::{Clocks, Stored, Windows},
};

/// The memory for the open windows of a route or of a command that follows.
pub const WINDOW_BYTES_MAX: usize = 16 << 20;
/// How often open windows are looked at.
const TICK: Duration = Duration::from_millis(500);

/// Why a follower cannot go on. Its cursor and its state are still valid.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FollowError {
    /// Records cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A schema cannot be read.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// The state to continue from is invalid.
    #[error("the stored state cannot be read: {0}")]
    State(String),
}

/// Reads a topic through a query.
#[derive(Debug)]
pub struct Follower {
    client: Client,
    pub(super) source: Source,
    pub(super) filter: RecordFilter,
    pub(super) windows: Option<Windows>,
    /// A record that the source has returned, and that is not evaluated yet.
    pending: Option<(Arc<str>, i32, Record)>,
    /// Whether the source has caught up since the last tick.
    has_caught_up: bool,
    next_tick: Instant,
    /// Readings before this time are outside the range.
    from_ms: i64,
}

impl Follower {
    /// Opens the range of `config`. The order of the partitions follows from the query.
    ///
    /// # Errors
    /// The topic cannot be read.
    pub async fn open(
        client: Client,
        topic: &str,
        config: TopicReaderConfig,
        filter: RecordFilter,
    ) -> Result<Self, FollowError> {
        let source = OneTopic::open(client.clone(), topic, config, filter.query.window().is_some()).await?;
        Ok(Self::new(client, Source::One(Box::new(source)), filter))
    }

    /// Follows the committed records of many topics from their cursors on. Its windows wait for no topic.
    #[doc(hidden)]
    pub fn of_many(client: Client, cursors: &[(String, Cursor)], filter: RecordFilter) -> Self {
        Self::new(client.clone(), Source::Many(Box::new(ManyTopics::new(client, cursors))), filter)
    }

    fn new(client: Client, source: Source, filter: RecordFilter) -> Self {
        let windows = Windows::new(filter.query.clone(), Stored::default(), WINDOW_BYTES_MAX);
        Self {
            client,
            source,
            filter,
            windows,
            pending: None,
            has_caught_up: false,
            next_tick: Instant::now(),
            from_ms: i64::MIN,
        }
    }

    /// Does one step, and adds its rows and reports to `events`. The rows of a summary have the partition -1. Returns
    /// false at the end of the range. The future is cancel-safe.
    ///
    /// # Errors
    /// The records or their schemas cannot be read.
    pub async fn step(&mut self, events: &mut Vec<Event>) -> Result<bool, FollowError> {
        let next_tick = self.windows.as_ref().is_some_and(|windows| !windows.is_empty()).then_some(self.next_tick);
        let mut goes_on = true;
        if self.pending.is_some() {
            self.evaluate(events).await?;
        } else if next_tick.is_some_and(|due| Instant::now() >= due) {
            self.tick().await?;
        } else {
            match self.source.step(next_tick).await? {
                Read::Record(topic, partition, record) => {
                    self.pending = Some((topic, partition, record));
                    self.evaluate(events).await?;
                }
                Read::Missed(missed) => {
                    if matches!(missed.cause, MissCause::Recreated | MissCause::Truncated) {
                        self.windows
                            .iter_mut()
                            .for_each(|windows| windows.forget_topics(|topic| topic == missed.topic));
                    }
                    events.push(Event::Missed(missed));
                }
                Read::Nothing if self.source.is_caught_up() => {
                    self.has_caught_up = true;
                    // The history of a pattern has no end, because topics join it.
                    let has_start = self.from_ms > i64::MIN && matches!(self.source, Source::One(_));
                    self.windows.iter_mut().for_each(|windows| windows.stored.has_read_history = has_start);
                }
                Read::Nothing => {}
                Read::End => {
                    self.windows.iter_mut().for_each(Windows::close_all);
                    goes_on = false;
                }
            }
        }
        events.extend(
            self.windows.iter_mut().flat_map(|windows| windows.finished.drain(..)).map(|row| Event::Record(-1, row)),
        );
        Ok(goes_on)
    }

    /// Whether it has evaluated all records that existed at its last fetch.
    pub fn is_caught_up(&self) -> bool {
        self.pending.is_none() && self.source.is_caught_up()
    }

    /// Returns the position after the records that have been evaluated.
    pub fn cursor(&self) -> Cursor {
        self.cursors().pop_first().map(|(_, cursor)| cursor).unwrap_or_default()
    }

    /// Returns [`Self::cursor`] for each topic.
    #[doc(hidden)]
    pub fn cursors(&self) -> BTreeMap<Arc<str>, Cursor> {
        let mut all = BTreeMap::from_iter(self.source.cursors());
        if let Some((topic, own, record)) = &self.pending
            && let Some(read) = all.get_mut(topic)
        {
            let position = |partition| {
                let at = read.position(partition)?;
                Some((
                    partition,
                    if partition == *own {
                        Position { topic_id: at.topic_id, ..Position::at(record.offset) }
                    } else {
                        at
                    },
                ))
            };
            *read = read.partitions().filter_map(position).collect();
        }
        all
    }

    /// Returns the topic from which a follower of many topics has read its last record.
    #[doc(hidden)]
    pub fn last_topic(&self) -> Option<&str> {
        if let Source::Many(topics) = &self.source { topics.current_topic() } else { None }
    }

    /// Returns why a follower of many topics cannot read one of them.
    #[doc(hidden)]
    pub fn problem(&self) -> Option<&str> {
        if let Source::Many(topics) = &self.source { topics.problem() } else { None }
    }

    /// Returns the numbers of records that are in no row because they were late, and because the memory was full.
    pub fn left_out(&self) -> [u64; 2] {
        self.windows
            .as_ref()
            .map(|windows| &windows.stored)
            .map_or([0; 2], |stored| [stored.late.records + stored.before_start.records, stored.without_room.records])
    }

    /// Returns the number of records that were left out, or could not be decoded or evaluated.
    pub fn failures(&self) -> u64 {
        self.filter.failures() + self.left_out().iter().sum::<u64>()
    }

    /// Returns sentences about those records.
    pub fn notes(&self) -> Vec<String> {
        self.windows.iter().flat_map(|windows| windows.notes(self.now())).chain(self.filter.notes()).collect()
    }

    fn now(&self) -> Clocks {
        Clocks { wall_ms: self.client.environment().now_ms(), instant: Instant::now() }
    }

    async fn evaluate(&mut self, events: &mut Vec<Event>) -> Result<(), SchemaError> {
        let now = self.now();
        let Some((topic, partition, record)) = self.pending.clone() else { return Ok(()) };
        if let Some(windows) = &mut self.windows {
            let mut time_ms = self.filter.query.payload_time().is_none().then_some(record.timestamp_ms);
            windows.stored.source_ms = windows.stored.source_ms.max(record.timestamp_ms.min(now.wall_ms));
            let summarized = self.filter.summarize(&topic, partition, record, |reading| {
                time_ms.get_or_insert(reading.time_ms);
                if reading.time_ms >= self.from_ms {
                    windows.add(reading, now);
                } else {
                    windows.add_before_start(&reading);
                }
            });
            summarized.await?;
            if let (Source::One(topic), Some(ms)) = (&mut self.source, time_ms.filter(|ms| *ms <= now.wall_ms)) {
                topic.note_time(partition, ms);
            }
        } else {
            let rows = self.filter.rows(&topic, partition, record).await?;
            events.extend(rows.into_iter().map(|row| Event::Record(partition, row)));
        }
        self.pending = None;
        Ok(())
    }

    /// Closes the windows that are due.
    async fn tick(&mut self) -> Result<(), ReadError> {
        let now = self.now();
        let Some(windows) = &mut self.windows else { return Ok(()) };
        let passed = match &mut self.source {
            Source::One(topic) => {
                if topic.is_copy && !windows.corrects {
                    windows.await_mirror(now);
                }
                let is_due = windows.due(now).next().is_some();
                topic.passed_moment(is_due.then_some(now)).await?
            }
            Source::Many(topics) => (self.has_caught_up || topics.is_caught_up()).then_some(now),
        };
        passed.into_iter().for_each(|moment| windows.close_due(moment));
        self.has_caught_up = false;
        self.next_tick = Instant::now() + TICK;
        Ok(())
    }
}

/// What `tidemark-table` needs to compute outdated rows again. No step may come between these calls.
#[doc(hidden)]
impl Follower {
    pub fn query(&self) -> &Arc<Query> {
        &self.filter.query
    }

    pub fn skip_before(&mut self, ms: i64) {
        self.from_ms = ms;
    }

    pub fn has_due_corrections(&self) -> bool {
        self.windows.as_ref().is_some_and(|windows| windows.corrects && windows.has_due_corrections(self.now()))
    }

    /// Returns each partition that has had a record for a window, with the offset from which it may have them.
    pub fn summarized_partitions(&self) -> Vec<(String, i32, i64)> {
        let all = self.windows.iter().flat_map(Windows::partitions);
        all.map(|(topic, partition, offset)| (topic.to_owned(), partition, offset)).collect()
    }

    /// Returns the rows to compute, and a time for [`Self::finish_corrections`]. `starts` has the log start offsets.
    pub fn corrections<'a>(&mut self, starts: impl Iterator<Item = (&'a str, i32, i64)>) -> (Outdated, i64) {
        let now = self.now();
        self.windows.as_mut().map(|windows| windows.corrections(starts, now)).unwrap_or_default()
    }

    pub fn finish_corrections(&mut self, end_ms: i64, refusals: &Refusals) {
        let now = self.now();
        self.windows.iter_mut().for_each(|windows| windows.finish_corrections(end_ms, refusals, now));
    }
}
