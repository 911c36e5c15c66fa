//! OffsetCommit (KIP-848 topic ids): stores a consumer group's offsets. `group` validates the member.

use kafka_protocol::{
    messages::{
        OffsetCommitRequest, OffsetCommitResponse, TopicName,
        offset_commit_request::OffsetCommitRequestPartition,
        offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic},
    },
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::ErrorCode,
        group_topics::{GroupTopics, RequestedTopic, TopicResult},
        reply::{HandlerAction, Reply},
    },
    group::{CommitOffsets, GroupError, PartitionCommit, TopicCommit},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 8,
    fields: &[
        field("group_id", Kind::String),
        field("generation_id_or_member_epoch", Kind::Int32),
        field("member_id", Kind::String),
        field("group_instance_id", Kind::String).since(7).nullable_since(7),
        field("retention_time_ms", Kind::Int64).until(4),
        field(
            "topics",
            Kind::Array(&[
                field("name", Kind::String).until(9),
                field("topic_id", Kind::Uuid).since(10),
                field(
                    "partitions",
                    Kind::Array(&[
                        field("partition_index", Kind::Int32),
                        field("committed_offset", Kind::Int64),
                        field("committed_leader_epoch", Kind::Int32).since(6),
                        field("committed_metadata", Kind::String).nullable_since(0),
                    ]),
                ),
            ]),
        ),
    ],
};

/// The first version that supports the consumer protocol and GROUP_ID_NOT_FOUND.
const MEMBER_EPOCHS_SINCE: i16 = 9;
/// The value that selects the broker's retention time.
const NO_RETENTION: i64 = -1;

pub(in crate::api) fn handle(context: &RequestContext, request: OffsetCommitRequest) -> HandlerAction {
    let authorized = context.authorize_group(Operation::Read, &request.group_id);
    let version = context.version;
    let requested = request.topics.into_iter().map(|topic| RequestedTopic {
        name: topic.name.to_string(),
        topic_id: topic.topic_id,
        partitions: topic.partitions,
    });
    let index = |partition: &OffsetCommitRequestPartition| partition.partition_index;
    let sorted = GroupTopics::sort(context, authorized, requested.collect(), index);
    let (topics, pending) = sorted.ask(index);
    if topics.is_empty() {
        return HandlerAction::ready(&response(pending.answered(Ok(Vec::new()))), version);
    }
    let commit = CommitOffsets {
        group_id: request.group_id.to_string(),
        generation_id: request.generation_id_or_member_epoch,
        supports_member_epochs: version >= MEMBER_EPOCHS_SINCE,
        member_id: request.member_id.to_string(),
        group_instance_id: request.group_instance_id.map(|id| id.to_string()),
        retention_time_ms: Some(request.retention_time_ms).filter(|retention_ms| *retention_ms != NO_RETENTION),
        topics: topics.into_iter().map(commit).collect(),
        transaction: None,
    };
    let groups = context.broker.groups.clone();
    HandlerAction::Exclusive(Box::pin(async move {
        let outcome = groups.commit_offsets(commit).await.map_err(|error| code(error, version));
        Reply::encode(&response(pending.answered(outcome)), version)
    }))
}

fn commit(RequestedTopic { name, topic_id, partitions }: RequestedTopic<OffsetCommitRequestPartition>) -> TopicCommit {
    let partitions = partitions.into_iter().map(|partition| PartitionCommit {
        partition: partition.partition_index,
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: partition.committed_metadata.map(|metadata| metadata.to_string()),
    });
    TopicCommit { topic: name, topic_id, partitions: partitions.collect() }
}

fn code(error: GroupError, version: i16) -> i16 {
    match error {
        GroupError::GroupIdNotFound if version < MEMBER_EPOCHS_SINCE => GroupError::IllegalGeneration.error_code(),
        error => error.error_code(),
    }
}

fn response(topics: Vec<TopicResult>) -> OffsetCommitResponse {
    let topics = topics.into_iter().map(|TopicResult { name, topic_id, partitions }| {
        let partitions = partitions.into_iter().map(|(partition, code)| {
            OffsetCommitResponsePartition::default().with_partition_index(partition).with_error_code(code)
        });
        OffsetCommitResponseTopic::default()
            .with_name(TopicName(StrBytes::from(name)))
            .with_topic_id(topic_id)
            .with_partitions(partitions.collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}
