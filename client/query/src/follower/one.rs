//! Reads one topic for a follower, and knows when it has had all records up to a moment.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_client::{
    Client, ClientError, Cursor, Event, Isolation, Next, Order, ReadError, TopicReader, TopicReaderConfig,
    admin::{MirrorState, MirroredTopic, OffsetSpec},
};
use tokio::time::{Instant, timeout_at};

use super::source::Read;
use crate::summary::Clocks;

const WAIT_MAX: Duration = Duration::from_secs(60);
/// The partitions are merged by the median time of this many records. By the time of its next record, a partition with
/// one wrong time would wait for all the others.
const MEDIAN_OF: usize = 31;

#[derive(Debug)]
pub(super) struct OneTopic {
    client: Client,
    pub name: Arc<str>,
    reader: TopicReader,
    /// Whether a mirror feeds the topic.
    pub is_copy: bool,
    recent_times: BTreeMap<i32, Vec<i64>>,
    /// A moment at which windows were due, and where each partition ended after it.
    barrier: Option<(Clocks, Vec<(i32, i64)>)>,
}

impl OneTopic {
    pub async fn open(
        client: Client,
        name: &str,
        config: TopicReaderConfig,
        has_windows: bool,
    ) -> Result<Self, ReadError> {
        let order = if has_windows { Order::OldestFirst } else { Order::Arrival };
        let mut reader =
            TopicReader::open(client.clone(), name, TopicReaderConfig { order, follows: true, ..config }).await?;
        if has_windows {
            reader.cursor().partitions().for_each(|partition| reader.set_merge_time(partition, i64::MIN));
        }
        let is_fed = |copy: &MirroredTopic| copy.state != MirrorState::Writable;
        let is_copy =
            has_windows && client.admin().describe_mirrors(&[name]).await.is_ok_and(|copies| copies.iter().any(is_fed));
        Ok(Self { client, name: name.into(), reader, is_copy, recent_times: BTreeMap::new(), barrier: None })
    }

    pub async fn step(&mut self, deadline: Option<Instant>) -> Result<Read, ReadError> {
        match (self.reader.peek(), deadline) {
            (Next::Record | Next::Missed, _) => match self.reader.take() {
                Some(Event::Record(partition, record)) => {
                    return Ok(Read::Record(self.name.clone(), partition, record));
                }
                Some(Event::Missed(missed)) => return Ok(Read::Missed(missed)),
                None => {}
            },
            (Next::Unknown, _) => self.reader.load().await?,
            (Next::CaughtUp, Some(deadline)) => {
                timeout_at(deadline, self.reader.wait(WAIT_MAX)).await.unwrap_or(Ok(()))?
            }
            (Next::CaughtUp, None) => self.reader.wait(WAIT_MAX).await?,
            (Next::End, _) => return Ok(Read::End),
        }
        Ok(Read::Nothing)
    }

    pub fn is_caught_up(&self) -> bool {
        self.reader.peek() == Next::CaughtUp
    }

    pub fn cursor(&self) -> Cursor {
        self.reader.cursor()
    }

    /// Notes the time of a record that is not in the future.
    pub fn note_time(&mut self, partition: i32, ms: i64) {
        let times = self.recent_times.entry(partition).or_default();
        times.push(ms);
        if times.len() == MEDIAN_OF {
            self.reader.set_merge_time(partition, *times.select_nth_unstable(MEDIAN_OF / 2).1);
            times.clear();
        }
    }

    /// Returns a moment at which windows were due, once all records up to it have been read. A partition without a leader or
    /// with an open transaction only looks silent, so each leader must name its end first.
    pub async fn passed_moment(&mut self, due: Option<Clocks>) -> Result<Option<Clocks>, ReadError> {
        let cursor = self.reader.cursor();
        if let Some(now) = due.filter(|_| self.barrier.is_none()) {
            let all: Vec<_> =
                cursor.partitions().map(|partition| (&*self.name, partition, OffsetSpec::Latest)).collect();
            let ends = self.client.admin().list_offsets_for(&all, Isolation::ReadUncommitted).await.into_iter();
            let ends = ends.map(|(_, partition, end)| end.map(|end| (partition, end.offset.unwrap_or(0))));
            self.barrier = match ends.collect() {
                Ok(ends) => Some((now, ends)),
                Err::<_, ClientError>(error) if error.retryable() => None,
                Err(error) => return Err(error.into()),
            };
        }
        let is_reached = |(partition, end): &(i32, i64)| cursor.position(*partition).is_none_or(|at| at.offset >= *end);
        Ok(self.barrier.take_if(|(_, ends)| ends.iter().all(is_reached)).map(|(moment, _)| moment))
    }
}
