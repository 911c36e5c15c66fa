//! Fetch (KIP-74 limits, KIP-227 sessions, KIP-320 epochs, KIP-392 followers, KIP-516 topic ids, KIP-951 leaders):
//! reads the requested partitions, and waits for a notification while there are fewer than `min_bytes`.
//!
//! Records are sent as ranges of segment files. `fetch_session` tracks sessions, and `envelope` encodes the response. A
//! waiting fetch holds only the timer of its deadline, and is dropped with its connection.

mod envelope;
mod preferred;
mod read;

pub(in crate::api) use read::RESPONSE_BYTES_MAX;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use kafka_protocol::{
    error::ResponseError,
    messages::{
        FetchRequest,
        fetch_request::{FetchPartition, FetchTopic},
    },
};
use tidemark_wire::shape::{Field, Kind, Shape, field};
use tokio::time::Instant;
use uuid::Uuid;

use self::{
    envelope::{Envelope, NODE_ENDPOINTS_SINCE, PartitionResult, TOPIC_IDS_SINCE},
    read::{FOLLOWERS_SINCE, Limits, Read, Source, read, refused},
};
use crate::{
    api::{
        context::RequestContext,
        fetch_session::{OpenFetch, ReportedState, RequestedPartition, SessionRequest, TopicKey},
        reply::{HandlerAction, Reply},
        throttle::raise_field,
        topic::{Endpoint, brokers},
    },
    metadata::Operation,
    partition::FetchWaiter,
    quota::QuotaKind,
    remote::DOWNLOAD_WAIT,
};

/// The request, version 4 and later.
pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 12,
    fields: &[
        field("cluster_id", Kind::String).since(12).nullable_since(12).tagged(0),
        field("replica_id", Kind::Int32).until(14),
        field("replica_state", Kind::Struct(REPLICA_STATE)).since(15).tagged(1),
        field("max_wait_ms", Kind::Int32),
        field("min_bytes", Kind::Int32),
        field("max_bytes", Kind::Int32),
        field("isolation_level", Kind::Int8),
        field("session_id", Kind::Int32).since(7),
        field("session_epoch", Kind::Int32).since(7),
        field(
            "topics",
            Kind::Array(&[
                field("topic", Kind::String).until(12),
                field("topic_id", Kind::Uuid).since(13),
                field("partitions", Kind::Array(PARTITION)),
            ]),
        ),
        field(
            "forgotten_topics_data",
            Kind::Array(&[
                field("topic", Kind::String).until(12),
                field("topic_id", Kind::Uuid).since(13),
                field("partitions", Kind::List(&Kind::Int32)),
            ]),
        )
        .since(7),
        field("rack_id", Kind::String).since(11),
    ],
};

static REPLICA_STATE: &[Field] = &[field("replica_id", Kind::Int32), field("replica_epoch", Kind::Int64)];
static PARTITION: &[Field] = &[
    field("partition", Kind::Int32),
    field("current_leader_epoch", Kind::Int32).since(9),
    field("fetch_offset", Kind::Int64),
    field("last_fetched_epoch", Kind::Int32).since(12),
    field("log_start_offset", Kind::Int64).since(5),
    field("partition_max_bytes", Kind::Int32),
    field("replica_directory_id", Kind::Uuid).since(17).tagged(0),
    field("high_watermark", Kind::Int64).since(18).tagged(1),
];

/// The first version with the replica id in a tagged field.
const REPLICA_STATE_SINCE: i16 = 15;
/// The longest wait. The protocol allows 24 days, which is too long to keep a fetch for a client that has vanished.
pub(in crate::api) const WAIT_MAX: Duration = Duration::from_secs(600);
/// An error of the store is held back this long, because clients retry at once.
const STORE_ERROR_DELAY: Duration = Duration::from_millis(500);
/// A request with more unknown partitions does not wait, because a client can invent any number of them and they would
/// stay in memory.
pub(super) const UNKNOWN_HELD_MAX: usize = 1000;

/// Reads immediately, and waits only if there is too little data and the request allows it.
pub(in crate::api) fn handle(context: &RequestContext, mut request: FetchRequest) -> HandlerAction {
    let version = context.version;
    let by_id = version >= TOPIC_IDS_SINCE;
    let wanted = wanted(&request, by_id);
    if !matches!(request.isolation_level, 0 | 1) {
        return undefined_isolation(&wanted, version);
    }
    let now = Instant::now();
    let session = SessionRequest { id: request.session_id, epoch: request.session_epoch, by_id };
    let open = match context.broker.fetch_sessions.open(session, wanted, &forgotten(&request, by_id), now) {
        Ok(open) => open,
        Err(error) => return HandlerAction::Ready(session_error(error, version)),
    };
    let throttle_ms = context.throttle_ms(QuotaKind::Fetch);
    if throttle_ms > 0 {
        let empty =
            Envelope { error: None, session_id: open.established_session_id(), partitions: &[], endpoints: &[] };
        return HandlerAction::Ready(throttled(empty.encode(version), throttle_ms));
    }
    request.max_bytes = request.max_bytes.min(context.fetch_bytes_max());
    let replica_id = if version >= REPLICA_STATE_SINCE { request.replica_state.replica_id } else { request.replica_id };
    let image = context.broker.controller.image();
    let near = context.broker.config.rack_aware && version >= FOLLOWERS_SINCE && !request.rack_id.is_empty();
    let requester = (replica_id.0, near.then_some(&*request.rack_id));
    let sources =
        by_topic(&open.wanted).flat_map(|wanted| Source::of_topic(context, &image, wanted, requester)).collect();
    let limits = Limits::of(&request, version);
    let fetch = Fetch { context: context.clone(), open, sources, limits };
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(WAIT_MAX);
    HandlerAction::now_or_exclusive(async move {
        let read = fetch.read().await;
        if wait.is_zero() || fetch.is_enough(&read) {
            let read = if read.downloads.is_empty() { read } else { Box::pin(fetch.await_store(read)).await };
            return Ok(fetch.response(&read));
        }
        fetch.wait(read, now + wait).await
    })
}

/// Splits the partitions into runs of one topic, so that each needs only one lookup and one check of the permission.
fn by_topic(wanted: &[RequestedPartition]) -> impl Iterator<Item = &[RequestedPartition]> {
    wanted.chunk_by(|one, next| (&one.topic, &one.known_name) == (&next.topic, &next.known_name))
}

fn wanted(request: &FetchRequest, by_id: bool) -> Vec<RequestedPartition> {
    let mut all = Vec::with_capacity(request.topics.iter().map(|topic| topic.partitions.len()).sum());
    for FetchTopic { topic, topic_id, partitions, .. } in &request.topics {
        let topic = key(topic, *topic_id, by_id);
        all.extend(partitions.iter().map(|partition: &FetchPartition| RequestedPartition {
            topic: topic.clone(),
            known_name: None,
            partition: partition.partition,
            fetch_offset: partition.fetch_offset,
            max_bytes: partition.partition_max_bytes,
            current_leader_epoch: partition.current_leader_epoch,
            last_fetched_epoch: partition.last_fetched_epoch,
        }));
    }
    without_repeats(all)
}

/// Removes duplicate partitions. As in Kafka, the last entry applies, at the position of the first.
fn without_repeats(all: Vec<RequestedPartition>) -> Vec<RequestedPartition> {
    if all.len() < 2 || !has_repeats(&all) {
        return all;
    }
    let mut places = HashMap::new();
    let mut once: Vec<RequestedPartition> = Vec::new();
    for wanted in all {
        let place = *places.entry((wanted.topic.clone(), wanted.partition)).or_insert(once.len());
        match once.get_mut(place) {
            Some(earlier) => *earlier = wanted,
            None => once.push(wanted),
        }
    }
    once
}

fn has_repeats(all: &[RequestedPartition]) -> bool {
    let mut seen = HashSet::with_capacity(all.len());
    !all.iter().all(|wanted| seen.insert((&wanted.topic, wanted.partition)))
}

fn forgotten(request: &FetchRequest, by_id: bool) -> Vec<(TopicKey, i32)> {
    let mut all = Vec::new();
    for topic in &request.forgotten_topics_data {
        let key = key(&topic.topic, topic.topic_id, by_id);
        all.extend(topic.partitions.iter().map(|partition| (key.clone(), *partition)));
    }
    all
}

/// Names are copied: a session must not keep a request's frame alive.
fn key(name: &str, id: Uuid, by_id: bool) -> TopicKey {
    if by_id { TopicKey::Id(id) } else { TopicKey::Name(Arc::from(name)) }
}

fn throttled(mut reply: Reply, throttle_ms: i32) -> Reply {
    raise_field(&mut reply, Some(0), throttle_ms);
    reply
}

fn session_error(error: ResponseError, version: i16) -> Reply {
    Envelope { error: Some(error), session_id: 0, partitions: &[], endpoints: &[] }.encode(version)
}

/// The response to an invalid isolation level. Kafka reports its error for the request and for each partition.
fn undefined_isolation(wanted: &[RequestedPartition], version: i16) -> HandlerAction {
    let error = ResponseError::UnknownServerError;
    let responses: Vec<_> = wanted.iter().map(|wanted| refused(wanted, error, Some(Vec::new()))).collect();
    let partitions: Vec<_> = responses.iter().collect();
    let envelope = Envelope { error: Some(error), session_id: 0, partitions: &partitions, endpoints: &[] };
    HandlerAction::Ready(envelope.encode(version))
}

/// A fetch whose partitions have been looked up.
struct Fetch {
    context: RequestContext,
    open: OpenFetch,
    /// One source for each requested partition, in the same order.
    sources: Vec<Source>,
    limits: Limits,
}

impl Fetch {
    async fn read(&self) -> Read {
        read(&self.context, &self.limits, &self.open.wanted, &self.sources).await
    }

    /// As in Kafka's `ReplicaManager.fetchMessages`, an unknown partition does not end the wait for the others.
    fn is_enough(&self, read: &Read) -> bool {
        let unknown = self.sources.iter().filter(|source| matches!(source, Source::Unknown(_))).count();
        let not_held = unknown == self.sources.len() || unknown > UNKNOWN_HELD_MAX;
        read.ends_wait || not_held || read.bytes >= self.limits.min_bytes
    }

    /// Waits for the store although the client does not wait for new records. Such a client may take a response without
    /// any batch for the end of the log or for a gap, so it gets a batch or an error.
    async fn await_store(&self, mut read: Read) -> Read {
        let deadline = Instant::now() + DOWNLOAD_WAIT;
        while read.bytes == 0 && !read.downloads.is_empty() {
            if tokio::time::timeout_at(deadline, any_download(&read)).await.is_ok() && Instant::now() < deadline {
                read = self.read().await;
                continue;
            }
            for (place, _) in read.downloads.drain(..) {
                read.responses[place] = read::store_error(&self.context, &self.open.wanted[place]);
            }
        }
        read
    }

    async fn wait(mut self, mut read: Read, mut deadline: Instant) -> Result<Reply, String> {
        loop {
            if read.has_store_failed {
                deadline = deadline.min(Instant::now() + STORE_ERROR_DELAY);
            }
            let waiter = FetchWaiter::new(self.limits.min_bytes.saturating_sub(read.bytes));
            for (source, response) in self.sources.iter().zip(&read.responses) {
                // An error of the store has no high watermark, so a watch would end at once.
                if let (Source::Here(partition), None) = (source, response.error) {
                    let held_back = self.limits.read_committed && response.last_stable_offset < response.high_watermark;
                    if held_back {
                        partition.watch_markers(&waiter, response.high_watermark);
                        continue;
                    }
                    partition.watch(&waiter, response.high_watermark);
                }
            }
            let in_time = tokio::select! {
                biased;
                in_time = waiter.wait(deadline) => in_time,
                () = any_download(&read) => true,
            };
            self.drop_revoked();
            read = self.read().await;
            if !in_time || self.is_enough(&read) {
                return Ok(self.response(&read));
            }
        }
    }

    /// Checks permissions again after a wait, so that a long poll returns no record written after a revocation.
    fn drop_revoked(&mut self) {
        if self.context.may_do_anything() {
            return;
        }
        let image = self.context.broker.controller.image();
        let mut sources = &mut self.sources[..];
        for wanted in by_topic(&self.open.wanted) {
            let name = match &wanted[0].topic {
                TopicKey::Name(name) => Some(&**name),
                TopicKey::Id(id) => image.topic_by_id(*id).map(|topic| topic.name.as_str()),
            };
            let own = sources.split_off_mut(..wanted.len()).unwrap_or_default();
            let mut served = own.iter_mut().filter(|source| matches!(source, Source::Here(_))).peekable();
            if let (Some(_), Some(name)) = (served.peek(), name)
                && let Err(denial) = self.context.authorize_topic(Operation::Read, name)
            {
                served.for_each(|source| *source = Source::Refused(denial));
            }
        }
    }

    fn response(self, read: &Read) -> Reply {
        let version = self.context.version;
        let reported: Vec<_> = self
            .open
            .wanted
            .iter()
            .zip(&read.responses)
            .map(|(wanted, response)| self.reported(wanted, response))
            .collect();
        let settled = match self.context.broker.fetch_sessions.settle(self.open, &reported, Instant::now()) {
            Ok(settled) => settled,
            Err(error) => return session_error(error, version),
        };
        let included = read.responses.iter().zip(settled.include);
        let mut partitions: Vec<_> = included.filter_map(|(response, include)| include.then_some(response)).collect();
        // Unknown partitions come last, as in Kafka.
        partitions.sort_by_key(|response| response.error.is_some() && response.aborted.is_some());
        let endpoints = endpoints(&self.context, &partitions);
        let session_id = settled.session_id;
        let reply =
            Envelope { error: None, session_id, partitions: &partitions, endpoints: &endpoints }.encode(version);
        let throttle_ms = self.context.charge(QuotaKind::Fetch, reply.len() as f64);
        throttled(reply, throttle_ms)
    }

    fn reported(&self, wanted: &RequestedPartition, response: &PartitionResult) -> ReportedState {
        let id = match wanted.topic {
            TopicKey::Id(id) if wanted.known_name.is_none() && self.open.has_session() => Some(id),
            _ => None,
        };
        let image = id.map(|_| self.context.broker.controller.image());
        let topic = image.as_ref().zip(id).and_then(|(image, id)| image.topic_by_id(id));
        ReportedState {
            high_watermark: response.high_watermark,
            log_start_offset: response.log_start_offset,
            has_records: response.records.bytes > 0 || response.preferred_replica.is_some(),
            has_error: response.error.is_some() || response.diverging_epoch.is_some(),
            name: topic.map(|topic| Arc::from(topic.name.as_str())),
        }
    }
}

/// Resolves when one of the downloads has ended, and never if there is none.
async fn any_download(read: &Read) {
    let downloads: Vec<_> = read.downloads.iter().map(|(_, download)| Box::pin(download.clone().ended())).collect();
    if downloads.is_empty() {
        return std::future::pending().await;
    }
    futures_util::future::select_all(downloads).await;
}

/// The addresses of the leaders that the response names.
fn endpoints(context: &RequestContext, partitions: &[&PartitionResult]) -> Vec<Endpoint> {
    let named = |id| partitions.iter().any(|partition| partition.leader.is_some_and(|leader| leader.id == id));
    if context.version < NODE_ENDPOINTS_SINCE || partitions.iter().all(|partition| partition.leader.is_none()) {
        return Vec::new();
    }
    brokers(context, &context.broker.controller.image()).filter(|broker| named(broker.id)).collect()
}
