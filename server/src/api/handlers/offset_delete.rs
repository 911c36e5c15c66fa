//! OffsetDelete (KIP-496): deletes a consumer group's committed offsets of some partitions.

use kafka_protocol::{
    messages::{
        OffsetDeleteRequest, OffsetDeleteResponse, TopicName,
        offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic},
    },
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};
use uuid::Uuid;

use crate::{
    api::{
        context::RequestContext,
        error_code::ErrorCode,
        group_topics::{GroupTopics, RequestedTopic, TopicResult},
        reply::{HandlerAction, Reply},
    },
    group::GroupError,
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: i16::MAX,
    fields: &[
        field("group_id", Kind::String),
        field(
            "topics",
            Kind::Array(&[
                field("name", Kind::String),
                field("partitions", Kind::Array(&[field("partition_index", Kind::Int32)])),
            ]),
        ),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: OffsetDeleteRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_group(Operation::Delete, &request.group_id) {
        let response = OffsetDeleteResponse::default().with_error_code(denial.code());
        return HandlerAction::ready(&response, context.version);
    }
    let version = context.version;
    let requested = request.topics.into_iter().map(|topic| RequestedTopic {
        name: topic.name.to_string(),
        topic_id: Uuid::nil(),
        partitions: topic.partitions.into_iter().map(|partition| partition.partition_index).collect(),
    });
    let index = |partition: &i32| *partition;
    let (topics, pending) = GroupTopics::sort(context, Ok(()), requested.collect(), index).ask(index);
    if request.group_id.is_empty() {
        return HandlerAction::ready(&refused(GroupError::InvalidGroupId), version);
    }
    let (groups, group_id) = (context.broker.groups.clone(), request.group_id.to_string());
    let topics = topics.into_iter().map(|topic| (topic.name, topic.partitions)).collect();
    HandlerAction::Exclusive(Box::pin(async move {
        let deleted = groups.delete_offsets(&group_id, topics).await;
        let message = deleted.map_or_else(refused, |results| response(pending.answered(Ok(results))));
        Reply::encode(&message, version)
    }))
}

/// A response with a top-level error has no partition results.
fn refused(error: GroupError) -> OffsetDeleteResponse {
    OffsetDeleteResponse::default().with_error_code(error.error_code())
}

fn response(topics: Vec<TopicResult>) -> OffsetDeleteResponse {
    let topics = topics.into_iter().map(|TopicResult { name, partitions, .. }| {
        let partitions = partitions.into_iter().map(|(partition, code)| {
            OffsetDeleteResponsePartition::default().with_partition_index(partition).with_error_code(code)
        });
        OffsetDeleteResponseTopic::default()
            .with_name(TopicName(StrBytes::from(name)))
            .with_partitions(partitions.collect())
    });
    OffsetDeleteResponse::default().with_topics(topics.collect())
}
