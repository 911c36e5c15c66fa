//! The producer's background task. It takes work from the accumulator, sends the requests and reports the responses. It
//! ends when the producer is closed and all batches are settled, and it sets a timer only while records are queued.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque, btree_map::Entry},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use kafka_protocol::{
    messages::{
        InitProducerIdRequest, ProduceRequest, ProduceResponse, TopicName,
        produce_request::{PartitionProduceData, TopicProduceData},
        produce_response::PartitionProduceResponse,
    },
    protocol::StrBytes,
};
use tokio::time::{Instant, sleep_until};

use super::{
    Acks,
    accumulator::{Capacity, Place, ReadyBatch, SendPlan},
    batch::Identity,
    producer::Shared,
    queue::IN_FLIGHT_MAX,
    transaction::Transactional,
    verdict::AttemptResult,
};
use crate::{
    ClientError, KafkaError,
    cluster::{Cluster, Creation, Purpose},
    connection::{Connection, Reply, direct::DirectRequest},
    error::Subject,
    retry::after,
    wire::{Call, direct::Write},
};

/// If a connection attempt hangs this long, the leaders are refreshed, because the broker may have lost its partitions.
const REFRESH_LEADERS_AFTER: Duration = Duration::from_secs(1);

/// The completion of an operation that the task started.
enum Event {
    /// A connection attempt finished.
    Connected(i32, Result<Connection, ClientError>),
    /// A Produce request finished.
    Answered(i32, Vec<ReadyBatch>, Result<Option<ProduceResponse>, ClientError>),
    /// A Metadata request finished.
    Described(String, Result<Arc<crate::cluster::TopicMetadata>, ClientError>),
    /// An AddPartitionsToTxn request finished.
    Added(Vec<Place>, Result<(), ClientError>),
    /// An InitProducerId request finished.
    Identified(Result<Identity, ClientError>),
}

/// The connection to a broker.
#[derive(Default)]
struct Link {
    connection: Option<Connection>,
    in_flight: usize,
}

type DirectProduce = (i32, Vec<ReadyBatch>, DirectRequest<ProduceRequest>);

async fn next_answer(requests: &mut VecDeque<DirectProduce>) -> Option<Event> {
    let response = requests.front_mut()?.2.response.as_mut().await;
    requests.pop_front().map(|(broker, batches, _)| Event::Answered(broker, batches, response))
}

struct Sender {
    shared: Arc<Shared>,
    links: HashMap<i32, Link>,
    /// The requests to the broker in this process, each with that broker's id. They finish in this order.
    direct: VecDeque<DirectProduce>,
    events: FuturesUnordered<BoxFuture<'static, Event>>,
    /// The start of each connection attempt, or the last metadata refresh that it caused.
    connecting: BTreeMap<i32, Instant>,
    describing: BTreeSet<String>,
    identifying: bool,
    /// The number of consecutive failures to connect, to fetch metadata or to get a producer id.
    failures: u32,
    in_flight_max: usize,
}

/// Runs until the producer is closed and every batch has a result.
pub(super) async fn run(shared: Arc<Shared>) {
    let in_flight_max = shared.config.in_flight_max.clamp(1, IN_FLIGHT_MAX);
    let in_flight_max = in_flight_max.min(shared.cluster.config.in_flight_max.max(1));
    let mut sender = Sender {
        shared,
        links: HashMap::new(),
        direct: VecDeque::new(),
        events: FuturesUnordered::new(),
        connecting: BTreeMap::new(),
        describing: BTreeSet::new(),
        identifying: false,
        failures: 0,
        in_flight_max,
    };
    loop {
        let wake_at = sender.act();
        if sender.is_done() {
            break;
        }
        tokio::select! {
            Some(event) = sender.events.next(), if !sender.events.is_empty() => sender.on(event),
            Some(event) = next_answer(&mut sender.direct) => sender.on(event),
            () = sender.shared.work.notified() => {}
            () = sleep_until(wake_at.unwrap_or_else(Instant::now)), if wake_at.is_some() => {}
        }
    }
    for connection in sender.links.into_values().filter_map(|link| link.connection) {
        sender.shared.cluster.give_back(Purpose::Produce, connection);
    }
}

impl Sender {
    fn is_done(&self) -> bool {
        let accumulator = self.shared.accumulator();
        accumulator.closed && accumulator.is_settled_below(u64::MAX) && !accumulator.is_adding()
    }

    /// Starts all possible work and returns the time of the next check.
    fn act(&mut self) -> Option<Instant> {
        loop {
            let plan = self.draw();
            let idle = plan.requests.is_empty();
            self.prepare(&plan);
            let refresh_at = self.refresh_if_stalled(&plan);
            for (broker, batches) in plan.requests {
                self.send(broker, batches);
            }
            if idle {
                return [plan.wake_at, refresh_at].into_iter().flatten().min();
            }
        }
    }

    fn draw(&self) -> SendPlan {
        let now = Instant::now();
        let urgent = self.shared.waiting.load(Ordering::Relaxed) > 0;
        let mut accumulator = self.shared.accumulator();
        accumulator.expire(now);
        self.shared.settled.notify_waiters();
        let cluster = &self.shared.cluster;
        accumulator.draw(now, urgent, |topic| cluster.cached(topic), |broker| self.capacity(broker))
    }

    fn capacity(&self, broker: i32) -> Capacity {
        if self.shared.cluster.is_direct(broker) {
            let in_flight = self.direct.len();
            let is_free = in_flight < self.in_flight_max && self.direct.back().is_none_or(|(.., last)| last.is_placed);
            return if is_free { Capacity::Free { in_flight } } else { Capacity::Full };
        }
        let open = |link: &&Link| link.connection.as_ref().is_some_and(|connection| !connection.is_closed());
        match self.links.get(&broker).filter(open) {
            None => Capacity::Unconnected,
            Some(link) if link.in_flight >= self.in_flight_max => Capacity::Full,
            Some(link) => Capacity::Free { in_flight: link.in_flight },
        }
    }

    /// Starts the lookups and connections that batches are waiting for, after a backoff if the last one failed.
    fn prepare(&mut self, plan: &SendPlan) {
        let not_before = (self.failures > 0).then(|| after(self.shared.cluster.pause(self.failures)));
        for &broker in &plan.unconnected {
            if let Entry::Vacant(vacant) = self.connecting.entry(broker) {
                vacant.insert(Instant::now());
                let cluster = Arc::clone(&self.shared.cluster);
                self.start(not_before, async move {
                    Event::Connected(broker, cluster.lend(broker, Purpose::Produce).await)
                });
            }
        }
        for topic in &plan.unknown {
            if self.describing.insert(topic.clone()) {
                let (cluster, topic) = (Arc::clone(&self.shared.cluster), topic.clone());
                self.start(not_before, async move {
                    let described = cluster.fetch_topic(&topic, Creation::Allowed).await;
                    Event::Described(topic, described)
                });
            }
        }
        if plan.needs_identity && !self.identifying {
            self.identifying = true;
            let cluster = Arc::clone(&self.shared.cluster);
            self.start(not_before, async move { Event::Identified(identify(&cluster).await) });
        }
        if !plan.outside.is_empty() {
            self.add(not_before, &plan.outside);
        }
    }

    /// Adds partitions to the transaction before their first write.
    fn add(&self, not_before: Option<Instant>, outside: &[(Place, String)]) {
        let mut accumulator = self.shared.accumulator();
        let identity = accumulator.identity;
        let (Some(open), Some(identity)) = (&mut accumulator.transaction, identity) else { return };
        if std::mem::replace(&mut open.adding, true) {
            return;
        }
        open.begun = true;
        drop(accumulator);
        let (places, names): (Vec<_>, Vec<_>) =
            outside.iter().map(|(place, topic)| (*place, (topic.clone(), place.1))).unzip();
        let shared = Arc::clone(&self.shared);
        self.start(not_before, async move {
            let added = match &shared.transactional {
                Some(transactional) => transactional.add(identity, &names).await,
                None => Ok(()),
            };
            Event::Added(places, added)
        });
    }

    /// Refreshes the leaders while a connection attempt hangs, and returns when that is next due.
    fn refresh_if_stalled(&mut self, plan: &SendPlan) -> Option<Instant> {
        let now = Instant::now();
        let mut next = None;
        for (broker, since) in &mut self.connecting {
            if !plan.unconnected.contains(broker) {
                continue;
            }
            if now >= *since + REFRESH_LEADERS_AFTER {
                *since = now;
                let topics = self.shared.accumulator().active_topics();
                topics.iter().for_each(|topic| self.shared.cluster.invalidate(topic));
            }
            let due = *since + REFRESH_LEADERS_AFTER;
            next = Some(next.map_or(due, |next: Instant| next.min(due)));
        }
        next
    }

    fn start(&self, not_before: Option<Instant>, event: impl Future<Output = Event> + Send + 'static) {
        self.events.push(Box::pin(async move {
            if let Some(not_before) = not_before {
                sleep_until(not_before).await;
            }
            event.await
        }));
    }

    /// Starts a request. Requests to one broker are started in the order in which their batches were drawn.
    fn send(&mut self, broker: i32, mut batches: Vec<ReadyBatch>) {
        let unproven = batches.iter().any(|drawn| drawn.unproven);
        let acks = if unproven { Acks::Leader } else { self.shared.config.acks };
        let wait_max = self.shared.cluster.config.request_timeout;

        let transactional_id = self.shared.transactional.as_ref().map(Transactional::id);
        // Later versions add partitions to the transaction implicitly (KIP-890).
        let version_max = if transactional_id.is_some() { 11 } else { ProduceRequest::VERSION_MAX };
        let request =
            request(&mut batches, acks, wait_max).map(|request| request.with_transactional_id(transactional_id));
        let request = match (self.shared.cluster.direct(broker), request) {
            (Some(direct), Ok(request)) => {
                return self.direct.push_back((broker, batches, direct.start(version_max, Write::Produce(request))));
            }
            (_, request) => request,
        };
        let link = self.links.entry(broker).or_default();
        link.in_flight += 1;
        let started = request.and_then(|request| {
            let lost = || ClientError::Disconnected { address: format!("broker {broker}"), cause: String::new() };
            let connection = link.connection.as_ref().ok_or_else(lost)?;
            let reply = if acks == Acks::None { Reply::None } else { Reply::Frame };
            connection.start(reply, version_max, |_| request)
        });
        let silent = acks == Acks::None;
        self.events.push(Box::pin(async move {
            let response = match started {
                Ok(started) if silent => started.written(wait_max).await.map(|()| None),
                Ok(started) => started.response(wait_max).await.map(Some),
                Err(error) => Err(error),
            };
            Event::Answered(broker, batches, response)
        }));
    }

    fn on(&mut self, event: Event) {
        match event {
            Event::Connected(broker, result) => {
                self.connecting.remove(&broker);
                self.fail_if_permanent(None, result.as_ref().err().filter(|error| error.is_login_failure()));
                let result = result.map(|connection| {
                    self.shared.accumulator().distrust_leader(broker);
                    // Requests in flight on the old connection fail by themselves.
                    self.links.entry(broker).or_default().connection = Some(connection);
                });
                if self.record_result(result).is_none() {
                    let topics = self.shared.accumulator().active_topics();
                    topics.iter().for_each(|topic| self.shared.cluster.invalidate(topic));
                }
            }
            Event::Described(topic, result) => {
                self.describing.remove(&topic);
                self.fail_if_permanent(Some(&topic), result.as_ref().err());
                // Unkeyed records go to partitions that have a leader.
                result.iter().for_each(|found| self.shared.accumulator().learn(found));
                self.record_result(result.and_then(|found| require_leaders(&found)));
            }
            Event::Added(places, result) => {
                self.fail_if_permanent(None, result.as_ref().err());
                let added = self.record_result(result).map(|()| places);
                if let Some(open) = &mut self.shared.accumulator().transaction {
                    open.adding = false;
                    open.partitions.extend(added.into_iter().flatten());
                }
            }
            Event::Identified(result) => {
                self.identifying = false;
                self.fail_if_permanent(None, result.as_ref().err());
                if let Some(identity) = self.record_result(result) {
                    self.shared.accumulator().identity = Some(identity);
                }
            }
            Event::Answered(broker, batches, response) => self.on_response(broker, batches, response),
        }
    }

    /// After a permanent error, fails the queued records of one topic or of all.
    fn fail_if_permanent(&self, topic: Option<&str>, error: Option<&ClientError>) {
        if let Some(error) = error.filter(|error| !error.retryable()) {
            self.shared.accumulator().give_up_queued(topic, error);
        }
    }

    /// Counts consecutive failures, and keeps the last error for records that time out.
    fn record_result<T>(&mut self, result: Result<T, ClientError>) -> Option<T> {
        let last_error = result.as_ref().err().map(ToString::to_string);
        self.failures = if last_error.is_some() { self.failures.saturating_add(1) } else { 0 };
        self.shared.accumulator().last_error = last_error;
        result.ok()
    }

    fn on_response(
        &mut self,
        broker: i32,
        batches: Vec<ReadyBatch>,
        response: Result<Option<ProduceResponse>, ClientError>,
    ) {
        if let Some(link) = self.links.get_mut(&broker) {
            link.in_flight = link.in_flight.saturating_sub(1);
        }
        if let Err(error) = &response {
            tracing::debug!(broker, %error, "a produce request failed");
        }
        let mut responses = PartitionResponses::new(response);
        responses.without_offsets = self.shared.config.acks == Acks::None;
        let mut accumulator = self.shared.accumulator();
        for ReadyBatch { place, topic, batch, .. } in batches {
            let pause = self.shared.cluster.pause(batch.attempts);
            let response = responses.take(&topic.name, topic.id.unwrap_or_default(), place.1);
            if accumulator.on_response(place, batch, &response, pause) {
                self.shared.cluster.invalidate(&topic.name);
            }
        }
        drop(accumulator);
        self.shared.settled.notify_waiters();
    }
}

/// Returns an error, which causes a backoff, if any partition lacks a leader. The other partitions continue meanwhile.
fn require_leaders(topic: &crate::cluster::TopicMetadata) -> Result<(), ClientError> {
    if topic.partitions.iter().all(|partition| partition.leader.is_some()) {
        return Ok(());
    }
    let missing = KafkaError::new(KafkaError::LEADER_NOT_AVAILABLE);
    Err(ClientError::kafka(Subject::Topic(topic.name.clone()), missing))
}

/// Requests a producer id from any broker.
pub(super) async fn identify(cluster: &Cluster) -> Result<Identity, ClientError> {
    let request =
        |_| InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(i32::MAX);
    let response = cluster.any().await?.call(request).await?;
    match KafkaError::from_code(response.error_code) {
        None => Ok(Identity { id: response.producer_id.0, epoch: response.producer_epoch }),
        Some(error) => Err(ClientError::kafka(Subject::Cluster, error)),
    }
}

fn request(batches: &mut [ReadyBatch], acks: Acks, wait_max: Duration) -> Result<ProduceRequest, ClientError> {
    let mut topics: BTreeMap<usize, TopicProduceData> = BTreeMap::new();
    for ReadyBatch { place, topic, batch, .. } in batches {
        let records = batch.bytes().map_err(ClientError::Invalid)?;
        let data = topics.entry(place.0).or_insert_with(|| {
            TopicProduceData::default()
                .with_name(TopicName(StrBytes::from_string(topic.name.clone())))
                .with_topic_id(topic.id.unwrap_or_default())
        });
        data.partition_data.push(PartitionProduceData::default().with_index(place.1).with_records(Some(records)));
    }
    let acks = match acks {
        Acks::None => 0,
        Acks::Leader => 1,
        Acks::All => -1,
    };
    Ok(ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(i32::try_from(wait_max.as_millis()).unwrap_or(i32::MAX))
        .with_topic_data(topics.into_values().collect()))
}

/// The results of a Produce request by partition. Newer versions identify a topic by its id.
struct PartitionResponses {
    failure: Option<ClientError>,
    /// The request had acks 0.
    silent: bool,
    /// Offsets are hidden, because with acks 0 only some batches are acknowledged.
    without_offsets: bool,
    partitions: HashMap<(StrBytes, uuid::Uuid, i32), PartitionProduceResponse>,
}

impl PartitionResponses {
    fn new(result: Result<Option<ProduceResponse>, ClientError>) -> Self {
        let (silent, response, failure) = match result {
            Ok(response) => (response.is_none(), response, None),
            Err(error) => (false, None, Some(error)),
        };
        let topics = response.into_iter().flat_map(|response| response.responses);
        let partitions = topics.flat_map(|topic| {
            let (name, id) = (topic.name.0, topic.topic_id);
            topic.partition_responses.into_iter().map(move |result| ((name.clone(), id, result.index), result))
        });
        Self { failure, silent, without_offsets: false, partitions: partitions.collect() }
    }

    fn take(&mut self, name: &str, id: uuid::Uuid, partition: i32) -> AttemptResult {
        if let Some(failure) = &self.failure {
            return AttemptResult::Failed(failure.clone());
        }
        if self.silent {
            return AttemptResult::Written { base_offset: None, log_append_time_ms: None };
        }
        let name = StrBytes::from_string(name.to_owned());
        let by_name = self.partitions.remove(&(name, uuid::Uuid::nil(), partition));
        let response = by_name.or_else(|| self.partitions.remove(&(StrBytes::new(), id, partition)));
        let response =
            response.map(|response| if self.without_offsets { response.with_base_offset(-1) } else { response });
        response.map_or_else(
            || {
                let error = KafkaError::new(KafkaError::UNKNOWN_SERVER_ERROR);
                let error = error.with_message(Some("the response omits the partition"));
                AttemptResult::Refused { error, records: Vec::new() }
            },
            read,
        )
    }
}

fn read(response: PartitionProduceResponse) -> AttemptResult {
    match KafkaError::from_code(response.error_code) {
        None => AttemptResult::Written {
            base_offset: Some(response.base_offset).filter(|offset| *offset >= 0),
            log_append_time_ms: Some(response.log_append_time_ms).filter(|time| *time >= 0),
        },
        Some(error) => {
            let records = response.record_errors.into_iter().filter_map(|record| {
                let index = u32::try_from(record.batch_index).ok()?;
                Some((index, record.batch_index_error_message.map(|words| words.to_string()).unwrap_or_default()))
            });
            let message = response.error_message.map(|message| message.to_string());
            AttemptResult::Refused { error: error.with_message(message), records: records.collect() }
        }
    }
}
