//! OffsetForLeaderEpoch (KIP-101, KIP-320): returns the end offset of a leader epoch, so that a consumer can detect
//! truncation.

use kafka_protocol::{
    error::ResponseError,
    messages::{
        OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
        offset_for_leader_epoch_request::OffsetForLeaderPartition,
        offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult},
    },
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::ErrorCode,
        partition_lookup::{epoch_end, partition_of},
        reply::HandlerAction,
    },
    metadata::{Image, Operation},
};

/// The request, version 2 and later.
pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 4,
    fields: &[
        field("replica_id", Kind::Int32).since(3),
        field(
            "topics",
            Kind::Array(&[
                field("topic", Kind::String),
                field(
                    "partitions",
                    Kind::Array(&[
                        field("partition", Kind::Int32),
                        field("current_leader_epoch", Kind::Int32),
                        field("leader_epoch", Kind::Int32),
                    ]),
                ),
            ]),
        ),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: OffsetForLeaderEpochRequest) -> HandlerAction {
    let image = context.broker.controller.image();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|requested| {
            let response = EpochEndOffset::default().with_partition(requested.partition);
            match lookup(context, &image, &topic.topic, requested) {
                Ok(Some((epoch, end_offset))) => response.with_leader_epoch(epoch).with_end_offset(end_offset),
                Ok(None) => response,
                Err(error) => response.with_error_code(error.code()),
            }
        });
        let partitions = partitions.collect();
        OffsetForLeaderTopicResult::default().with_topic(topic.topic).with_partitions(partitions)
    });
    HandlerAction::ready(&OffsetForLeaderEpochResponse::default().with_topics(topics.collect()), context.version)
}

fn lookup(
    context: &RequestContext,
    image: &Image,
    topic: &str,
    requested: &OffsetForLeaderPartition,
) -> Result<Option<(i32, i64)>, ResponseError> {
    if !context.may_on_cluster(Operation::ClusterAction) {
        context.authorize_topic(Operation::Describe, topic)?;
    }
    let partition = partition_of(&context.broker, image.topic(topic), requested.partition)?;
    epoch_end(&partition, requested.leader_epoch, requested.current_leader_epoch)
        .map_err(|error| error.response_error())
}
