//! The partitions of a topic as one reader reads them together: in each its own order, and between them the oldest record next.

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

/// The place of one reader in all partitions.
pub(crate) struct Lanes {
    topic: Arc<str>,
    lanes: Vec<Lane>,
    /// Whether these are all partitions, and those that are added belong to them.
    whole: bool,
    /// Fetches that wait at brokers for what comes next, one for each that leads some of the partitions.
    waits: FuturesUnordered<SharedFetch>,
}

/// One partition.
struct Lane {
    partition: i32,
    /// Behind what was fetched.
    next: i64,
    /// Where this reader's records ended when it was last asked; None: it was not yet.
    end: Option<i64>,
    /// Fetched and not taken.
    records: VecDeque<Record>,
    /// Memory that they keep.
    bytes: usize,
    /// Whether a fetch waits for more.
    waits: bool,
}

/// What comes next.
pub(crate) enum Next {
    Record(i32, Record),
    /// A partition has more, which was not fetched yet.
    Unknown,
    /// Nothing, for now.
    Nothing,
}

impl Lanes {
    /// Finds the start in every partition; reads nothing yet.
    ///
    /// # Errors
    /// The topic is unknown, or has no such place.
    pub(crate) async fn open(bridge: &Bridge, question: &Question) -> Result<Self, Problem> {
        let count = bridge.client.topic(&question.topic).await?.partitions.len();
        question.start.check(count)?;
        let partitions: Vec<i32> = (0..i32::try_from(count).unwrap_or(i32::MAX)).collect();
        Self::of(bridge, question, &partitions, true).await
    }

    /// The same for one partition alone.
    ///
    /// # Errors
    /// The partition is unknown, or has no such place.
    pub(crate) async fn open_one(bridge: &Bridge, question: &Question, partition: i32) -> Result<Self, Problem> {
        question.start.check_one(partition)?;
        Self::of(bridge, question, &[partition], false).await
    }

    async fn of(bridge: &Bridge, question: &Question, partitions: &[i32], whole: bool) -> Result<Self, Problem> {
        let offsets = question.start.offsets(bridge, &question.topic, partitions).await?;
        let lanes = partitions.iter().zip(offsets).map(|(partition, next)| Lane::new(*partition, next)).collect();
        Ok(Self { topic: question.topic.as_str().into(), lanes, whole, waits: FuturesUnordered::new() })
    }

    /// Where to go on behind what was taken.
    pub(crate) fn cursor(&self) -> Cursor {
        self.lanes.iter().map(|lane| (lane.partition, lane.position())).collect()
    }

    /// Whether everything was taken that was there when it was last asked.
    pub(crate) fn is_up_to_date(&self) -> bool {
        self.lanes.iter().all(|lane| lane.records.is_empty() && !lane.is_dry())
    }

    /// Memory that records keep which were fetched and not taken.
    pub(crate) fn held_bytes(&self) -> usize {
        self.lanes.iter().map(|lane| lane.bytes).sum()
    }

    /// The next record, by time. Once `bytes_max` are held, it is only the next of those that are known.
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

    /// Fetches for all partitions whose next record is unknown.
    ///
    /// # Errors
    /// A place is outside of the log, a batch is damaged, or no broker answers.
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
            // with the rest of the topic as it is
            Some(problem) => Err(problem.member("next_cursor", self.cursor().to_string())),
            None => Ok(()),
        }
    }
}

impl Lane {
    fn new(partition: i32, next: i64) -> Self {
        Self { partition, next, end: None, records: VecDeque::new(), bytes: 0, waits: false }
    }

    /// Whether the next record is unknown, and may be there.
    fn is_dry(&self) -> bool {
        self.records.is_empty() && !self.waits && self.end.is_none_or(|end| self.next < end)
    }

    /// Behind what was taken.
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
                // the next fetch starts with the damage and says so
                (Err(_), Some(last)) => self.next = last.offset + 1,
                (Err(error), None) => return Err(Problem::from(error).member("partition", self.partition)),
            }
        }
        Ok(())
    }
}
