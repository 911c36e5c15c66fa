//! Follows a topic and returns the rows of a query, with the state from which another follower can continue.

use std::{collections::BTreeMap, time::Duration};

use tidemark_client::{
    Client, Cursor, Event, Isolation, Next, Order, Position, ReadError, Record, TopicReader, TopicReaderConfig,
    admin::{MirrorState, MirroredTopic, OffsetSpec},
};
use tokio::time::{Instant, timeout_at};

use crate::{
    RecordFilter, SchemaError,
    summary::{Clocks, Stored, Windows},
};

/// The memory for the open windows of a route or of a command that follows.
pub const WINDOW_BYTES_MAX: usize = 16 << 20;
/// How often open windows are looked at.
const TICK: Duration = Duration::from_millis(500);
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The partitions are merged by the median time of this many records. By the time of its next record, a partition with
/// one wrong time would wait for all the others.
const MEDIAN_OF: usize = 31;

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
    topic: String,
    reader: TopicReader,
    filter: RecordFilter,
    windows: Option<Windows>,
    /// Whether a mirror feeds the topic.
    is_copy: bool,
    /// A record that the reader has returned, and that is not evaluated yet.
    pending: Option<(i32, Record)>,
    recent_times: BTreeMap<i32, Vec<i64>>,
    /// A moment at which windows were due, and where each partition ended after it.
    barrier: Option<(Clocks, Vec<(i32, i64)>)>,
    next_tick: Instant,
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
        let windows = Windows::new(filter.query.clone(), Stored::default(), WINDOW_BYTES_MAX);
        let order = if windows.is_some() { Order::OldestFirst } else { Order::Arrival };
        let mut reader =
            TopicReader::open(client.clone(), topic, TopicReaderConfig { order, follows: true, ..config }).await?;
        if windows.is_some() {
            reader.cursor().partitions().for_each(|partition| reader.set_merge_time(partition, i64::MIN));
        }
        let is_fed = |copy: &MirroredTopic| copy.state != MirrorState::Writable;
        let is_copy = windows.is_some()
            && client.admin().describe_mirrors(&[topic]).await.is_ok_and(|copies| copies.iter().any(is_fed));
        let (topic, next_tick, (pending, recent_times, barrier)) =
            (topic.to_owned(), Instant::now(), Default::default());
        Ok(Self { client, topic, reader, filter, windows, is_copy, pending, recent_times, barrier, next_tick })
    }

    /// Does one step, and adds its rows and reports to `events`. The rows of a summary have the partition -1. Returns
    /// false at the end of the range. The future is cancel-safe.
    ///
    /// # Errors
    /// The records or their schemas cannot be read.
    pub async fn step(&mut self, events: &mut Vec<Event>) -> Result<bool, FollowError> {
        let (next, has_open) = (self.reader.peek(), self.windows.as_ref().is_some_and(|windows| !windows.is_empty()));
        let mut goes_on = true;
        match next {
            _ if self.pending.is_some() => self.evaluate(events).await?,
            _ if has_open && Instant::now() >= self.next_tick => self.tick().await?,
            Next::Record | Next::Missed => match self.reader.take() {
                Some(Event::Record(partition, record)) => {
                    self.pending = Some((partition, record));
                    self.evaluate(events).await?;
                }
                missed => events.extend(missed),
            },
            Next::Unknown => self.reader.load().await?,
            Next::CaughtUp if has_open => {
                timeout_at(self.next_tick, self.reader.wait(WAIT_MAX)).await.unwrap_or(Ok(()))?
            }
            Next::CaughtUp => self.reader.wait(WAIT_MAX).await?,
            Next::End => {
                self.windows.iter_mut().for_each(Windows::close_all);
                goes_on = false;
            }
        }
        events.extend(
            self.windows.iter_mut().flat_map(|windows| windows.finished.drain(..)).map(|row| Event::Record(-1, row)),
        );
        Ok(goes_on)
    }

    /// Whether it has evaluated all records that existed at its last fetch.
    pub fn is_caught_up(&self) -> bool {
        self.pending.is_none() && self.reader.peek() == Next::CaughtUp
    }

    /// Returns the position after the records that have been evaluated.
    pub fn cursor(&self) -> Cursor {
        let read = self.reader.cursor();
        let position = |partition| match (read.position(partition)?, &self.pending) {
            (Position { topic_id, .. }, Some((own, record))) if *own == partition => {
                Some((partition, Position { topic_id, ..Position::at(record.offset) }))
            }
            (position, _) => Some((partition, position)),
        };
        read.partitions().filter_map(position).collect()
    }

    /// Returns the named parts of the state that belongs to [`Self::cursor`]. It may leave out a part that it has
    /// returned before and that has not changed.
    pub fn save(&mut self) -> Vec<(&'static str, Vec<u8>)> {
        fn encoded(part: &impl serde::Serialize) -> Vec<u8> {
            let mut out = Vec::new();
            // Writing to a `Vec` cannot fail.
            let _ = ciborium::into_writer(part, &mut out);
            out
        }
        let births = self.filter.births().and_then(|births| Some(("births", encoded(births.take_changed()?))));
        self.windows.iter().map(|windows| ("windows", encoded(&windows.stored))).chain(births).collect()
    }

    /// Continues from a part that [`Self::save`] has returned for the same query. Call it before the first step.
    ///
    /// # Errors
    /// The part is unknown or invalid.
    pub fn restore(&mut self, name: &str, bytes: &[u8]) -> Result<(), FollowError> {
        let invalid = |cause: ciborium::de::Error<_>| FollowError::State(format!("{name}: {cause}"));
        match (name, self.filter.births()) {
            ("windows", _) => {
                let stored = ciborium::from_reader(bytes).map_err(invalid)?;
                self.windows = Windows::new(self.filter.query.clone(), stored, WINDOW_BYTES_MAX);
            }
            ("births", Some(births)) => births.restore(&self.topic, ciborium::from_reader(bytes).map_err(invalid)?),
            _ => return Err(FollowError::State(format!("this release does not know its part {name:.60}"))),
        }
        Ok(())
    }

    /// Returns the numbers of records that are in no row because they were late, and because the memory was full.
    pub fn left_out(&self) -> [u64; 2] {
        self.windows
            .as_ref()
            .map_or([0; 2], |windows| [windows.stored.late.records, windows.stored.without_room.records])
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
        let (now, Some((partition, record))) = (self.now(), self.pending.clone()) else { return Ok(()) };
        if let Some(windows) = &mut self.windows {
            windows.stored.source_ms = windows.stored.source_ms.max(record.timestamp_ms.min(now.wall_ms));
            let times = self.recent_times.entry(partition).or_default();
            times.extend(Some(record.timestamp_ms).filter(|ms| *ms <= now.wall_ms));
            if times.len() == MEDIAN_OF {
                self.reader.set_merge_time(partition, *times.select_nth_unstable(MEDIAN_OF / 2).1);
                times.clear();
            }
            self.filter.summarize(&self.topic, partition, record, |reading| windows.add(reading, now)).await?;
        } else {
            let rows = self.filter.rows(&self.topic, partition, record).await?;
            events.extend(rows.into_iter().map(|row| Event::Record(partition, row)));
        }
        self.pending = None;
        Ok(())
    }

    /// Closes the windows that are due. A partition without a leader or with an open transaction only looks silent, so
    /// each leader must name its end first, and the reader must reach it.
    async fn tick(&mut self) -> Result<(), ReadError> {
        let (now, cursor, Some(windows)) = (self.now(), self.reader.cursor(), &mut self.windows) else { return Ok(()) };
        if self.is_copy {
            windows.await_mirror(now);
        }
        if self.barrier.is_none() && windows.due(now).next().is_some() {
            let all: Vec<_> =
                cursor.partitions().map(|partition| (&*self.topic, partition, OffsetSpec::Latest)).collect();
            let ends = self.client.admin().list_offsets_for(&all, Isolation::ReadUncommitted).await.into_iter();
            let ends = ends.map(|(_, partition, end)| end.map(|end| (partition, end.offset.unwrap_or(0))));
            self.barrier = match ends.collect() {
                Ok(ends) => Some((now, ends)),
                Err::<_, tidemark_client::ClientError>(error) if error.retryable() => None,
                Err(error) => return Err(error.into()),
            };
        }
        let is_reached = |(partition, end): &(i32, i64)| cursor.position(*partition).is_none_or(|at| at.offset >= *end);
        if let Some((moment, _)) = self.barrier.take_if(|(_, ends)| ends.iter().all(is_reached)) {
            windows.close_due(moment);
        }
        self.next_tick = Instant::now() + TICK;
        Ok(())
    }
}
