//! The positions of a [`BatchReader`], and the events that move them.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use tokio::time::Instant;

use super::requests::{FetchKind, Request};
use crate::{
    Client, FetchLimits, Fetched, KafkaError, Missed, Position, ReadError, reader::fetch::Wanted,
    wire::wanted_keys::WantedKeys,
};

/// What a [`BatchReader`] has found in one partition.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum BatchEvent {
    /// The next batches. There may be none, and then the event only has the bounds of the log.
    Batches(Fetched),
    /// Offsets that cannot be read. The position has moved to where reading continues.
    Missed(Missed),
    /// The partition cannot be read, and its position is unchanged. The reader tries again unless it is paused.
    Failed {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// An error that retries cannot fix, or did not fix within the client's retry timeout.
        error: ReadError,
    },
}

impl BatchEvent {
    /// Returns the topic.
    pub fn topic(&self) -> &str {
        match self {
            Self::Batches(Fetched { topic, .. }) | Self::Missed(Missed { topic, .. }) | Self::Failed { topic, .. } => {
                topic
            }
        }
    }

    /// Returns the partition.
    pub fn partition(&self) -> i32 {
        match self {
            Self::Batches(Fetched { partition, .. })
            | Self::Missed(Missed { partition, .. })
            | Self::Failed { partition, .. } => *partition,
        }
    }
}

/// Reads whole batches from partitions of any topics, with one request in flight per broker. It follows leaders, and
/// every offset after a position is either returned or reported as [`Missed`]. It decompresses nothing.
#[derive(Debug)]
pub struct BatchReader {
    pub(super) client: Client,
    pub(super) limits: FetchLimits,
    pub(super) partition_bytes_max: i32,
    /// Sorted by topic and partition.
    pub(super) slots: Vec<Slot>,
    pub(super) requests: Vec<Request>,
    pub(super) ready: VecDeque<Ready>,
    /// The source of request ids and turns.
    pub(super) counter: u64,
    pub(super) last_fetch_time: Duration,
    pub(super) interrupts_waits: bool,
    pub(super) wanted: Option<Arc<Wanted>>,
}

/// A topic and a partition.
pub(super) type Key = (Arc<str>, i32);

#[derive(Debug)]
pub(super) struct Slot {
    pub key: Key,
    /// The position after the events that have been returned.
    pub position: Position,
    /// The request whose outcome the partition awaits or has in `ready`. The outcomes of other requests are obsolete.
    pub request: Option<u64>,
    /// The number of consecutive failures, and the time of the first.
    pub failures: Option<(u32, Instant)>,
    /// A temporary failure was reported, so the next attempt begins with a pause.
    pub must_pause: bool,
    is_paused: bool,
    /// When the partition last returned batches. Brokers fill a response in request order, so the lowest goes first.
    turn: u64,
}

/// An event that has not been returned yet, or only a correction of the position.
#[derive(Debug)]
pub(super) struct Ready {
    pub key: Key,
    pub request: u64,
    pub event: Option<BatchEvent>,
    pub position: Position,
    pub is_last: bool,
}

impl BatchReader {
    /// Creates a reader without partitions. `limits` apply to each request.
    pub fn new(client: Client, limits: FetchLimits) -> Self {
        let (partition_bytes_max, slots, requests) = (limits.bytes_max, Vec::new(), Vec::new());
        Self {
            client,
            limits,
            partition_bytes_max,
            slots,
            requests,
            ready: VecDeque::new(),
            counter: 0,
            last_fetch_time: Duration::ZERO,
            interrupts_waits: false,
            wanted: None,
        }
    }

    /// Lets a partition that is new at a broker, for example after an election, end the fetch that waits there. Otherwise
    /// it is read only after that wait. This suits long waits, but not slow links, where it could cancel a long transfer.
    #[must_use]
    pub fn interrupting_waits(self) -> Self {
        Self { interrupts_waits: true, ..self }
    }

    /// Changes the limits of the requests that have not begun. `partition_bytes_max` limits each partition's share.
    pub fn set_limits(&mut self, limits: FetchLimits, partition_bytes_max: i32) {
        (self.limits, self.partition_bytes_max) = (limits, partition_bytes_max);
    }

    /// Lets a Tidemark broker leave out the records with other keys, from the next request on. Any broker may still send
    /// them. The batches are then no longer those that are stored.
    pub fn set_keys(&mut self, keys: Option<Arc<WantedKeys>>) {
        self.set_wanted(Wanted { keys, records: None });
    }

    pub(in crate::reader) fn set_wanted(&mut self, wanted: Wanted) {
        self.wanted = (wanted.keys.is_some() || wanted.records.is_some()).then(|| Arc::new(wanted));
    }

    /// Adds a partition, or moves its position and discards what was fetched for it.
    pub fn seek(&mut self, topic: &str, partition: i32, position: Position) {
        match self.find(topic, partition) {
            Ok(at) => (self.slots[at].position, self.slots[at].request) = (position, None),
            Err(at) => {
                let neighbour = self.slots[..at].last().map(|slot| &slot.key.0).filter(|name| ***name == *topic);
                let key = (neighbour.map_or_else(|| topic.into(), Arc::clone), partition);
                let (request, failures, must_pause, is_paused) = (None, None, false, false);
                self.slots.insert(at, Slot { key, position, request, failures, must_pause, is_paused, turn: 0 });
            }
        }
    }

    /// Removes the partitions for which `is_kept` returns false.
    pub fn retain(&mut self, mut is_kept: impl FnMut(&str, i32) -> bool) {
        self.slots.retain(|slot| is_kept(&slot.key.0, slot.key.1));
    }

    /// Leaves a partition out of the requests that have not begun, or includes it again.
    pub fn set_paused(&mut self, topic: &str, partition: i32, is_paused: bool) {
        if let Ok(at) = self.find(topic, partition) {
            self.slots[at].is_paused = is_paused;
        }
    }

    /// Returns the position after the events that have been returned, or `None` if the partition is not read.
    pub fn position(&self, topic: &str, partition: i32) -> Option<Position> {
        self.find(topic, partition).ok().map(|at| self.slots[at].position)
    }

    /// Returns the next event of any partition. Requests begin only when no event is left. The future is cancel-safe,
    /// and it never resolves while all partitions are paused.
    pub async fn next(&mut self) -> BatchEvent {
        loop {
            if let Some((event, _)) = self.pop() {
                return event;
            }
            self.start_all();
            self.receive().await;
        }
    }

    /// Returns the next event if it has arrived already. It begins no request.
    pub fn try_next(&mut self) -> Option<BatchEvent> {
        self.pop().map(|(event, _)| event)
    }

    /// Returns how long the last fetch took, including its wait at the broker. It shows the speed of the link.
    pub fn last_fetch_time(&self) -> Duration {
        self.last_fetch_time
    }

    /// Sends the next requests if no event is left, so that the brokers work while the caller processes the last one.
    pub fn prefetch(&mut self) {
        if self.ready.is_empty() {
            self.start_all();
        }
    }

    /// Cancels the requests in flight and discards the events that were not returned. Positions do not change.
    pub fn cancel(&mut self) {
        self.requests.clear();
        self.ready.clear();
        self.slots.iter_mut().for_each(|slot| slot.request = None);
    }

    /// Continues through another client of the same cluster.
    pub fn switch_client(&mut self, client: Client) {
        self.client = client;
        self.cancel();
    }

    /// Allocates no more than these partitions need on one broker, because a bridge has thousands of idle readers.
    pub(in crate::reader) fn reserve(&mut self, partitions: usize) {
        self.slots.reserve_exact(partitions);
        self.requests.reserve_exact(1);
    }

    fn start_all(&mut self) {
        let mut wanted: Vec<_> = self.slots.iter().filter(|slot| !slot.is_paused).collect();
        wanted.sort_by_key(|slot| slot.turn);
        let wanted: Vec<_> = wanted.into_iter().map(|slot| slot.key.clone()).collect();
        // The second round replaces the fetches that the first has ended.
        for _ in 0..=u8::from(self.interrupts_waits) {
            self.start(wanted.iter().map(|(topic, partition)| (&**topic, *partition, true)), FetchKind::Exclusive);
        }
    }

    /// Returns the next event that has arrived, and the position after it.
    pub(in crate::reader) fn pop(&mut self) -> Option<(BatchEvent, Position)> {
        while let Some(Ready { key, request, event, position, is_last }) = self.ready.pop_front() {
            let Some(at) = self.awaiting(&key, request) else { continue };
            let slot = &mut self.slots[at];
            (slot.position, slot.request) = (position, (!is_last).then_some(request));
            let Some(event) = event else { continue };
            if matches!(&event, BatchEvent::Batches(fetched) if !fetched.is_empty()) {
                self.counter += 1;
                slot.turn = self.counter;
            }
            return Some((event, position));
        }
        // An idle reader holds no buffer.
        self.ready = VecDeque::new();
        None
    }

    /// Returns the index of a partition that still awaits this request.
    pub(super) fn awaiting(&self, (topic, partition): &Key, request: u64) -> Option<usize> {
        self.find(topic, *partition).ok().filter(|at| self.slots[*at].request == Some(request))
    }

    pub(super) fn find(&self, topic: &str, partition: i32) -> Result<usize, usize> {
        self.slots.binary_search_by(|slot| (&*slot.key.0, slot.key.1).cmp(&(topic, partition)))
    }
}

/// Whether a read may succeed later. A deleted topic may be created again.
pub(crate) fn is_temporary(error: &ReadError) -> bool {
    error.retryable() || error.kafka_error().as_ref().is_some_and(KafkaError::metadata_stale)
}
