//! Reads a fetch's partitions once, within the request's limits (KIP-74). The parent module waits for more.

use std::sync::Arc;

use kafka_protocol::{error::ResponseError, messages::FetchRequest};
use tidemark_wire::{
    wanted_keys::{self, WantedKeys},
    wanted_records::{self, WantedRecords},
};

use super::{
    envelope::{NODE_ENDPOINTS_SINCE, PartitionResult},
    preferred::preferred,
};
use crate::{
    api::{
        context::RequestContext,
        error_code::ErrorCode,
        fetch_session::{RequestedPartition, TopicKey},
        partition_lookup::{epoch_end, leader_of, partition_of},
    },
    metadata::{Format, Image, Operation, Topic},
    os::cached::when_cached,
    partition::{
        FetchError, FetchParams, FetchResult, FetchedRecords, Partition, RecordSlice,
        search::{Search, Wanted},
    },
    remote::{Download, Unavailable},
};

/// The first version in which consumers may read from a follower (KIP-392).
pub(super) const FOLLOWERS_SINCE: i16 = 11;
/// The size limit of a response, 55 MiB, which is the default of Kafka's broker setting `fetch.max.bytes`.
pub(in crate::api) const RESPONSE_BYTES_MAX: i32 = 57_671_680;
/// The offset in a response with an error.
const NO_OFFSET: i64 = -1;
/// The feature level from which a log's directory may have an index of keys. An earlier release would never delete it.
const KEY_INDEX_LEVEL: i16 = 2;

/// The limits of a whole request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Limits {
    /// The fetch waits while it has fewer bytes.
    pub(super) min_bytes: usize,
    /// As in Kafka, nothing can be read if this is negative.
    max_bytes: i32,
    /// Whether reading stops at the last stable offset.
    pub(super) read_committed: bool,
    follower_may_serve: bool,
    keys: Option<WantedKeys>,
    records: Option<WantedRecords>,
}

impl Limits {
    pub(super) fn of(request: &FetchRequest, version: i16) -> Self {
        let max_bytes = request.max_bytes.min(RESPONSE_BYTES_MAX);
        let min_bytes = usize::try_from(request.min_bytes.min(max_bytes)).unwrap_or(0);
        let (read_committed, follower_may_serve) = (request.isolation_level == 1, version >= FOLLOWERS_SINCE);
        let keys = request.unknown_tagged_fields.get(&wanted_keys::TAG).and_then(|field| WantedKeys::decode(field));
        let mut records =
            request.unknown_tagged_fields.get(&wanted_records::TAG).and_then(|field| WantedRecords::decode(field));
        records.iter_mut().filter(|_| !read_committed).for_each(|records| records.latest_among = None);
        Self { min_bytes, max_bytes, read_committed, follower_may_serve, keys, records }
    }

    /// Returns what a search may leave out, unless the request wants everything.
    fn wanted(&self, context: &RequestContext) -> Option<Wanted<'_>> {
        let image = (self.keys.is_some() || self.records.is_some()).then(|| context.broker.controller.image())?;
        let records = self.records.as_ref().filter(|_| image.allows(Format::Indexes, 0));
        let may_index_keys = image.level() >= KEY_INDEX_LEVEL;
        Some(Wanted { keys: self.keys.as_ref(), may_index_keys, records, read_committed: self.read_committed })
    }
}

/// The result of looking up a requested partition.
#[derive(Debug)]
pub(super) enum Source {
    /// The partition does not exist, or the client may not read it.
    Unknown(ResponseError),
    /// The partition exists, but cannot be read from this broker.
    Refused(ResponseError),
    /// This broker serves the partition.
    Here(Arc<Partition>),
    /// This broker has the partition, but the client should read from the given broker.
    Nearer(Arc<Partition>, i32),
}

impl Source {
    /// Looks up some partitions of one topic. There must be at least one.
    pub(super) fn of_topic(
        context: &RequestContext,
        image: &Image,
        partitions: &[RequestedPartition],
        requester @ (replica_id, _): (i32, Option<&str>),
    ) -> impl Iterator<Item = Self> {
        let wanted = &partitions[0];
        let topic = match &wanted.topic {
            TopicKey::Name(name) => image.topic(name),
            TopicKey::Id(id) => image.topic_by_id(*id),
        };
        let name = match &wanted.topic {
            TopicKey::Name(name) => Some(&**name),
            TopicKey::Id(_) => topic.map(|topic| topic.name.as_str()).or(wanted.known_name.as_deref()),
        };
        let authorized = match replica_id {
            0.. => context.authorize_cluster(Operation::ClusterAction),
            _ => name.map_or(Ok(()), |name| context.authorize_topic(Operation::Read, name)),
        };
        partitions.iter().map(move |wanted| match authorized {
            Ok(()) => Self::of(context, (image, topic), wanted, requester),
            Err(_) => Self::Unknown(ResponseError::TopicAuthorizationFailed),
        })
    }

    fn of(
        context: &RequestContext,
        (image, topic): (&Image, Option<&Arc<Topic>>),
        wanted: &RequestedPartition,
        (replica_id, rack): (i32, Option<&str>),
    ) -> Self {
        let broker = &*context.broker;
        if topic.is_none() && matches!(wanted.topic, TopicKey::Id(_)) {
            // An id that was valid when the session began is stale rather than unknown.
            return match wanted.known_name.as_deref().map(|name| image.topic(name)) {
                None => Self::Unknown(ResponseError::UnknownTopicId),
                Some(None) => Self::Unknown(ResponseError::UnknownTopicOrPartition),
                Some(Some(_)) => Self::Refused(ResponseError::InconsistentTopicId),
            };
        }
        match partition_of(broker, topic, wanted.partition) {
            // Followers replicate through Raft, so a client that claims to be one is refused.
            Ok(_) if replica_id >= 0 => Self::Refused(ResponseError::NotLeaderOrFollower),
            Ok(partition) => {
                let info = topic.and_then(|topic| topic.partition(wanted.partition));
                let nearer = info
                    .zip(rack)
                    .and_then(|(info, rack)| preferred((broker, image), info, &partition, rack, wanted.fetch_offset));
                match nearer {
                    Some(nearer) => Self::Nearer(partition, nearer),
                    None => Self::Here(partition),
                }
            }
            Err(error @ ResponseError::UnknownTopicOrPartition) => Self::Unknown(error),
            Err(error) => Self::Refused(error),
        }
    }
}

/// The result of one pass.
#[derive(Debug, Default)]
pub(super) struct Read {
    /// One for each wanted partition.
    pub(super) responses: Vec<PartitionResult>,
    /// The total size of the records.
    pub(super) bytes: usize,
    /// Whether the result has an error or redirection that the client must get without delay.
    pub(super) ends_wait: bool,
    /// The responses that lack their records until a download has ended.
    pub(super) downloads: Vec<(usize, Download)>,
    /// Whether a response has an error of the store.
    pub(super) has_store_failed: bool,
}

impl Read {
    /// Notes what the store has done for the next response.
    fn note_cold(
        &mut self,
        context: &RequestContext,
        wanted: &RequestedPartition,
        (response, cold): PartitionRead,
    ) -> PartitionResult {
        match cold {
            None => {}
            // A read ends with its chunk, so no wait would bring more.
            Some(Ok(())) => self.ends_wait |= response.records.bytes > 0,
            Some(Err(Unavailable::Loading(download))) => self.downloads.push((self.responses.len(), download)),
            Some(Err(Unavailable::Failed(_))) => {
                self.has_store_failed = true;
                return store_error(context, wanted);
            }
        }
        response
    }
}

/// A response, and for an offset below the local start whether the store has delivered it.
type PartitionRead = (PartitionResult, Option<Result<(), Unavailable>>);

/// Clients retry after this error, and keep their position.
pub(super) fn store_error(context: &RequestContext, wanted: &RequestedPartition) -> PartitionResult {
    context.broker.metrics.errors("Fetch", ResponseError::KafkaStorageError).increment();
    refused(wanted, ResponseError::KafkaStorageError, None)
}

/// Reads the partitions in order. The first one with records returns a whole batch even if it exceeds both limits.
pub(super) async fn read(
    context: &RequestContext,
    limits: &Limits,
    wanted: &[RequestedPartition],
    sources: &[Source],
) -> Read {
    let mut found = Read { responses: Vec::with_capacity(wanted.len()), ..Read::default() };
    let mut remaining = limits.max_bytes;
    let asked = tokio::time::Instant::now();
    let searched = limits.wanted(context);
    let mut search = searched.map(Search::new);
    for (wanted, source) in wanted.iter().zip(sources) {
        let response = match source {
            Source::Unknown(error) => Ok(refused(wanted, *error, Some(Vec::new()))),
            Source::Refused(error) => Err(*error),
            Source::Here(partition) if !partition.may_serve_reads(asked).await => {
                Err(ResponseError::NotLeaderOrFollower)
            }
            Source::Here(partition) => {
                let room = Room { remaining, min_one: found.bytes == 0 };
                let read = match &mut search {
                    Some(search) => {
                        if searched
                            .is_some_and(|own| own.may_index_keys && own.keys.is_some_and(|keys| keys.indexes_ahead))
                        {
                            partition.index_keys_ahead(wanted.fetch_offset);
                        }
                        // The box keeps the future of an ordinary fetch small.
                        let read = Box::pin(search_partition(search, partition, (limits, wanted), room)).await;
                        remaining = if search.is_spent() { 0 } else { remaining };
                        read
                    }
                    None => {
                        when_cached(|| read_partition(partition, (limits, wanted), room, Partition::fetch_available))
                            .await
                    }
                };
                read.map(|read| found.note_cold(context, wanted, read))
            }
            Source::Nearer(partition, nearer) => send_to(*nearer, partition, wanted),
        };
        let response = response.unwrap_or_else(|error| {
            context.broker.metrics.errors("Fetch", error).increment();
            found.ends_wait = true;
            with_leader(context, refused(wanted, error, None))
        });
        found.ends_wait |= response.diverging_epoch.is_some() || response.preferred_replica.is_some();
        found.bytes += response.records.bytes;
        // As in Kafka, a negative limit fails only the first partition.
        remaining = remaining.saturating_sub(i32::try_from(response.records.bytes).unwrap_or(i32::MAX)).max(0);
        found.responses.push(response);
    }
    found
}

/// What is left of a response for one partition.
#[derive(Clone, Copy)]
struct Room {
    remaining: i32,
    min_one: bool,
}

/// Reads the wanted records, which may come from much further on. The chunk at the fetch offset may not be among them, so
/// it is downloaded only if the search gives nothing.
async fn search_partition(
    search: &mut Search<'_>,
    partition: &Partition,
    asked @ (limits, wanted): (&Limits, &RequestedPartition),
    room: Room,
) -> Result<PartitionRead, ResponseError> {
    let (mut result, cold) = when_cached(|| read_partition(partition, asked, room, Partition::fetch_local)).await?;
    let bytes_max = match cold {
        Some(_) => wanted.max_bytes.min(room.remaining).max(room.min_one.into()) as usize,
        None => result.records.bytes,
    };
    if bytes_max == 0 {
        return Ok((result, None));
    }
    let end = if limits.read_committed { result.last_stable_offset } else { result.high_watermark };
    let thinned = search.read(partition, wanted.fetch_offset..end, bytes_max).await;
    if !thinned.is_empty() {
        result.aborted.iter_mut().for_each(Vec::clear);
        result.records = FetchedRecords { bytes: thinned.len(), slices: vec![RecordSlice::Memory(thinned)] };
    } else if cold.is_some() {
        return when_cached(|| read_partition(partition, asked, room, Partition::fetch_available)).await;
    }
    Ok((result, cold))
}

/// Builds a result with a preferred read replica and no records.
fn send_to(nearer: i32, partition: &Partition, wanted: &RequestedPartition) -> Result<PartitionResult, ResponseError> {
    let found = partition.fetch_nothing(wanted.current_leader_epoch.max(-1)).map_err(|error| error.response_error())?;
    Ok(PartitionResult {
        high_watermark: found.high_watermark,
        last_stable_offset: found.last_stable_offset,
        log_start_offset: found.log_start_offset,
        preferred_replica: Some(nearer),
        ..empty(wanted)
    })
}

fn read_partition(
    partition: &Partition,
    (limits, wanted): (&Limits, &RequestedPartition),
    Room { remaining, min_one }: Room,
    fetch: fn(&Partition, &FetchParams) -> Result<FetchResult, FetchError>,
) -> Result<PartitionRead, ResponseError> {
    let max_bytes =
        usize::try_from(wanted.max_bytes.min(remaining)).map_err(|_negative| ResponseError::UnknownServerError)?;
    // As in Kafka, any negative epoch disables the check.
    let current_leader_epoch = wanted.current_leader_epoch.max(-1);
    if let Some(diverging_epoch) = diverging_epoch(partition, wanted, current_leader_epoch)? {
        let response = PartitionResult {
            high_watermark: partition.high_watermark(),
            last_stable_offset: partition.last_stable_offset(),
            log_start_offset: partition.log_start_offset(),
            diverging_epoch: Some(diverging_epoch),
            ..empty(wanted)
        };
        return Ok((response, None));
    }
    let offset = wanted.fetch_offset;
    let read_committed = limits.read_committed;
    let follower_may_serve = limits.follower_may_serve;
    let params = FetchParams { offset, max_bytes, min_one, read_committed, current_leader_epoch, follower_may_serve };
    let fetched = fetch(partition, &params).map_err(|error| error.response_error())?;
    let response = PartitionResult {
        high_watermark: fetched.high_watermark,
        last_stable_offset: fetched.last_stable_offset,
        log_start_offset: fetched.log_start_offset,
        aborted: fetched.aborted,
        records: fetched.records,
        ..empty(wanted)
    };
    Ok((response, fetched.cold))
}

/// Finds where the client's log diverged from this one (KIP-595), if the request has a last fetched epoch.
fn diverging_epoch(
    partition: &Partition,
    wanted: &RequestedPartition,
    current_leader_epoch: i32,
) -> Result<Option<(i32, i64)>, ResponseError> {
    let last_fetched_epoch = wanted.last_fetched_epoch;
    if last_fetched_epoch < 0 {
        return Ok(None);
    }
    let end = epoch_end(partition, last_fetched_epoch, current_leader_epoch).map_err(|error| error.response_error())?;
    let (epoch, end_offset) = end.ok_or(ResponseError::OffsetOutOfRange)?;
    Ok((epoch < last_fetched_epoch || end_offset < wanted.fetch_offset).then_some((epoch, end_offset)))
}

fn empty(wanted: &RequestedPartition) -> PartitionResult {
    PartitionResult {
        topic: wanted.topic.clone(),
        partition: wanted.partition,
        error: None,
        high_watermark: NO_OFFSET,
        last_stable_offset: NO_OFFSET,
        log_start_offset: NO_OFFSET,
        aborted: None,
        diverging_epoch: None,
        leader: None,
        preferred_replica: None,
        records: FetchedRecords::default(),
    }
}

/// Builds an error without offsets. Kafka 4.3 reports none even for OFFSET_OUT_OF_RANGE.
pub(super) fn refused(
    wanted: &RequestedPartition,
    error: ResponseError,
    aborted: Option<Vec<(i64, i64)>>,
) -> PartitionResult {
    PartitionResult { error: Some(error), aborted, ..empty(wanted) }
}

fn with_leader(context: &RequestContext, response: PartitionResult) -> PartitionResult {
    let wrong_leader =
        matches!(response.error, Some(ResponseError::NotLeaderOrFollower | ResponseError::FencedLeaderEpoch));
    if context.version < NODE_ENDPOINTS_SINCE || !wrong_leader {
        return response;
    }
    let image = context.broker.controller.image();
    let topic = match &response.topic {
        TopicKey::Name(name) => image.topic(name),
        TopicKey::Id(id) => image.topic_by_id(*id),
    };
    let leader = leader_of(&context.broker, topic, response.partition);
    PartitionResult { leader: Some(leader), ..response }
}
