//! AlterShareGroupOffsets (KIP-932): sets the start offsets of a share group without members.

use kafka_protocol::{
    ResponseError,
    messages::{
        AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
        alter_share_group_offsets_response::{
            AlterShareGroupOffsetsResponsePartition as PartitionResult,
            AlterShareGroupOffsetsResponseTopic as TopicResult,
        },
    },
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        HandlerAction, Reply, RequestContext,
        share::{self, ShareError},
    },
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[
        field("group_id", Kind::String),
        field(
            "topics",
            Kind::Array(&[
                field("topic_name", Kind::String),
                field(
                    "partitions",
                    Kind::Array(&[field("partition_index", Kind::Int32), field("start_offset", Kind::Int64)]),
                ),
            ]),
        ),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: AlterShareGroupOffsetsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let refused = |error: ShareError| {
            AlterShareGroupOffsetsResponse::default().with_error_code(error.error_code).with_error_message(error.text())
        };
        Reply::encode(&alter(&context, request).await.unwrap_or_else(refused), context.version)
    })
}

async fn alter(
    context: &RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> Result<AlterShareGroupOffsetsResponse, ShareError> {
    let group_id = request.group_id.as_str();
    share::authorize(context, Operation::Read, group_id)?;
    let (image, mut offsets, mut responses) = (context.broker.controller.image(), Vec::new(), Vec::new());
    for requested in request.topics {
        let topic = context
            .authorize_topic(Operation::Read, &requested.topic_name)
            .and_then(|()| image.topic(&requested.topic_name).ok_or(ResponseError::UnknownTopicOrPartition));
        let partitions = requested.partitions.iter().map(|one| {
            let error: ShareError = match topic {
                Err(error) => error.into(),
                Ok(topic) if topic.partition(one.partition_index).is_none() => {
                    ResponseError::UnknownTopicOrPartition.into()
                }
                Ok(_) if one.start_offset < 0 => ShareError::invalid("a start offset cannot be negative"),
                Ok(topic) => {
                    offsets.push(((topic.id, one.partition_index), one.start_offset));
                    ShareError::default()
                }
            };
            PartitionResult::default()
                .with_partition_index(one.partition_index)
                .with_error_code(error.error_code)
                .with_error_message(error.text())
        });
        let topic_id = topic.map(|topic| topic.id).unwrap_or_default();
        responses.push(
            TopicResult::default()
                .with_partitions(partitions.collect())
                .with_topic_name(requested.topic_name)
                .with_topic_id(topic_id),
        );
    }
    context.broker.groups.reset_share_offsets(group_id, &offsets).await?;
    context.audit("share group reset", group_id);
    let ids: Vec<_> = offsets.iter().map(|(id, _)| *id).collect();
    share::ask_leaders(&context.broker, group_id, &ids, false).await;
    Ok(AlterShareGroupOffsetsResponse::default().with_responses(responses))
}
