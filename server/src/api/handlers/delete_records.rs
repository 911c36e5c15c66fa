//! DeleteRecords (KIP-107): advances log start offsets and responds when they are durable. Retention removes the files
//! later.

use std::{collections::HashMap, time::Duration};

use kafka_protocol::{
    error::ResponseError,
    messages::{
        DeleteRecordsRequest, DeleteRecordsResponse, TopicName,
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult},
    },
};
use tidemark_wire::{
    own_topics::is_coordinated,
    shape::{Kind, Shape, field},
};
use tokio::time::{Instant, timeout_at};

use crate::{
    api::{
        context::RequestContext,
        error_code::ErrorCode,
        partition_lookup::partition_of,
        reply::{HandlerAction, Reply},
    },
    metadata::{Image, Operation},
    partition::DeletedRecords,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 2,
    fields: &[
        field(
            "topics",
            Kind::Array(&[
                field("name", Kind::String),
                field(
                    "partitions",
                    Kind::Array(&[field("partition_index", Kind::Int32), field("offset", Kind::Int64)]),
                ),
            ]),
        ),
        field("timeout_ms", Kind::Int32),
    ],
};

/// The minimum wait for the local disk. In Kafka, the request's timeout applies only to other replicas.
const DISK_WAIT_MIN_MS: u64 = 1000;

pub(in crate::api) fn handle(context: &RequestContext, request: DeleteRecordsRequest) -> HandlerAction {
    let wait_ms = u64::try_from(request.timeout_ms).unwrap_or(0).max(DISK_WAIT_MIN_MS);
    let deadline = Instant::now() + Duration::from_millis(wait_ms);
    let image = context.broker.controller.image();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in without_repeats(request.topics) {
        let moves = topic
            .partitions
            .iter()
            .map(|requested| (requested.partition_index, start(context, &image, &topic.name, requested)));
        topics.push((topic.name.clone(), moves.collect()));
    }
    let version = context.version;
    HandlerAction::Exclusive(Box::pin(async move { Reply::encode(&finish(topics, deadline).await, version) }))
}

/// Removes duplicate partitions. As in Kafka, the last entry applies.
fn without_repeats(topics: Vec<DeleteRecordsTopic>) -> Vec<DeleteRecordsTopic> {
    let mut places: HashMap<TopicName, usize> = HashMap::new();
    let mut partition_places: HashMap<(usize, i32), usize> = HashMap::new();
    let mut once: Vec<DeleteRecordsTopic> = Vec::with_capacity(topics.len());
    for DeleteRecordsTopic { name, partitions, .. } in topics {
        let place = *places.entry(name.clone()).or_insert_with(|| {
            once.push(DeleteRecordsTopic::default().with_name(name));
            once.len() - 1
        });
        for partition in partitions {
            let kept = &mut once[place].partitions;
            let at = *partition_places.entry((place, partition.partition_index)).or_insert(kept.len());
            match kept.get_mut(at) {
                Some(earlier) => *earlier = partition,
                None => kept.push(partition),
            }
        }
    }
    once
}

type Moves = Vec<(i32, Result<DeletedRecords, ResponseError>)>;

fn start(
    context: &RequestContext,
    image: &Image,
    topic: &str,
    requested: &DeleteRecordsPartition,
) -> Result<DeletedRecords, ResponseError> {
    context.authorize_topic(Operation::Delete, topic)?;
    let partition = partition_of(&context.broker, image.topic(topic), requested.partition_index)?;
    if is_coordinated(topic) {
        return Err(ResponseError::InvalidTopicException);
    }
    let deleted = partition.delete_records(requested.offset).map_err(|error| error.response_error())?;
    // Kafka Streams deletes the records of these topics every 30 seconds.
    if !topic.ends_with("-repartition") {
        let DeleteRecordsPartition { partition_index, offset, .. } = requested;
        context.audit("records deleted", format_args!("{topic}-{partition_index} before offset {offset}"));
    }
    Ok(deleted)
}

async fn finish(topics: Vec<(TopicName, Moves)>, deadline: Instant) -> DeleteRecordsResponse {
    let mut responses = Vec::with_capacity(topics.len());
    for (name, moves) in topics {
        let mut partitions = Vec::with_capacity(moves.len());
        for (index, started) in moves {
            let done = match started {
                Ok(deleted) => match timeout_at(deadline, deleted.low_watermark()).await {
                    Ok(done) => done.map_err(|error| error.response_error()),
                    Err(_) => Err(ResponseError::RequestTimedOut),
                },
                Err(error) => Err(error),
            };
            let response = DeleteRecordsPartitionResult::default().with_partition_index(index);
            partitions.push(match done {
                Ok(low_watermark) => response.with_low_watermark(low_watermark),
                Err(error) => response.with_low_watermark(-1).with_error_code(error.code()),
            });
        }
        responses.push(DeleteRecordsTopicResult::default().with_name(name).with_partitions(partitions));
    }
    DeleteRecordsResponse::default().with_topics(responses)
}
