//! Reads several partitions of a topic as one sequence. Each partition keeps its order, and the partitions are merged
//! by timestamp.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tidemark_client::{Client, Fetched, ReadError, Record};

use crate::{
    bridge::Bridge,
    cursor::Cursor,
    error::Problem,
    question::{Question, Start},
    shared_fetch::{self, FetchResults, SharedFetch},
};

/// A reader's position and buffered records in each of its partitions.
pub(crate) struct Lanes {
    topic: Arc<str>,
    lanes: Vec<Lane>,
    /// Whether the reader covers the whole topic, including partitions that are added later.
    whole: bool,
    /// The fetches that wait for new records, one for each leader.
    waits: FuturesUnordered<SharedFetch>,
}

struct Lane {
    partition: i32,
    /// The offset of the next fetch.
    next: i64,
    /// The end of the readable records at the last fetch. `None` before the first fetch.
    end: Option<i64>,
    /// Records that have been fetched but not returned.
    records: VecDeque<Record>,
    /// The memory that `records` holds.
    bytes: usize,
    /// Whether a fetch waits for more.
    waits: bool,
}

/// The result of [`Lanes::next`].
pub(crate) enum Next {
    Record(i32, Record),
    /// A partition must be fetched before the next record is known.
    Unknown,
    /// The reader has caught up.
    Nothing,
}

impl Lanes {
    /// Looks up the start offset of every partition, without fetching.
    ///
    /// # Errors
    /// The topic is unknown, or the start position does not fit it.
    pub(crate) async fn open(bridge: &Bridge, question: &Question) -> Result<Self, Problem> {
        let count = bridge.client.topic(&question.topic).await?.partitions.len();
        question.start.check(count)?;
        let partitions: Vec<i32> = (0..i32::try_from(count).unwrap_or(i32::MAX)).collect();
        Self::of(bridge, question, &partitions, true).await
    }

    /// Like [`Self::open`], for a single partition.
    ///
    /// # Errors
    /// The partition is unknown, or the start position does not fit it.
    pub(crate) async fn open_one(bridge: &Bridge, question: &Question, partition: i32) -> Result<Self, Problem> {
        question.start.check_one(partition)?;
        Self::of(bridge, question, &[partition], false).await
    }

    async fn of(bridge: &Bridge, question: &Question, partitions: &[i32], whole: bool) -> Result<Self, Problem> {
        let offsets = question.start.offsets(bridge, &question.topic, partitions).await?;
        let lanes = partitions.iter().zip(offsets).map(|(partition, next)| Lane::new(*partition, next)).collect();
        Ok(Self { topic: question.topic.as_str().into(), lanes, whole, waits: FuturesUnordered::new() })
    }

    /// The position after the records that have been returned.
    pub(crate) fn cursor(&self) -> Cursor {
        self.lanes.iter().map(|lane| (lane.partition, lane.position())).collect()
    }

    /// Whether all records that existed at the last fetch have been returned.
    pub(crate) fn is_up_to_date(&self) -> bool {
        self.lanes.iter().all(|lane| lane.records.is_empty() && !lane.is_dry())
    }

    /// The memory of the buffered records.
    pub(crate) fn held_bytes(&self) -> usize {
        self.lanes.iter().map(|lane| lane.bytes).sum()
    }

    /// Returns the oldest record. Once `bytes_max` are buffered, only buffered records are considered.
    pub(crate) fn next(&mut self, bytes_max: usize) -> Next {
        let dry = self.lanes.iter().any(Lane::is_dry);
        if dry && self.held_bytes() < bytes_max {
            return Next::Unknown;
        }
        let heads = self.lanes.iter_mut().filter(|lane| !lane.records.is_empty());
        match heads.min_by_key(|lane| lane.records.front().map(|record| record.timestamp_ms)) {
            Some(lane) => lane.take().map_or(Next::Nothing, |record| Next::Record(lane.partition, record)),
            None if dry => Next::Unknown,
            None => Next::Nothing,
        }
    }

    /// Fetches all partitions whose next record is unknown.
    ///
    /// # Errors
    /// An offset is out of range, a batch is damaged, or no broker responds.
    pub(crate) async fn fetch(
        &mut self,
        client: &Client,
        question: &Question,
        bytes_max: usize,
    ) -> Result<(), Problem> {
        let dry = self.lanes.iter().filter(|lane| lane.is_dry());
        let places: Vec<_> = dry.map(|lane| (lane.partition, lane.next)).collect();
        let limits = question.limits(bytes_max, Duration::ZERO);
        let answers = shared_fetch::fetch(client, &self.topic, &places, &limits).await;
        self.put(question, answers)
    }

    /// Waits up to `wait_max` until some partition has more, or a broker gives up waiting. Partitions that were added since are read
    /// from their start. Dropping the future loses nothing.
    ///
    /// # Errors
    /// Those of [`Self::fetch`].
    pub(crate) async fn wait(
        &mut self,
        bridge: &Bridge,
        question: &Question,
        wait_max: Duration,
    ) -> Result<(), Problem> {
        Box::pin(self.begin_waits(bridge, question, wait_max)).await?;
        match self.waits.next().await {
            Some(answers) => self.put(question, answers),
            None => Ok(()),
        }
    }

    async fn begin_waits(&mut self, bridge: &Bridge, question: &Question, wait_max: Duration) -> Result<(), Problem> {
        let metadata = bridge.client.topic(&self.topic).await?;
        let new = metadata.partitions.get(self.lanes.len()..).filter(|new| self.whole && !new.is_empty());
        if let Some(new) = new {
            let new: Vec<_> = new.iter().map(|partition| partition.partition).collect();
            let offsets = Start::Earliest.offsets(bridge, &self.topic, &new).await?;
            self.lanes.extend(new.into_iter().zip(offsets).map(|(partition, next)| Lane::new(partition, next)));
        }
        let mut led = BTreeMap::<Option<i32>, Vec<(i32, i64)>>::new();
        for lane in self.lanes.iter_mut().filter(|lane| !lane.waits) {
            lane.waits = true;
            let leader = metadata.partition(lane.partition).and_then(|partition| partition.leader);
            led.entry(leader).or_default().push((lane.partition, lane.next));
        }
        for places in led.into_values() {
            let limits = question.limits(crate::room::FREE_BYTES, wait_max);
            self.waits.push(bridge.fetches.join(&bridge.client, Arc::clone(&self.topic), places, limits));
        }
        Ok(())
    }

    fn put(&mut self, question: &Question, answers: FetchResults) -> Result<(), Problem> {
        let mut gone = None;
        for ((partition, offset), answer) in answers {
            let Some(lane) = self.lanes.iter_mut().find(|lane| lane.partition == partition) else { continue };
            lane.waits = false;
            match answer {
                Err(error @ ReadError::OffsetOutOfRange { earliest, .. }) if offset < earliest => {
                    lane.next = earliest;
                    gone = Some(Problem::from(error).member("partition", partition));
                }
                Err(error) => return Err(Problem::from(error).member("partition", partition)),
                Ok(fetched) => lane.put(question, &fetched)?,
            }
        }
        match gone {
            // The cursor skips only the deleted records.
            Some(problem) => Err(problem.member("next_cursor", self.cursor().to_string())),
            None => Ok(()),
        }
    }
}

impl Lane {
    fn new(partition: i32, next: i64) -> Self {
        Self { partition, next, end: None, records: VecDeque::new(), bytes: 0, waits: false }
    }

    /// Whether the buffer is empty and the partition may have more records.
    fn is_dry(&self) -> bool {
        self.records.is_empty() && !self.waits && self.end.is_none_or(|end| self.next < end)
    }

    /// The offset of the next record to return.
    fn position(&self) -> i64 {
        self.records.front().map_or(self.next, |record| record.offset)
    }

    fn take(&mut self) -> Option<Record> {
        let record = self.records.pop_front();
        if self.records.is_empty() {
            (self.records, self.bytes) = (VecDeque::new(), 0);
        }
        record
    }

    fn put(&mut self, question: &Question, fetched: &Fetched) -> Result<(), Problem> {
        self.end = Some(question.end(fetched));
        self.next = fetched.next_offset;
        self.bytes += fetched.batches().iter().map(|batch| batch.bytes.len()).sum::<usize>();
        for record in fetched.records() {
            match (record, self.records.back()) {
                (Ok(record), _) => self.records.push_back(record),
                // The next fetch starts at the damaged batch and reports it.
                (Err(_), Some(last)) => self.next = last.offset + 1,
                (Err(error), None) => return Err(Problem::from(error).member("partition", self.partition)),
            }
        }
        Ok(())
    }
}
