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
    read_params::{ReadParams, Start},
    shared_fetch::{self, FetchResults, SharedFetch},
};

/// A reader's position and buffered records in each of its partitions.
pub(crate) struct MergedReader {
    topic: Arc<str>,
    buffers: Vec<PartitionBuffer>,
    /// Whether the reader covers the whole topic, including partitions that are added later.
    whole: bool,
    /// The fetches that wait for new records, one for each leader.
    waits: FuturesUnordered<SharedFetch>,
}

struct PartitionBuffer {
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

/// The result of [`MergedReader::next`].
pub(crate) enum ReadOutcome {
    Record(i32, Record),
    /// A partition must be fetched before the next record is known.
    Unknown,
    /// The reader has caught up.
    Nothing,
}

impl MergedReader {
    /// Looks up the start offset of every partition, without fetching.
    ///
    /// # Errors
    /// The topic is unknown, or the start position does not fit it.
    pub(crate) async fn open(bridge: &Bridge, params: &ReadParams) -> Result<Self, Problem> {
        let count = bridge.client.topic(&params.topic).await?.partitions.len();
        params.start.check(count)?;
        let partitions: Vec<i32> = (0..i32::try_from(count).unwrap_or(i32::MAX)).collect();
        Self::of(bridge, params, &partitions, true).await
    }

    /// Like [`Self::open`], for a single partition.
    ///
    /// # Errors
    /// The partition is unknown, or the start position does not fit it.
    pub(crate) async fn open_one(bridge: &Bridge, params: &ReadParams, partition: i32) -> Result<Self, Problem> {
        params.start.check_one(partition)?;
        Self::of(bridge, params, &[partition], false).await
    }

    async fn of(bridge: &Bridge, params: &ReadParams, partitions: &[i32], whole: bool) -> Result<Self, Problem> {
        let offsets = params.start.offsets(bridge, &params.topic, partitions).await?;
        let buffers =
            partitions.iter().zip(offsets).map(|(partition, next)| PartitionBuffer::new(*partition, next)).collect();
        Ok(Self { topic: params.topic.as_str().into(), buffers, whole, waits: FuturesUnordered::new() })
    }

    /// The position after the records that have been returned.
    pub(crate) fn cursor(&self) -> Cursor {
        self.buffers.iter().map(|buffer| (buffer.partition, buffer.position())).collect()
    }

    /// Whether all records that existed at the last fetch have been returned.
    pub(crate) fn is_up_to_date(&self) -> bool {
        self.buffers.iter().all(|buffer| buffer.records.is_empty() && !buffer.needs_fetch())
    }

    /// The memory of the buffered records.
    pub(crate) fn held_bytes(&self) -> usize {
        self.buffers.iter().map(|buffer| buffer.bytes).sum()
    }

    /// Returns the oldest record. Once `bytes_max` are buffered, only buffered records are considered.
    pub(crate) fn next(&mut self, bytes_max: usize) -> ReadOutcome {
        let unfetched = self.buffers.iter().any(PartitionBuffer::needs_fetch);
        if unfetched && self.held_bytes() < bytes_max {
            return ReadOutcome::Unknown;
        }
        let heads = self.buffers.iter_mut().filter(|buffer| !buffer.records.is_empty());
        match heads.min_by_key(|buffer| buffer.records.front().map(|record| record.timestamp_ms)) {
            Some(buffer) => {
                buffer.take().map_or(ReadOutcome::Nothing, |record| ReadOutcome::Record(buffer.partition, record))
            }
            None if unfetched => ReadOutcome::Unknown,
            None => ReadOutcome::Nothing,
        }
    }

    /// Fetches all partitions whose next record is unknown.
    ///
    /// # Errors
    /// An offset is out of range, a batch is damaged, or no broker responds.
    pub(crate) async fn fetch(
        &mut self,
        client: &Client,
        params: &ReadParams,
        bytes_max: usize,
    ) -> Result<(), Problem> {
        let unfetched = self.buffers.iter().filter(|buffer| buffer.needs_fetch());
        let places: Vec<_> = unfetched.map(|buffer| (buffer.partition, buffer.next)).collect();
        let limits = params.limits(bytes_max, Duration::ZERO);
        let results = shared_fetch::fetch(client, &self.topic, &places, &limits).await;
        self.put(params, results)
    }

    /// Waits up to `wait_max` until some partition has more, or a broker gives up waiting. Partitions that were added
    /// since are read from their start. Dropping the future loses nothing.
    ///
    /// # Errors
    /// Those of [`Self::fetch`].
    pub(crate) async fn wait(
        &mut self,
        bridge: &Bridge,
        params: &ReadParams,
        wait_max: Duration,
    ) -> Result<(), Problem> {
        Box::pin(self.begin_waits(bridge, params, wait_max)).await?;
        match self.waits.next().await {
            Some(results) => self.put(params, results),
            None => Ok(()),
        }
    }

    async fn begin_waits(&mut self, bridge: &Bridge, params: &ReadParams, wait_max: Duration) -> Result<(), Problem> {
        let metadata = bridge.client.topic(&self.topic).await?;
        let new = metadata.partitions.get(self.buffers.len()..).filter(|new| self.whole && !new.is_empty());
        if let Some(new) = new {
            let new: Vec<_> = new.iter().map(|partition| partition.partition).collect();
            let offsets = Start::Earliest.offsets(bridge, &self.topic, &new).await?;
            self.buffers
                .extend(new.into_iter().zip(offsets).map(|(partition, next)| PartitionBuffer::new(partition, next)));
        }
        let mut led = BTreeMap::<Option<i32>, Vec<(i32, i64)>>::new();
        for buffer in self.buffers.iter_mut().filter(|buffer| !buffer.waits) {
            buffer.waits = true;
            let leader = metadata.partition(buffer.partition).and_then(|partition| partition.leader);
            led.entry(leader).or_default().push((buffer.partition, buffer.next));
        }
        for places in led.into_values() {
            let limits = params.limits(crate::memory_budget::FREE_BYTES, wait_max);
            self.waits.push(bridge.fetches.join(&bridge.client, Arc::clone(&self.topic), places, limits));
        }
        Ok(())
    }

    fn put(&mut self, params: &ReadParams, results: FetchResults) -> Result<(), Problem> {
        let mut gone = None;
        for ((partition, offset), result) in results {
            let Some(buffer) = self.buffers.iter_mut().find(|buffer| buffer.partition == partition) else { continue };
            buffer.waits = false;
            match result {
                Err(error @ ReadError::OffsetOutOfRange { earliest, .. }) if offset < earliest => {
                    buffer.next = earliest;
                    gone = Some(Problem::from(error).member("partition", partition));
                }
                Err(error) => return Err(Problem::from(error).member("partition", partition)),
                Ok(fetched) => buffer.put(params, &fetched)?,
            }
        }
        match gone {
            // The cursor skips only the deleted records.
            Some(problem) => Err(problem.member("next_cursor", self.cursor().to_string())),
            None => Ok(()),
        }
    }
}

impl PartitionBuffer {
    fn new(partition: i32, next: i64) -> Self {
        Self { partition, next, end: None, records: VecDeque::new(), bytes: 0, waits: false }
    }

    /// Whether the buffer is empty and the partition may have more records.
    fn needs_fetch(&self) -> bool {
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

    fn put(&mut self, params: &ReadParams, fetched: &Fetched) -> Result<(), Problem> {
        self.end = Some(params.end(fetched));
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
