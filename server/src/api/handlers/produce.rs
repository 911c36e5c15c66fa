//! Produce (KIP-98 idempotence, KIP-467 record errors, KIP-516 topic ids, KIP-951 current leader): appends each
//! partition's batch on the connection's task, and then waits for the commits.
//!
//! The records stay slices of the request frame from the socket to the segment. `partition` validates and writes them.

mod in_transaction;

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures_util::future::join_all;
use kafka_protocol::{
    error::ResponseError,
    messages::{
        ProduceRequest, ProduceResponse, TopicName,
        produce_request::{PartitionProduceData, TopicProduceData},
        produce_response::{
            BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
        },
    },
    protocol::StrBytes,
};
use tidemark_record::{BatchHeader, batch::BatchError};
use tidemark_wire::{
    own_topics::is_coordinated,
    shape::{Kind, Shape, field},
};
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use self::in_transaction::{ADDING_SINCE, TransactionalWrite, Verifications};
use crate::{
    api::{
        context::RequestContext,
        error_code::ErrorCode,
        partition_lookup::{leader_of, partition_of},
        reply::{HandlerAction, Reply},
        topic::{Endpoint, Leader, brokers},
        unacknowledged::BatchSequence,
    },
    metadata::{Image, Operation, ROUTE_STATE_PREFIX, Topic},
    partition::{AckLevel, Append, AppendError, AppendOptions, AppendResult, Partition},
    quota::QuotaKind,
};

/// The request, version 3 and later.
pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 9,
    fields: &[
        field("transactional_id", Kind::String).nullable_since(3),
        field("acks", Kind::Int16),
        field("timeout_ms", Kind::Int32),
        field(
            "topic_data",
            Kind::Array(&[
                field("name", Kind::String).until(12),
                field("topic_id", Kind::Uuid).since(13),
                field(
                    "partition_data",
                    Kind::Array(&[field("index", Kind::Int32), field("records", Kind::Records).nullable_since(0)]),
                ),
            ]),
        ),
    ],
};

/// The first version whose topics are ids.
const TOPIC_IDS_SINCE: i16 = 13;
/// The first version that may carry zstd.
const ZSTD_SINCE: i16 = 7;
/// The first version that lists errors by record.
const RECORD_ERRORS_SINCE: i16 = 8;
/// The first version that reports the current leader.
const CURRENT_LEADER_SINCE: i16 = 10;
/// The minimum wait for the local disk. Kafka's timeout applies only to other replicas, so a request with a timeout of
/// 0 succeeds on a single replica.
const DISK_WAIT_MIN_MS: u64 = 1000;
/// The client id that may write to internal topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// Appends immediately, unless it must first verify a transaction or wait for a partition's full queue. Responds when
/// `acks` is satisfied.
pub(in crate::api) fn handle(context: &RequestContext, mut request: ProduceRequest) -> HandlerAction {
    drop_repeats(&mut request.topic_data);
    let image = context.broker.controller.image();
    let headers = parse_headers(&request);
    let within = authorize_transaction(context, &request, &headers)
        .and_then(|()| TransactionalWrite::of(context, &image, &request, &headers));
    let bytes = headers.iter().flatten().map(BatchHeader::size_in_bytes).sum();
    let full_partitions = full_partitions(context, &image, &request, bytes);
    let is_open = !matches!(&within, Ok(Some(within)) if !within.is_open());
    if is_open && full_partitions.is_empty() {
        return append(
            context,
            request,
            &headers,
            within.map(|within| within.map(|within| within.open()).unwrap_or_default()),
        );
    }
    let context = context.clone();
    // The connection is not read during this wait, which slows down a producer that outpaces replication or the disk.
    HandlerAction::Exclusive(Box::pin(async move {
        let capacity = join_all(full_partitions.iter().map(|partition| partition.wait_for_capacity_for(bytes)));
        // Without a majority the queue never drains, and the append reports the error.
        let _ = timeout(wait_of(&request), capacity).await;
        let verified = match within {
            Ok(Some(within)) => Ok(within.verify(&context.broker).await),
            Ok(None) => Ok(Verifications::default()),
            Err(error) => Err(error),
        };
        append(&context, request, &headers, verified).reply().await
    }))
}

/// The partitions of the request whose Raft group or disk cannot take `bytes` now.
fn full_partitions(
    context: &RequestContext,
    image: &Image,
    request: &ProduceRequest,
    bytes: usize,
) -> Vec<Arc<Partition>> {
    let mut full_partitions = Vec::new();
    for data in &request.topic_data {
        let Some(topic) = topic_of(context.version, image, data) else { continue };
        let known = data.partition_data.iter().filter_map(|data| context.broker.partitions.get(topic.id, data.index));
        full_partitions.extend(known.filter(|partition| !partition.has_capacity_for(bytes)));
    }
    full_partitions
}

/// The header of one partition's batch, or the reason why it cannot be parsed.
type ParsedHeader = Result<BatchHeader, BatchError>;

/// Parses each batch header once. The result has one entry per partition, in the order of the request.
fn parse_headers(request: &ProduceRequest) -> Vec<ParsedHeader> {
    let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    partitions.map(|data| BatchHeader::parse(data.records.as_deref().unwrap_or_default())).collect()
}

/// The batches decide whether a request is transactional, whatever the request itself claims (CVE-2018-17196).
fn authorize_transaction(
    context: &RequestContext,
    request: &ProduceRequest,
    headers: &[ParsedHeader],
) -> Result<(), ResponseError> {
    match &request.transactional_id {
        Some(id) if headers.iter().flatten().any(|header| header.attributes.is_transactional()) => {
            context.authorize_transaction(Operation::Write, id)
        }
        _ => Ok(()),
    }
}

fn wait_of(request: &ProduceRequest) -> Duration {
    Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0).max(DISK_WAIT_MIN_MS))
}

fn append(
    context: &RequestContext,
    request: ProduceRequest,
    headers: &[ParsedHeader],
    verified: Result<Verifications, ResponseError>,
) -> HandlerAction {
    let deadline = Instant::now() + wait_of(&request);
    let image = context.broker.controller.image();
    let (verified, refusal) = match verified {
        Ok(verified) => (verified, None),
        Err(error) => (Verifications::default(), Some(error)),
    };
    let options = refusal.map_or_else(|| options_of(&request, headers, context.version), Err);
    let silent = matches!(&options, Ok(options) if options.acks == AckLevel::None);
    let responses = Vec::with_capacity(request.topic_data.len());
    let mut work = Work { context, options, verified, responses, waits: Vec::new() };
    let mut headers = headers.iter();
    request.topic_data.into_iter().for_each(|topic| work.topic(&image, topic, &mut headers));
    let Work { responses, waits, .. } = work;
    if silent {
        let partitions = || responses.iter().flat_map(|topic| &topic.partition_responses);
        return match partitions().find(|partition| partition.error_code != 0) {
            Some(PartitionProduceResponse { error_code, index, .. }) => HandlerAction::Close(format!(
                "produce with acks=0 failed with error {error_code} for partition {index}"
            )),
            None if waits.is_empty() => HandlerAction::Silent,
            None => HandlerAction::Pipelined(Box::pin(await_appended(waits))),
        };
    }
    if waits.is_empty() {
        return HandlerAction::ready(&response(context, responses), context.version);
    }
    HandlerAction::Pipelined(Box::pin(await_acks(context.clone(), responses, waits, deadline)))
}

/// Removes duplicate partitions. As in Kafka, the last entry applies.
fn drop_repeats(topics: &mut Vec<TopicProduceData>) {
    if topics.iter().map(|topic| topic.partition_data.len()).sum::<usize>() < 2 {
        return;
    }
    let mut seen = HashSet::new();
    for topic in topics.iter_mut().rev() {
        let TopicProduceData { name, topic_id, partition_data, .. } = topic;
        partition_data.reverse();
        partition_data.retain(|data| seen.insert((name.clone(), *topic_id, data.index)));
        partition_data.reverse();
    }
    topics.retain(|topic| !topic.partition_data.is_empty());
}

/// The options for all appends of the request, or the error for all of them.
fn options_of(
    request: &ProduceRequest,
    headers: &[ParsedHeader],
    version: i16,
) -> Result<AppendOptions, ResponseError> {
    let transactional = request.transactional_id.is_some();
    if !transactional && headers.iter().flatten().any(|header| header.attributes.is_transactional()) {
        return Err(ResponseError::TransactionalIdAuthorizationFailed);
    }
    let acks = AckLevel::from_acks(request.acks).ok_or(ResponseError::InvalidRequiredAcks)?;
    let zstd_allowed = version >= ZSTD_SINCE;
    let options = AppendOptions { zstd_allowed, transactional, ..AppendOptions::client(acks) };
    Ok(if version >= ADDING_SINCE { options.epoch_bumped() } else { options })
}

/// The addresses of the leaders that the response names.
fn endpoints(context: &RequestContext, responses: &[TopicProduceResponse]) -> Vec<NodeEndpoint> {
    let partitions = || responses.iter().flat_map(|topic| &topic.partition_responses);
    let unnamed = LeaderIdAndEpoch::default();
    if partitions().all(|partition| partition.current_leader == unnamed) {
        return Vec::new();
    }
    let named = |id| partitions().any(|partition| partition.current_leader.leader_id == id);
    let endpoint = |Endpoint { id, host, port, rack }| {
        NodeEndpoint::default().with_node_id(id).with_host(host).with_port(port).with_rack(rack)
    };
    let image = context.broker.controller.image();
    brokers(context, &image).filter(|broker| named(broker.id)).map(endpoint).collect()
}

/// An uncommitted append and its position in the response.
struct Wait {
    place: (usize, usize),
    topic: Option<Arc<Topic>>,
    batch: Option<BatchSequence>,
    append: Append,
}

/// For acks=0, waits until the leader has appended the batches, so that the request and its memory are counted until
/// then.
async fn await_appended(waits: Vec<Wait>) -> Result<Reply, String> {
    for wait in waits {
        wait.append.done().await.map_err(|error| format!("produce with acks=0 failed: {error}"))?;
    }
    Ok(Reply::default())
}

async fn await_acks(
    context: RequestContext,
    mut responses: Vec<TopicProduceResponse>,
    waits: Vec<Wait>,
    deadline: Instant,
) -> Result<Reply, String> {
    for Wait { place, topic, batch, append } in waits {
        let Some(result) = responses.get_mut(place.0).and_then(|topic| topic.partition_responses.get_mut(place.1))
        else {
            continue;
        };
        match tokio::time::timeout_at(deadline, append.done()).await {
            Ok(Ok(placed)) => place_in(result, &placed),
            Ok(Err(error)) => record_late_failure(&context, topic.as_ref(), result, &error),
            // The batch may still be committed. As in Kafka, the response keeps its offset.
            Err(_) => result.error_code = ResponseError::RequestTimedOut.code(),
        }
        if let Some(batch) = batch {
            context.connection.unacknowledged.end(batch, ResponseError::try_from_code(result.error_code));
        }
    }
    Reply::encode(&response(&context, responses), context.version)
}

fn place_in(response: &mut PartitionProduceResponse, placed: &AppendResult) {
    response.base_offset = placed.base_offset;
    response.log_append_time_ms = placed.log_append_time_ms;
    response.log_start_offset = placed.log_start_offset;
}

/// Records that an append failed after it had started. The result keeps any offset that it already has.
fn record_late_failure(
    context: &RequestContext,
    topic: Option<&Arc<Topic>>,
    response: &mut PartitionProduceResponse,
    error: &AppendError,
) {
    let error = error.response_error();
    response.error_code = error.code();
    name_leader(context, topic, error, response);
}

/// Adds the current leader for a client that sent the batch to the wrong broker.
fn name_leader(
    context: &RequestContext,
    topic: Option<&Arc<Topic>>,
    error: ResponseError,
    response: &mut PartitionProduceResponse,
) {
    if context.version >= CURRENT_LEADER_SINCE && error == ResponseError::NotLeaderOrFollower {
        let Leader { id, epoch } = leader_of(&context.broker, topic, response.index);
        response.current_leader = LeaderIdAndEpoch::default().with_leader_id(id).with_leader_epoch(epoch);
    }
}

fn response(context: &RequestContext, responses: Vec<TopicProduceResponse>) -> ProduceResponse {
    let errors = responses
        .iter()
        .flat_map(|topic| &topic.partition_responses)
        .filter_map(|one| ResponseError::try_from_code(one.error_code));
    errors.for_each(|error| context.broker.metrics.errors("Produce", error).increment());
    let endpoints = endpoints(context, &responses);
    let throttle_ms = context.throttle_ms(QuotaKind::Produce).max(context.throttle_ms(QuotaKind::RequestTime));
    ProduceResponse::default()
        .with_responses(responses)
        .with_throttle_time_ms(throttle_ms)
        .with_node_endpoints(endpoints)
}

/// The state of a request while its batches are appended.
struct Work<'a> {
    context: &'a RequestContext,
    options: Result<AppendOptions, ResponseError>,
    verified: Verifications,
    responses: Vec<TopicProduceResponse>,
    waits: Vec<Wait>,
}

impl Work<'_> {
    fn topic(&mut self, image: &Image, data: TopicProduceData, headers: &mut std::slice::Iter<'_, ParsedHeader>) {
        let by_id = self.context.version >= TOPIC_IDS_SINCE;
        let topic = topic_of(self.context.version, image, &data);
        let checked = match (&self.options, topic) {
            (Err(denial @ ResponseError::TransactionalIdAuthorizationFailed), _) => Err(*denial),
            (_, None) if by_id => Err(ResponseError::UnknownTopicId),
            _ => self.context.authorize_topic(Operation::Write, topic.map_or(data.name.as_str(), |topic| &topic.name)),
        };
        let named = (data.topic_id, data.name.as_str());
        let mut partitions = Vec::with_capacity(data.partition_data.len());
        for (data, header) in data.partition_data.into_iter().zip(headers) {
            let (index, batch) = (data.index, self.batch_sequence(named, data.index, header));
            let unacknowledged = &self.context.connection.unacknowledged;
            let follows_unacknowledged = batch.is_some_and(|batch| unacknowledged.begin(batch));
            let appended = match checked {
                Err(error) => Err(error.into()),
                Ok(()) => self.append(topic, data, header, follows_unacknowledged),
            };
            partitions.push(match appended {
                Ok(append) => {
                    let mut response = PartitionProduceResponse::default().with_index(index).with_base_offset(-1);
                    if let Some(placed) = append.placed() {
                        place_in(&mut response, placed);
                    }
                    if append.is_waiting() {
                        let place = (self.responses.len(), partitions.len());
                        self.waits.push(Wait { place, topic: topic.cloned(), batch, append });
                    } else if let Some(batch) = batch {
                        unacknowledged.end(batch, None);
                    }
                    response
                }
                Err(failure) => {
                    if let Some(batch) = batch {
                        unacknowledged.end(batch, Some(failure.error));
                    }
                    if failure.error == ResponseError::MessageTooLarge {
                        self.context.broker.metrics.batches_too_large.increment();
                    }
                    self.failed(topic, index, failure)
                }
            });
        }
        let response = TopicProduceResponse::default().with_partition_responses(partitions);
        // The name is copied, because a slice would keep the frame's buffer from being reused until the response is
        // sent.
        let name = || TopicName(StrBytes::from_string(data.name.to_string()));
        self.responses.push(if by_id { response.with_topic_id(data.topic_id) } else { response.with_name(name()) });
    }

    /// The producer id, epoch and sequence of a batch, or `None` for acks=0.
    fn batch_sequence(&self, topic: (Uuid, &str), partition: i32, header: &ParsedHeader) -> Option<BatchSequence> {
        self.options.as_ref().ok().filter(|options| options.acks != AckLevel::None)?;
        BatchSequence::of(topic, partition, header.as_ref().ok()?)
    }

    /// `follows_unacknowledged` means that earlier batches of this producer on this connection are not acknowledged
    /// yet.
    fn append(
        &self,
        topic: Option<&Arc<Topic>>,
        data: PartitionProduceData,
        header: &ParsedHeader,
        follows_unacknowledged: bool,
    ) -> Result<Append, Failure> {
        let partition = partition_of(&self.context.broker, topic, data.index)?;
        let options = self.options.as_ref().map_err(|error| *error)?;
        let admin = self.context.client_id.as_deref() == Some(ADMIN_CLIENT_ID);
        if !admin && topic.is_some_and(|topic| is_coordinated(&topic.name)) {
            return Err(ResponseError::InvalidTopicException.into());
        }
        // Only a route may write its positions.
        let is_of_route = |name: &str| {
            name.starts_with(ROUTE_STATE_PREFIX) && self.context.broker.controller.image().is_route_state(name)
        };
        if topic.is_some_and(|topic| is_of_route(&topic.name)) && !self.context.connection.principal.is_broker() {
            return Err(ResponseError::InvalidTopicException.into());
        }
        check_writable(topic)?;
        // Only a name with a prefix can have a quota, so other topics do not pay for loading the metadata.
        if let Some(topic) = topic.filter(|topic| topic.name.contains('.')) {
            let full = |why| Failure { message: Some(why), ..ResponseError::PolicyViolation.into() };
            self.context.check_disk_quota(&self.context.broker.controller.image(), topic).map_err(full)?;
        }
        let records = data.records.unwrap_or_default();
        let header = check_one_batch(&records, header)?;
        let mut options = match self.verified.of(topic, data.index)? {
            Some(at) => options.verified(at),
            None => *options,
        };
        options.terms.behind_unacknowledged = follows_unacknowledged;
        partition
            .append_parsed(&records, Some(header), &options)
            .map_err(|error| Failure::of_append(error, partition.log_start_offset()))
    }

    /// Builds an error result with the details that this version supports.
    fn failed(&self, topic: Option<&Arc<Topic>>, index: i32, failure: Failure) -> PartitionProduceResponse {
        let mut response = PartitionProduceResponse::default()
            .with_index(index)
            .with_error_code(failure.error.code())
            .with_base_offset(-1)
            .with_log_start_offset(failure.log_start_offset);
        let version = self.context.version;
        if version >= RECORD_ERRORS_SINCE {
            response.error_message = failure.message.map(StrBytes::from_string);
            response.record_errors = by_record(failure.records);
        }
        name_leader(self.context, topic, failure.error, &mut response);
        response
    }
}

fn topic_of<'a>(version: i16, image: &'a Image, data: &TopicProduceData) -> Option<&'a Arc<Topic>> {
    if version >= TOPIC_IDS_SINCE { image.topic_by_id(data.topic_id) } else { image.topic(&data.name) }
}

/// Refuses a mirrored topic, to which only its mirror may write until it is promoted.
fn check_writable(topic: Option<&Arc<Topic>>) -> Result<(), Failure> {
    let read_only =
        topic.and_then(|topic| Some((topic, topic.mirror.as_ref().filter(|mirror| mirror.is_read_only())?)));
    match read_only {
        None => Ok(()),
        Some((topic, mirror)) => {
            let message = Some(mirror.refusal(&topic.name));
            Err(Failure { message, ..Failure::from(ResponseError::PolicyViolation) })
        }
    }
}

/// Requires exactly one batch of magic 2, like Kafka's `ProduceRequest.validateRecords`. Trailing bytes that do not
/// form a whole batch are ignored.
fn check_one_batch(records: &[u8], header: &ParsedHeader) -> Result<BatchHeader, ResponseError> {
    match *header {
        Ok(header) if header.size_in_bytes() <= records.len() => {
            let another = BatchHeader::parse(&records[header.size_in_bytes()..]);
            let whole = another.is_ok_and(|next| header.size_in_bytes() + next.size_in_bytes() <= records.len());
            if whole { Err(ResponseError::InvalidRecord) } else { Ok(header) }
        }
        // An unknown magic byte counts as corruption.
        Err(BatchError::Magic(magic)) if !(0..=2).contains(&magic) => Err(ResponseError::CorruptMessage),
        Err(BatchError::Length(_)) => Err(ResponseError::CorruptMessage),
        Ok(_) | Err(_) => Err(ResponseError::InvalidRecord),
    }
}

/// Why a partition's batch was not appended.
struct Failure {
    error: ResponseError,
    message: Option<String>,
    records: Vec<(i32, String)>,
    log_start_offset: i64,
}

impl From<ResponseError> for Failure {
    fn from(error: ResponseError) -> Self {
        Self { error, message: None, records: Vec::new(), log_start_offset: -1 }
    }
}

impl Failure {
    fn of_append(append: AppendError, log_start_offset: i64) -> Self {
        let (error, message) = (append.response_error(), Some(append.to_string()));
        match append {
            // Kafka reports the log start offset only for errors from the log itself.
            AppendError::CorruptMessage(_)
            | AppendError::MessageTooLarge { .. }
            | AppendError::UnsupportedCompression(_)
            | AppendError::NotLeader
            | AppendError::Storage(_) => Self { error, message, records: Vec::new(), log_start_offset: -1 },
            AppendError::InvalidRecord(errors) | AppendError::InvalidTimestamp(errors) => {
                Self { error, message, records: errors.errors, log_start_offset }
            }
            _ => Self { error, message, records: Vec::new(), log_start_offset },
        }
    }
}

fn by_record(errors: Vec<(i32, String)>) -> Vec<BatchIndexAndErrorMessage> {
    let one = |(index, message)| {
        BatchIndexAndErrorMessage::default()
            .with_batch_index(index)
            .with_batch_index_error_message(Some(StrBytes::from_string(message)))
    };
    errors.into_iter().map(one).collect()
}
