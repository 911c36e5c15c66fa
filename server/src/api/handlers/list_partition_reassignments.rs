//! ListPartitionReassignments (KIP-455): lists the reassignments in progress.

use kafka_protocol::messages::{
    BrokerId, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, TopicName,
    list_partition_reassignments_response::{OngoingPartitionReassignment, OngoingTopicReassignment},
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{NONE, denial_text},
        reply::HandlerAction,
        topic::text,
    },
    metadata::{Operation, PartitionInfo, Topic},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[
        field("timeout_ms", Kind::Int32),
        field(
            "topics",
            Kind::Array(&[field("name", Kind::String), field("partition_indexes", Kind::List(&Kind::Int32))]),
        )
        .nullable_since(0),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: ListPartitionReassignmentsRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_cluster(Operation::Describe) {
        let topics = request.topics.into_iter().flatten().map(|topic| {
            let partition = |index| OngoingPartitionReassignment::default().with_partition_index(index);
            let partitions = topic.partition_indexes.into_iter().map(partition).collect();
            OngoingTopicReassignment::default().with_name(topic.name).with_partitions(partitions)
        });
        let response = ListPartitionReassignmentsResponse::default()
            .with_error_code(denial.code())
            .with_error_message(denial_text(denial));
        return HandlerAction::ready(&response.with_topics(topics.collect()), context.version);
    }
    let image = context.broker.controller.image();
    let topics = match request.topics {
        None => image.topics().filter_map(|topic| ongoing(topic, 0..topic.partitions.len() as i32)).collect(),
        Some(topics) => {
            let found = topics
                .into_iter()
                .filter_map(|requested| ongoing(image.topic(&requested.name)?, requested.partition_indexes));
            found.collect()
        }
    };
    let response = ListPartitionReassignmentsResponse::default()
        .with_error_code(NONE)
        .with_error_message(None)
        .with_topics(topics);
    HandlerAction::ready(&response, context.version)
}

/// The reassignments among these partitions of a topic, if there are any.
fn ongoing(topic: &Topic, partitions: impl IntoIterator<Item = i32>) -> Option<OngoingTopicReassignment> {
    let moving =
        |index: i32| topic.partition(index).filter(|info| info.is_reassigning()).map(|info| entry(index, info));
    let partitions: Vec<_> = partitions.into_iter().filter_map(moving).collect();
    let entry = OngoingTopicReassignment::default().with_name(TopicName(text(&topic.name)));
    (!partitions.is_empty()).then(|| entry.with_partitions(partitions))
}

fn entry(index: i32, info: &PartitionInfo) -> OngoingPartitionReassignment {
    let brokers = |ids: Vec<i32>| ids.into_iter().map(BrokerId).collect();
    OngoingPartitionReassignment::default()
        .with_partition_index(index)
        .with_replicas(brokers(info.broker_ids()))
        .with_adding_replicas(brokers(info.adding()))
        .with_removing_replicas(brokers(info.removing()))
}
