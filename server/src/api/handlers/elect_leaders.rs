//! ElectLeaders (KIP-460): transfers leadership to preferred replicas. It never holds an unclean election, which could
//! lose records.

use kafka_protocol::{
    error::ResponseError,
    messages::{
        ElectLeadersRequest, ElectLeadersResponse, TopicName,
        elect_leaders_request::TopicPartitions,
        elect_leaders_response::{PartitionResult, ReplicaElectionResult},
    },
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::NONE,
        reply::HandlerAction,
        resource::{ResourceError, code_and_message},
        topic::text,
    },
    controller::{Controller, ElectionKind},
    metadata::{Image, Operation},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 2,
    fields: &[
        field("election_type", Kind::Int8).since(1),
        field(
            "topic_partitions",
            Kind::Array(&[field("topic", Kind::String), field("partitions", Kind::List(&Kind::Int32))]),
        )
        .nullable_since(0),
        field("timeout_ms", Kind::Int32),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: ElectLeadersRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_cluster(Operation::Alter) {
        return refuse(context, request, denial.into());
    }
    let kind = match request.election_type {
        0 => ElectionKind::Preferred,
        1 => ElectionKind::Unclean,
        other => {
            let error = ResourceError::new(ResponseError::InvalidRequest, format!("Unknown election type {other}"));
            return refuse(context, request, error);
        }
    };
    let controller = context.broker.controller.clone();
    HandlerAction::decided(context.version, async move {
        let every = request.topic_partitions.is_none();
        let requested = request.topic_partitions.unwrap_or_else(|| all(&controller.image()));
        let mut results = elect(&controller, kind, requested).await;
        if every {
            // The response lists every topic, but only the partitions that needed an election.
            let not_needed = ResponseError::ElectionNotNeeded.code();
            for topic in &mut results {
                topic.partition_result.retain(|partition| partition.error_code != not_needed);
            }
        }
        ElectLeadersResponse::default().with_replica_election_results(results)
    })
}

fn all(image: &Image) -> Vec<TopicPartitions> {
    let topic = |topic: &std::sync::Arc<crate::metadata::Topic>| {
        TopicPartitions::default()
            .with_topic(TopicName(text(&topic.name)))
            .with_partitions((0..topic.partitions.len() as i32).collect())
    };
    image.topics().map(topic).collect()
}

async fn elect(
    controller: &Controller,
    kind: ElectionKind,
    requested: Vec<TopicPartitions>,
) -> Vec<ReplicaElectionResult> {
    let each = |topic: &TopicPartitions| {
        let name = topic.topic.to_string();
        topic.partitions.iter().map(move |partition| (name.clone(), *partition)).collect::<Vec<_>>()
    };
    let partitions: Vec<(String, i32)> = requested.iter().flat_map(each).collect();
    let mut elected = controller.elect_leaders(kind, &partitions).await.into_iter();
    let topics = requested.into_iter().map(|topic| {
        let results = topic
            .partitions
            .iter()
            .zip(elected.by_ref())
            .map(|(partition, elected)| result(*partition, elected.map_err(Into::into)));
        ReplicaElectionResult::default().with_partition_result(results.collect()).with_topic(topic.topic)
    });
    topics.collect()
}

fn result(partition: i32, outcome: Result<(), ResourceError>) -> PartitionResult {
    let (code, message) = code_and_message(&outcome);
    PartitionResult::default().with_partition_id(partition).with_error_code(code).with_error_message(message)
}

fn refuse(context: &RequestContext, request: ElectLeadersRequest, error: ResourceError) -> HandlerAction {
    let topics = request.topic_partitions.unwrap_or_default().into_iter().map(|topic| {
        let refused = topic.partitions.iter().map(|partition| result(*partition, Err(error.clone())));
        ReplicaElectionResult::default().with_partition_result(refused.collect()).with_topic(topic.topic)
    });
    // Version 0 has no error code for the whole request.
    let response =
        ElectLeadersResponse::default().with_error_code(if context.version == 0 { NONE } else { error.code });
    HandlerAction::ready(&response.with_replica_election_results(topics.collect()), context.version)
}
