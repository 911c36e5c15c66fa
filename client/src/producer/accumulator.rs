//! Holds all queued records. It chooses partitions, decides which batches can be sent, and applies the responses.
//! `sender` does the I/O.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use tidemark_record::BatchBuilder;
use tokio::{sync::Semaphore, time::Instant};

use super::{
    batch::{Batch, Identity},
    config::{Acks, ProducerConfig},
    delivery::{Delivery, DeliveryGuard, Outcome},
    partitioner,
    queue::{IN_FLIGHT_MAX, Queue, Readiness},
    record::ProducerRecord,
    transaction::OpenTransaction,
    verdict::{AttemptResult, Verdict, classify},
};
use crate::{ClientError, KafkaError, ProduceError, cluster::TopicMetadata};

/// The bytes of unkeyed records that go to one partition before the next is chosen. This is Kafka's default batch size,
/// so that even a small file is spread over partitions.
const IN_A_ROW_MAX: usize = 16 * 1024;

/// A topic index and a partition number.
pub(super) type Place = (usize, i32);

#[derive(Debug)]
pub(super) struct Accumulator {
    config: Arc<ProducerConfig>,
    buffer: Arc<Semaphore>,
    topics: Vec<Topic>,
    names: BTreeMap<String, usize>,
    /// Partitions with something to send.
    active: BTreeSet<Place>,
    /// The partition with which the next request starts, so that none starves.
    cursor: Place,
    /// The producer id, once a broker has given one.
    pub(super) identity: Option<Identity>,
    /// The next transaction needs another epoch.
    pub(super) renew: bool,
    /// The open transaction.
    pub(super) transaction: Option<OpenTransaction>,
    next_ordinal: u64,
    /// Chooses the first partition for unkeyed records.
    seed: u64,
    /// Batches that are not settled, with the number of their parts.
    unsettled: BTreeMap<u64, usize>,
    /// Open batches with a lower ordinal are sent without lingering.
    flush_below: u64,
    /// New records are refused.
    pub(super) closed: bool,
    /// See [`Producer::isolate_invalid_records`](super::Producer::isolate_invalid_records).
    pub(super) isolates_invalid: bool,
    /// The error that currently keeps all batches from being sent.
    pub(super) last_error: Option<String>,
    /// The time of each broker's last acknowledgement, if `waits_while_acknowledged` is set.
    acknowledged: Option<HashMap<i32, Instant>>,
}

#[derive(Debug)]
struct Topic {
    name: String,
    partitions: i32,
    /// The partitions without a leader, which unkeyed records avoid.
    leaderless: BTreeSet<i32>,
    queues: Vec<Queue>,
    /// The partition for unkeyed records, until a batch closes or [`IN_A_ROW_MAX`] is reached.
    sticky: i32,
    /// The bytes that have gone to the sticky partition.
    in_a_row: usize,
}

/// Why a record was not queued.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum EnqueueError {
    /// The topic's partitions are not known here yet.
    UnknownTopic,
    /// The cached metadata has no such partition.
    NoSuchPartition(i32),
    /// The producer writes only in transactions, and none is open.
    NoTransaction,
    Closed,
}

/// Whether a broker can take another request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Capacity {
    /// There is no connection.
    Unconnected,
    /// The limit on requests in flight is reached.
    Full,
    /// Another request can be sent.
    Free { in_flight: usize },
}

/// A batch that is to be sent now.
#[derive(Debug)]
pub(super) struct ReadyBatch {
    pub(super) place: Place,
    pub(super) topic: Arc<TopicMetadata>,
    pub(super) batch: Batch,
    /// The batch needs an acknowledgement even with acks 0, because nothing has been written to this leader yet.
    pub(super) unproven: bool,
}

/// The sender's next actions.
#[derive(Debug, Default)]
pub(super) struct SendPlan {
    /// One request per broker.
    pub(super) requests: BTreeMap<i32, Vec<ReadyBatch>>,
    /// Topics whose leaders are needed.
    pub(super) unknown: BTreeSet<String>,
    /// Brokers that a connection is needed to.
    pub(super) unconnected: BTreeSet<i32>,
    pub(super) needs_identity: bool,
    /// Partitions that are not part of the transaction yet.
    pub(super) outside: Vec<(Place, String)>,
    /// The time of the next check if no event occurs first.
    pub(super) wake_at: Option<Instant>,
}

impl SendPlan {
    fn wake(&mut self, at: Instant) {
        self.wake_at = Some(self.wake_at.map_or(at, |wake_at| wake_at.min(at)));
    }
}

impl Accumulator {
    pub(super) fn new(config: Arc<ProducerConfig>, buffer: Arc<Semaphore>, seed: u64) -> Self {
        let acknowledged = config.waits_while_acknowledged.then(HashMap::new);
        Self {
            config,
            buffer,
            topics: Vec::new(),
            names: BTreeMap::new(),
            active: BTreeSet::new(),
            cursor: (0, 0),
            identity: None,
            renew: false,
            transaction: None,
            next_ordinal: 0,
            seed,
            unsettled: BTreeMap::new(),
            flush_below: 0,
            closed: false,
            isolates_invalid: false,
            last_error: None,
            acknowledged,
        }
    }

    /// Notes how many partitions a topic has, and which of them have no leader.
    pub(super) fn learn(&mut self, found: &TopicMetadata) {
        let partitions = i32::try_from(found.partitions.len()).unwrap_or(i32::MAX);
        let without = found.partitions.iter().filter(|partition| partition.leader.is_none());
        let leaderless = without.map(|partition| partition.partition).collect();
        if let Some(topic) = self.names.get(&found.name).and_then(|at| self.topics.get_mut(*at)) {
            (topic.partitions, topic.leaderless) = (partitions, leaderless);
            return;
        }
        self.names.insert(found.name.clone(), self.topics.len());
        let sticky = i32::try_from(self.seed % u64::from(partitions.max(1).unsigned_abs())).unwrap_or(0);
        self.topics.push(Topic {
            name: found.name.clone(),
            partitions,
            leaderless,
            queues: Vec::new(),
            sticky,
            in_a_row: 0,
        });
    }

    /// Queues a record that uses `bytes` of the buffer. Returns true if the sender must be woken.
    pub(super) fn append(
        &mut self,
        record: &ProducerRecord,
        partitions: Option<i32>,
        timestamp_ms: i64,
        bytes: usize,
    ) -> Result<(Delivery, bool), EnqueueError> {
        if self.closed {
            return Err(EnqueueError::Closed);
        }
        let transactional = self.config.transactional_id.is_some();
        if transactional && self.transaction.as_ref().is_none_or(|open| open.aborting) {
            return Err(EnqueueError::NoTransaction);
        }
        let at = *self.names.get(&record.topic).ok_or(EnqueueError::UnknownTopic)?;
        let topic = self.topics.get_mut(at).ok_or(EnqueueError::UnknownTopic)?;
        if let Some(count) = partitions.filter(|count| *count > 0) {
            (topic.partitions, topic.sticky) = (count, topic.sticky.min(count - 1));
        }
        let (partition, mut wake) = topic.choose(record, bytes, self.config.batch_bytes)?;
        let queue = topic.queue(partition);
        if queue.open.as_ref().is_some_and(|open| open.size_in_bytes + bytes > self.config.batch_bytes) {
            queue.close_open();
            wake = true;
        }
        let capacity = queue.expected_bytes().min(self.config.batch_bytes).max(bytes);
        let open = queue.open.get_or_insert_with(|| {
            wake = true;
            let builder = BatchBuilder::with_capacity(capacity)
                .compression(self.config.compression, self.config.compression_level);
            let builder = if transactional { builder.transactional() } else { builder };
            let ordinal = self.next_ordinal;
            self.next_ordinal += 1;
            self.unsettled.insert(ordinal, 1);
            self.active.insert((at, partition));
            Batch::begin(DeliveryGuard::new(Arc::clone(&self.buffer)), ordinal, builder)
        });
        open.append(record, timestamp_ms);
        Ok((open.ticket.add(partition, timestamp_ms, bytes), wake))
    }

    /// Takes the batches that can be sent now. `urgent` means that a caller is waiting for buffer space.
    pub(super) fn draw(
        &mut self,
        now: Instant,
        urgent: bool,
        topic_of: impl Fn(&str) -> Option<Arc<TopicMetadata>>,
        capacity_of: impl Fn(i32) -> Capacity,
    ) -> SendPlan {
        let mut plan = SendPlan::default();
        let mut sizes: BTreeMap<i32, usize> = BTreeMap::new();
        let mut metadata: Option<(usize, Option<Arc<TopicMetadata>>)> = None;
        let turn: Vec<Place> =
            self.active.range(self.cursor..).chain(self.active.range(..self.cursor)).copied().collect();
        for place in turn {
            let Some(topic) = self.topics.get_mut(place.0) else { continue };
            if metadata.as_ref().is_none_or(|(at, _)| *at != place.0) {
                metadata = Some((place.0, topic_of(&topic.name)));
            }
            let known = metadata.as_ref().and_then(|(_, topic)| topic.as_ref());
            let queue = topic.queue(place.1);
            let leader = known.and_then(|topic| topic.partition(place.1)).and_then(|partition| partition.leader);
            queue.leader = leader;
            if let Some(since) = queue.waits_since(self.acknowledged.as_ref()) {
                plan.wake(later(since, self.config.delivery_timeout));
            }
            let (Some(known), Some(leader)) = (known, leader) else {
                plan.unknown.insert(topic.name.clone());
                continue;
            };
            let in_flight = match capacity_of(leader) {
                Capacity::Free { in_flight } => in_flight,
                Capacity::Full => continue,
                Capacity::Unconnected => {
                    plan.unconnected.insert(leader);
                    continue;
                }
            };
            if self.config.is_idempotent() && self.identity.is_none() {
                plan.needs_identity = true;
                continue;
            }
            if self.transaction.as_ref().is_some_and(|open| !open.partitions.contains(&place)) {
                plan.outside.push((place, topic.name.clone()));
                continue;
            }
            let flushed = urgent || queue.open.as_ref().is_some_and(|open| open.ordinal < self.flush_below);
            match closing(queue, flushed, in_flight, now, &self.config) {
                Readiness::Now => queue.close_open(),
                Readiness::At(at) => plan.wake(at),
                Readiness::Later => {}
            }
            let unproven = self.config.acks == Acks::None && !queue.is_led_by(leader);
            let in_flight_max = if unproven { 1 } else { self.config.in_flight_max.clamp(1, IN_FLIGHT_MAX) };
            match queue.readiness(leader, now, in_flight_max) {
                Readiness::Now => {}
                Readiness::At(at) => {
                    plan.wake(at);
                    continue;
                }
                Readiness::Later => continue,
            }
            let size = sizes.entry(leader).or_default();
            if *size > 0 && *size + queue.front_size() > self.config.request_bytes_max {
                continue;
            }
            *size += queue.front_size();
            let producer = self.identity.filter(|_| self.config.is_idempotent());
            if let Some(batch) = queue.take(leader, producer) {
                self.cursor = (place.0, place.1 + 1);
                let drawn = ReadyBatch { place, topic: Arc::clone(known), batch, unproven };
                plan.requests.entry(leader).or_default().push(drawn);
            }
            if queue.is_idle() {
                self.active.remove(&place);
            }
        }
        plan
    }

    /// Fails the batches that exceeded the delivery timeout.
    pub(super) fn expire(&mut self, now: Instant) {
        let Some(begun) = now.checked_sub(self.config.delivery_timeout) else { return };
        let late = |place: &Place| {
            let queue = self.topics.get(place.0)?.queues.get(usize::try_from(place.1).ok()?)?;
            queue.waits_since(self.acknowledged.as_ref()).filter(|since| *since <= begun)
        };
        let late: Vec<Place> = self.active.iter().copied().filter(|place| late(place).is_some()).collect();
        for place in late {
            while let Some(batch) = self.queue(place).and_then(|queue| queue.take_expired(begun)) {
                self.give_up_late(place, batch);
            }
            if self.queue(place).is_none_or(|queue| queue.is_idle()) {
                self.active.remove(&place);
            }
        }
    }

    /// Applies the result for a batch. Returns true if the topic's metadata is stale.
    pub(super) fn on_response(
        &mut self,
        place: Place,
        mut batch: Batch,
        response: &AttemptResult,
        pause: Duration,
    ) -> bool {
        let (in_transaction, aborting) = self.transaction.as_ref().map_or((false, false), |open| (true, open.aborting));
        let Some(queue) = self.queue(place) else { return false };
        let verdict = match classify(response, &batch, queue.is_first(&batch)) {
            // Renumbering needs a new epoch, which would end the transaction.
            Verdict::Again { renumber: true, .. } if in_transaction => Verdict::GiveUp,
            Verdict::Again { .. } if aborting => Verdict::GiveUp,
            verdict => verdict,
        };
        let written_by = queue.on_response(matches!(verdict, Verdict::Written(_)));
        if let (Some(broker), Some(acknowledged)) = (written_by, &mut self.acknowledged) {
            acknowledged.insert(broker, Instant::now());
        }
        tracing::trace!(?verdict, ordinal = batch.ordinal, "received the response for a batch");
        batch.maybe_written |= response.is_silence();
        if let Some(cause) = response.cause() {
            batch.cause = cause;
        }
        match verdict {
            Verdict::Written(outcome) => self.settle(batch, outcome),
            Verdict::GiveUp if self.isolates_invalid && response.rejects_some_records(&batch) => {
                self.split(place, batch, response)
            }
            Verdict::GiveUp => self.give_up(place, batch, response),
            Verdict::Split => self.split(place, batch, response),
            Verdict::Again { renumber, forget } => {
                if renumber && let Some(queue) = self.queue(place) {
                    queue.renumber();
                }
                if forget {
                    self.identity = None;
                    self.queue(place).into_iter().for_each(Queue::forget_identity);
                }
                batch.not_before = Some(later(Instant::now(), if renumber { Duration::ZERO } else { pause }));
                self.put_back(place, batch);
            }
        }
        response.metadata_stale()
    }

    fn put_back(&mut self, place: Place, batch: Batch) {
        if let Some(queue) = self.queue(place) {
            queue.put_back(batch);
            self.active.insert(place);
        }
    }

    /// Splits a rejected batch into two halves.
    fn split(&mut self, place: Place, batch: Batch, response: &AttemptResult) {
        match batch.split(self.config.compression, self.config.compression_level) {
            Ok((first, second)) => {
                *self.unsettled.entry(first.ordinal).or_insert(1) += 1;
                self.put_back(place, first);
                self.put_back(place, second);
            }
            Err(batch) => self.give_up(place, *batch, response),
        }
    }

    fn give_up(&mut self, place: Place, batch: Batch, response: &AttemptResult) {
        let topic = self.topics.get(place.0).map(|topic| topic.name.clone()).unwrap_or_default();
        if let Some(queue) = self.queue(place) {
            queue.given_up(&batch);
        }
        let outcome = response.refusal(topic, place.1, batch.maybe_written);
        self.settle(batch, outcome);
    }

    fn give_up_late(&mut self, place: Place, batch: Batch) {
        if let Some(queue) = self.queue(place) {
            queue.given_up(&batch);
        }
        let untried = batch.attempts == 0;
        let cause = self.last_error.clone().filter(|_| untried).unwrap_or_else(|| batch.cause.clone());
        let error = ProduceError::Timeout {
            topic: self.topics.get(place.0).map(|topic| topic.name.clone()).unwrap_or_default(),
            partition: place.1,
            after: self.config.delivery_timeout,
            cause,
            maybe_written: batch.maybe_written,
        };
        self.settle(batch, Outcome::Failed(error));
    }

    /// Fails the queued batches of one topic or of all. Batches in flight are not affected.
    pub(super) fn give_up_queued(&mut self, topic: Option<&str>, error: &ClientError) {
        let is_selected =
            |at: usize| topic.is_none_or(|topic| self.topics.get(at).is_some_and(|found| found.name == topic));
        let places: Vec<Place> = self.active.iter().copied().filter(|(at, _)| is_selected(*at)).collect();
        let now = Instant::now();
        for place in places {
            while let Some(batch) = self.queue(place).and_then(|queue| queue.take_expired(now)) {
                // `ProduceError::Client` promises that nothing was written.
                let failure = match batch.maybe_written {
                    false => ProduceError::Client(error.clone()),
                    true => ProduceError::Refused {
                        topic: self.topics.get(place.0).map(|topic| topic.name.clone()).unwrap_or_default(),
                        partition: place.1,
                        error: error.kafka_error().cloned().unwrap_or_else(|| {
                            KafkaError::new(KafkaError::UNKNOWN_SERVER_ERROR).with_message(Some(error.to_string()))
                        }),
                        maybe_written: true,
                    },
                };
                self.settle(batch, Outcome::Failed(failure));
            }
            self.active.remove(&place);
        }
    }

    fn settle(&mut self, batch: Batch, outcome: Outcome) {
        if let Some(parts) = self.unsettled.get_mut(&batch.ordinal) {
            *parts -= 1;
            if *parts == 0 {
                self.unsettled.remove(&batch.ordinal);
            }
        }
        if let (Some(open), Outcome::Failed(error) | Outcome::RecordsRefused { error, .. }) =
            (&mut self.transaction, &outcome)
        {
            open.failure.get_or_insert_with(|| error.clone());
        }
        batch.ticket.settle(outcome);
    }

    /// Switches to a new producer id or epoch. The queues must be empty.
    pub(super) fn renew(&mut self, identity: Identity) {
        (self.identity, self.renew) = (Some(identity), false);
        self.topics.iter_mut().flat_map(|topic| &mut topic.queues).for_each(Queue::restart);
    }

    /// Whether an AddPartitionsToTxn request is in flight.
    pub(super) fn is_adding(&self) -> bool {
        self.transaction.as_ref().is_some_and(|open| open.adding)
    }

    /// Ends the linger of all open batches, and returns an ordinal above all of them.
    pub(super) fn flush(&mut self) -> u64 {
        self.flush_below = self.next_ordinal;
        self.next_ordinal
    }

    /// Whether all batches below an ordinal are settled.
    pub(super) fn is_settled_below(&self, ordinal: u64) -> bool {
        self.unsettled.first_key_value().is_none_or(|(first, _)| *first >= ordinal)
    }

    /// Topics with something to send.
    pub(super) fn active_topics(&self) -> BTreeSet<String> {
        self.active.iter().filter_map(|(at, _)| self.topics.get(*at)).map(|topic| topic.name.clone()).collect()
    }

    /// Requires a new acknowledgement before the broker is trusted as a leader.
    pub(super) fn distrust_leader(&mut self, broker: i32) {
        self.topics.iter_mut().flat_map(|topic| &mut topic.queues).for_each(|queue| queue.distrust_leader(broker));
    }

    fn queue(&mut self, place: Place) -> Option<&mut Queue> {
        self.topics.get_mut(place.0).map(|topic| topic.queue(place.1))
    }
}

impl Topic {
    /// Chooses the partition of a record. The flag is true if the previous batch was closed.
    fn choose(
        &mut self,
        record: &ProducerRecord,
        bytes: usize,
        batch_bytes: usize,
    ) -> Result<(i32, bool), EnqueueError> {
        if let Some(partition) = record.partition {
            let known = (0..self.partitions).contains(&partition);
            return if known { Ok((partition, false)) } else { Err(EnqueueError::NoSuchPartition(self.partitions)) };
        }
        if let Some(key) = &record.key {
            return Ok((partitioner::by_key(key, self.partitions), false));
        }
        let in_a_row = self.in_a_row + bytes;
        let queue = self.queue(self.sticky);
        let fits = queue.open.as_ref().map(|open| open.size_in_bytes + bytes <= batch_bytes);
        if fits == Some(true) && in_a_row <= IN_A_ROW_MAX {
            self.in_a_row = in_a_row;
            return Ok((self.sticky, false));
        }
        let is_full = fits == Some(false);
        if is_full {
            queue.close_open();
        }
        self.in_a_row = bytes;
        let next = |after: i32| (after + 1) % self.partitions.max(1);
        let turn = std::iter::successors(Some(next(self.sticky)), |last| Some(next(*last)));
        let mut turn = turn.take(self.partitions.max(1).unsigned_abs() as usize);
        self.sticky = turn.find(|partition| !self.leaderless.contains(partition)).unwrap_or(next(self.sticky));
        Ok((self.sticky, is_full))
    }

    /// The queue of a partition, which is known to exist.
    fn queue(&mut self, partition: i32) -> &mut Queue {
        let at = usize::try_from(partition).unwrap_or(0);
        if self.queues.len() <= at {
            self.queues.resize_with(at + 1, Queue::default);
        }
        &mut self.queues[at]
    }
}

/// Whether the open batch is closed now: after a flush, after its linger, or without linger when no request is in
/// flight.
fn closing(queue: &Queue, flushed: bool, in_flight: usize, now: Instant, config: &ProducerConfig) -> Readiness {
    let Some(open) = queue.open.as_ref().filter(|_| !queue.has_ready()) else { return Readiness::Later };
    let lingered = later(open.begun, config.linger);
    match (flushed, config.linger.is_zero()) {
        (true, _) => Readiness::Now,
        (false, true) if in_flight == 0 => Readiness::Now,
        (false, true) => Readiness::Later,
        (false, false) if lingered <= now => Readiness::Now,
        (false, false) => Readiness::At(lingered),
    }
}

fn later(from: Instant, wait: Duration) -> Instant {
    from.checked_add(wait).unwrap_or_else(|| crate::retry::after(Duration::MAX))
}
