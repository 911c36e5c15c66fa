//! The topic reader's interface. `load` has the part that fetches and decodes.

use std::{collections::VecDeque, time::Duration};

use futures_util::future::BoxFuture;
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    Bound, LogBounds, Order, TopicReaderConfig,
    lane::{Lane, State},
    load::Progress,
    merge::Merge,
    open::Opening,
};
use crate::{BatchReader, Client, Cursor, FetchLimits, Missed, Position, ReadError, Record};

/// How long a fetch of [`TopicReader::next`] waits at the broker.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// One result of a [`TopicReader`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A partition and its next record.
    Record(i32, Record),
    /// Records that the reader cannot get. It continues after them.
    Missed(Missed),
}

/// What a [`TopicReader`] has next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// [`TopicReader::take`] returns a record.
    Record,
    /// [`TopicReader::take`] returns a report of missed records.
    Missed,
    /// [`TopicReader::load`] must fetch or decode first.
    Unknown,
    /// The reader has returned all records that existed at its last fetch. [`TopicReader::wait`] waits for more.
    CaughtUp,
    /// The range has ended.
    End,
}

/// Reads a range of a topic. It returns every record once, or reports it as [`Missed`], whatever happens to the topic
/// meanwhile.
///
/// [`Self::next`] is all that most callers need. [`Self::peek`], [`Self::take`], [`Self::load`] and [`Self::wait`] are
/// its steps, for callers that must stop before a report, must not wait, or have a memory budget. All futures are
/// cancel-safe.
#[derive(Debug)]
pub struct TopicReader {
    pub(super) client: Client,
    pub(super) topic: String,
    pub(super) topic_id: Option<Uuid>,
    pub(super) config: TopicReaderConfig,
    pub(super) batches: BatchReader,
    pub(super) merge: Merge,
    /// Reports about a cursor that is not valid in the topic. They precede all other events.
    pub(super) notices: VecDeque<Missed>,
    /// The cursor until the last notice is returned, so that a reader that resumes there gets them again.
    pub(super) invalid_cursor: Cursor,
    pub(super) progress: Progress,
}

impl TopicReader {
    /// Resolves the range to offsets. It reads no records, unless `config.last` is set.
    ///
    /// # Errors
    /// The topic or a partition is unknown, or a request failed.
    pub fn open(client: Client, topic: &str, mut config: TopicReaderConfig) -> BoxFuture<'_, Result<Self, ReadError>> {
        Box::pin(async move {
            config.follows &= config.order != Order::NewestFirst;
            let mut opening = Opening::new(&client, topic, &config).await?;
            let mut lanes = opening.lanes().await?;
            if let Some(count) = config.last {
                let existing = lanes.iter().zip(opening.latest()).map(|(lane, latest)| {
                    let offsets = lane.offsets.start..lane.offsets.end.min(latest.offset);
                    Lane::new(lane.partition, lane.position(), offsets)
                });
                let config = TopicReaderConfig { order: Order::NewestFirst, follows: false, ..config.clone() };
                let mut newest = Self::over(&client, (topic, opening.topic.id), config, existing);
                let starts = newest.pass(count).await?;
                for lane in lanes.iter_mut().filter(|_| newest.topic_id == opening.topic.id) {
                    lane.restart(starts.position(lane.partition).unwrap_or(lane.position()));
                }
            }
            let (notices, topic_id) = (opening.missed.into(), opening.topic.id);
            // The lanes have all that the cursor said.
            let from =
                if let Bound::Cursor(cursor) = &mut config.from { std::mem::take(cursor) } else { Cursor::default() };
            let mut reader = Self { notices, ..Self::over(&client, (topic, topic_id), config, lanes.into_iter()) };
            if !reader.notices.is_empty() {
                reader.invalid_cursor = from;
            }
            Ok(reader)
        })
    }

    fn over(
        client: &Client,
        (topic, topic_id): (&str, Option<Uuid>),
        config: TopicReaderConfig,
        lanes: impl ExactSizeIterator<Item = Lane>,
    ) -> Self {
        let mut reader = Self {
            client: client.clone(),
            topic: topic.to_owned(),
            topic_id,
            batches: BatchReader::new(client.clone(), FetchLimits::default()),
            merge: Merge::with_capacity(lanes.len()),
            notices: VecDeque::new(),
            invalid_cursor: Cursor::default(),
            progress: Progress::new(Instant::now()),
            config,
        };
        reader.batches.reserve(lanes.len());
        lanes.for_each(|lane| reader.add(lane));
        reader
    }

    /// Reads `count` records, and returns the cursor.
    async fn pass(&mut self, mut count: u64) -> Result<Cursor, ReadError> {
        while count > 0
            && let Some(event) = self.next().await?
        {
            count -= u64::from(matches!(event, Event::Record(..)));
        }
        Ok(self.cursor())
    }

    /// Returns the next event, or `None` at the end of the range.
    ///
    /// # Errors
    /// The topic was deleted, a batch is damaged, a cursor lies beyond the end of a log, or a request failed for longer
    /// than the client's retry timeout. The position is unchanged, and another call tries again.
    pub async fn next(&mut self) -> Result<Option<Event>, ReadError> {
        loop {
            match self.peek() {
                Next::Record | Next::Missed => return Ok(self.take()),
                Next::Unknown => self.load().await?,
                Next::CaughtUp => self.wait(WAIT_MAX).await?,
                Next::End => return Ok(None),
            }
        }
    }

    /// Says what comes next, without any work.
    pub fn peek(&self) -> Next {
        if !self.notices.is_empty() {
            return Next::Missed;
        }
        match self.first() {
            Some((State::Ranked(_), at)) => match self.merge.lanes()[at].items.front().map(|item| &item.event) {
                Some(Event::Record(..)) => Next::Record,
                Some(Event::Missed(_)) => Next::Missed,
                None => Next::Unknown,
            },
            Some((State::Idle, _)) => Next::CaughtUp,
            Some((State::Finished, _)) | None => Next::End,
            Some(_) => Next::Unknown,
        }
    }

    /// Returns the next event if it is known.
    pub fn take(&mut self) -> Option<Event> {
        if let Some(missed) = self.notices.pop_front() {
            return Some(Event::Missed(missed));
        }
        let Some((State::Ranked(_), at)) = self.first() else { return None };
        (self.progress.has_begun, self.progress.stalled_since) = (true, None);
        self.change(at, Lane::take)
    }

    /// Makes [`Order::OldestFirst`] merge a partition by this time, instead of that of its next record.
    pub fn set_merge_time(&mut self, partition: i32, timestamp_ms: i64) {
        if let Some(at) = self.merge.index_of(partition) {
            self.change(at, |lane| lane.merge_time = Some(timestamp_ms));
        }
    }

    /// Returns the lane that decides what comes next.
    pub(super) fn first(&self) -> Option<(State, usize)> {
        let arrived = if self.config.order == Order::Arrival { self.merge.ranked().next() } else { None };
        arrived.or_else(|| self.merge.first())
    }

    /// Returns the position after the events that have been returned, in all partitions. After [`Order::NewestFirst`],
    /// a forward reader that starts there gets the same records.
    pub fn cursor(&self) -> Cursor {
        if !self.notices.is_empty() {
            return self.invalid_cursor.clone();
        }
        self.merge.lanes().iter().map(|lane| (lane.partition, lane.position())).collect()
    }

    /// Returns where the range ends, if it has an end in every partition and is read forwards.
    pub fn end(&self) -> Option<Cursor> {
        let end = |lane: &Lane| {
            let position = Position { topic_id: self.topic_id, ..Position::at(lane.offsets.end) };
            (lane.backward.is_none() && position.offset < i64::MAX).then_some((lane.partition, position))
        };
        self.merge.lanes().iter().map(end).collect()
    }

    /// Returns the number of offsets that remain in the range, which is an upper bound for the number of records.
    pub fn offsets_left(&self) -> u64 {
        self.merge.lanes().iter().map(Lane::offsets_left).fold(0, u64::saturating_add)
    }

    /// Returns the bounds of a partition's log at its last fetch.
    pub fn log_bounds(&self, partition: i32) -> Option<LogBounds> {
        self.merge.lanes()[self.merge.index_of(partition)?].bounds
    }

    /// Returns the memory that the reader holds, including the next record if [`Self::load`] is about to decompress a
    /// large one. A caller with a budget can reserve it first.
    pub fn memory_bytes(&self) -> usize {
        let head = self.first().and_then(|(_, at)| self.merge.lanes()[at].head);
        self.merge.bytes + head.map_or(0, |head| head.bytes)
    }

    /// Frees the memory of all batches and records. They are fetched again when they are needed.
    pub fn release_memory(&mut self) {
        for at in 0..self.merge.lanes().len() {
            self.change(at, Lane::evict_batches);
            self.change(at, Lane::evict_records);
        }
    }
}
