//! WriteTxnMarkers (KIP-98): ends transactions in the partitions that this broker leads. Transaction coordinators and
//! `kafka-transactions abort` send it.
//!
//! A partition succeeds when its marker is committed. In `__consumer_offsets`, the transaction's offsets must also have
//! taken effect.

use std::{
    collections::{HashMap, HashSet, hash_map::Entry},
    pin::Pin,
    time::Duration,
};

use bytes::Bytes;
use futures_util::TryFutureExt;
use kafka_protocol::{
    error::ResponseError,
    messages::{
        TopicName, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
        write_txn_markers_request::WritableTxnMarker,
        write_txn_markers_response::{
            WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
        },
    },
    protocol::StrBytes,
};
use tidemark_record::{EndTransactionMarker, TransactionResult};
use tidemark_wire::shape::{Kind, Shape, field};
use tokio::time::Instant;

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE},
        partition_lookup::partition_of,
        reply::{HandlerAction, Reply},
    },
    group::{GroupError, OFFSETS_TOPIC},
    metadata::{Image, Operation},
    partition::AppendOptions,
    txn::TransactionVersion,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 1,
    fields: &[field(
        "markers",
        Kind::Array(&[
            field("producer_id", Kind::Int64),
            field("producer_epoch", Kind::Int16),
            field("transaction_result", Kind::Bool),
            field(
                "topics",
                Kind::Array(&[field("name", Kind::String), field("partition_indexes", Kind::List(&Kind::Int32))]),
            ),
            field("coordinator_epoch", Kind::Int32),
        ]),
    )],
};

/// The tagged field with the producer's `transaction.version`. Version 2 of the request has a regular field for it,
/// which kafka-protocol does not support.
const VERSION_TAG: i32 = 10_002;

/// Adds the producer's transaction version to a marker.
pub(in crate::api) fn with_version(marker: WritableTxnMarker, version: TransactionVersion) -> WritableTxnMarker {
    marker.with_unknown_tagged_field(VERSION_TAG, Bytes::copy_from_slice(&version.0.to_be_bytes()))
}

fn version_of(marker: &WritableTxnMarker) -> TransactionVersion {
    let tagged = marker.unknown_tagged_fields.get(&VERSION_TAG).and_then(|value| value.first_chunk());
    tagged.map_or(TransactionVersion::CLASSIC, |level| TransactionVersion(i16::from_be_bytes(*level)))
}

/// Kafka's `request.timeout.ms` between brokers.
const COMMIT_WAIT: Duration = Duration::from_secs(30);

/// Appends immediately, and responds when all markers are committed or have timed out.
pub(in crate::api) fn handle(context: &RequestContext, request: WriteTxnMarkersRequest) -> HandlerAction {
    let lacks_producer = |marker: &WritableTxnMarker| marker.producer_id.0 < 0 || marker.producer_epoch < 0;
    let image = context.broker.controller.image();
    let denial = match context.may_on_cluster(Operation::ClusterAction) {
        true => None,
        false => context.authorize_cluster(Operation::Alter).err(),
    };
    let refusal = denial.or(request.markers.iter().any(lacks_producer).then_some(ResponseError::UnknownServerError));
    let mut work = Work { context, image: &image, refusal, responses: Vec::new(), waits: Vec::new() };
    request.markers.into_iter().for_each(|marker| work.write(marker));
    let (response, waits) = (WriteTxnMarkersResponse::default().with_markers(work.responses), work.waits);
    if waits.is_empty() {
        return HandlerAction::ready(&response, context.version);
    }
    HandlerAction::Exclusive(Box::pin(answered(context.version, response, waits)))
}

/// An uncommitted marker, with the indexes of its marker, topic and partition in the response.
struct Wait {
    place: (usize, usize, usize),
    written: MarkerCommit,
}

/// Resolves when a marker is committed.
type MarkerCommit = Pin<Box<dyn Future<Output = Result<(), ResponseError>> + Send>>;

async fn answered(version: i16, mut response: WriteTxnMarkersResponse, waits: Vec<Wait>) -> Result<Reply, String> {
    let deadline = Instant::now() + COMMIT_WAIT;
    for Wait { place: (marker, topic, partition), written } in waits {
        let code = match tokio::time::timeout_at(deadline, written).await {
            Ok(Ok(())) => NONE,
            Ok(Err(error)) => error.code(),
            Err(_) => ResponseError::RequestTimedOut.code(),
        };
        let topics = response.markers.get_mut(marker).map(|marker| &mut marker.topics);
        let topic = topics.and_then(|topics| topics.get_mut(topic));
        if let Some(result) = topic.and_then(|topic| topic.partitions.get_mut(partition)) {
            result.error_code = code;
        }
    }
    Reply::encode(&response, version)
}

struct Work<'a> {
    context: &'a RequestContext,
    image: &'a Image,
    /// The error for all partitions, if the request is denied or a marker has no valid producer.
    refusal: Option<ResponseError>,
    responses: Vec<WritableTxnMarkerResult>,
    waits: Vec<Wait>,
}

impl Work<'_> {
    /// Writes one producer's marker into each partition that it names, once.
    fn write(&mut self, marker: WritableTxnMarker) {
        let result = if marker.transaction_result { TransactionResult::Commit } else { TransactionResult::Abort };
        let control_record = EndTransactionMarker { result, coordinator_epoch: marker.coordinator_epoch };
        let now_ms = self.context.broker.clock.wall_ms();
        let batch = control_record.batch(marker.producer_id.0, marker.producer_epoch, now_ms);
        let options = match version_of(&marker).bumps_epoch() {
            true => AppendOptions::coordinator().epoch_bumped(),
            false => AppendOptions::coordinator(),
        };
        let mut topics: Vec<WritableTxnMarkerTopicResult> = Vec::new();
        let (mut places, mut written) = (HashMap::new(), HashSet::new());
        // The response omits topics without partitions.
        for topic in marker.topics.into_iter().filter(|topic| !topic.partition_indexes.is_empty()) {
            let place = match places.entry(topic.name) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => {
                    topics.push(WritableTxnMarkerTopicResult::default().with_name(copied(new.key())));
                    *new.insert(topics.len() - 1)
                }
            };
            let Some(topic_result) = topics.get_mut(place) else { continue };
            for index in topic.partition_indexes {
                if !written.insert((place, index)) {
                    continue;
                }
                let appended = self.append(&topic_result.name, index, &batch, &options);
                let code = appended.as_ref().map_or_else(|error| error.code(), |_| NONE);
                if let Ok(written) = appended {
                    let place = (self.responses.len(), place, topic_result.partitions.len());
                    self.waits.push(Wait { place, written });
                }
                let response = WritableTxnMarkerPartitionResult::default().with_partition_index(index);
                topic_result.partitions.push(response.with_error_code(code));
            }
        }
        if !topics.is_empty() {
            let response = WritableTxnMarkerResult::default().with_producer_id(marker.producer_id);
            self.responses.push(response.with_topics(topics));
        }
    }

    fn append(
        &self,
        topic: &str,
        index: i32,
        batch: &Bytes,
        options: &AppendOptions,
    ) -> Result<MarkerCommit, ResponseError> {
        if let Some(refusal) = self.refusal {
            return Err(refusal);
        }
        let broker = &self.context.broker;
        if self.image.topic(topic).is_some_and(|topic| topic.is_read_only()) {
            return Err(ResponseError::PolicyViolation);
        }
        let partition = partition_of(broker, self.image.topic(topic), index)?;
        if topic == OFFSETS_TOPIC {
            let ended = broker.groups.end_transaction(index, batch, options).map_err(of_groups)?;
            return Ok(Box::pin(ended.map_err(of_groups)));
        }
        let append = partition.append(batch, options).map_err(|error| error.response_error())?;
        Ok(Box::pin(append.done().map_ok(drop).map_err(|error| error.response_error())))
    }
}

/// Maps the group coordinator's errors to one that makes the transaction coordinator look up the leader and retry.
fn of_groups(error: GroupError) -> ResponseError {
    match error {
        GroupError::NotCoordinator | GroupError::CoordinatorLoadInProgress | GroupError::CoordinatorNotAvailable => {
            ResponseError::NotLeaderOrFollower
        }
        error => error.response_error(),
    }
}

/// Copies a name, because a slice would keep the whole frame until the response is sent.
fn copied(name: &TopicName) -> TopicName {
    TopicName(StrBytes::from_string(name.to_string()))
}
