//! CreatePartitions: increases the partition count of topics.

use std::collections::HashSet;

use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, create_partitions_request::CreatePartitionsTopic,
    create_partitions_response::CreatePartitionsTopicResult,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        await_leaders::{await_leaders, check_created},
        context::RequestContext,
        error_code::ErrorCode,
        reply::HandlerAction,
        resource::{self, code_and_message},
        throttle::MutationCharge,
    },
    controller::{ControllerError, GrowTopic},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 2,
    fields: &[
        field(
            "topics",
            Kind::Array(&[
                field("name", Kind::String),
                field("count", Kind::Int32),
                field("assignments", Kind::Array(&[field("broker_ids", Kind::List(&Kind::Int32))])).nullable_since(0),
            ]),
        ),
        field("timeout_ms", Kind::Int32),
        field("validate_only", Kind::Bool),
    ],
};

/// The first version whose clients understand THROTTLING_QUOTA_EXCEEDED.
const QUOTA_ERROR_SINCE: i16 = 3;

pub(in crate::api) fn handle(context: &RequestContext, request: CreatePartitionsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        let (controller, topics) = (&context.broker.controller, &request.topics);
        let mut charge = MutationCharge::new(&context, context.version >= QUOTA_ERROR_SINCE);
        let checked = topics.iter().map(grow).map(|topic| {
            context.authorize_topic(Operation::Alter, &topic.name).map_err(|denial| context.explain(denial))?;
            if !request.validate_only
                && let Some(known) = controller.image().topic(&topic.name)
            {
                let count = usize::try_from(topic.count).unwrap_or(0);
                charge.admit(&topic.name, count.saturating_sub(known.partitions.len()))?;
            }
            Ok(topic)
        });
        let create = |topics: Vec<_>| async move { controller.create_partitions(&topics, request.validate_only).await };
        let grown = resource::decided(checked.collect(), create).await;
        let names: Vec<&str> = topics
            .iter()
            .zip(&grown)
            .filter(|(_, grown)| grown.is_ok())
            .map(|(topic, _)| topic.name.as_str())
            .collect();
        let throttle_ms = charge.settle(&names);
        await_leaders(controller, &names, if request.validate_only { 0 } else { request.timeout_ms }).await;
        // A repeated name gets one error.
        let mut seen = HashSet::new();
        let once = request.topics.into_iter().zip(grown).filter(|(topic, _)| seen.insert(topic.name.clone()));
        let results = once.map(|(topic, grown)| {
            let grown = grown.and_then(|()| check_created(&context, &topic.name));
            let result = CreatePartitionsTopicResult::default().with_name(topic.name);
            let (code, message) = code_and_message(&grown);
            // Kafka sends no message for an unknown topic.
            result
                .with_error_code(code)
                .with_error_message(message.filter(|_| code != ControllerError::UnknownTopic.error_code()))
        });
        CreatePartitionsResponse::default().with_results(results.collect()).with_throttle_time_ms(throttle_ms)
    })
}

fn grow(topic: &CreatePartitionsTopic) -> GrowTopic {
    let replicas = |assignments: &Vec<_>| {
        let brokers = |assignment: &kafka_protocol::messages::create_partitions_request::CreatePartitionsAssignment| {
            assignment.broker_ids.iter().map(|broker| broker.0).collect()
        };
        assignments.iter().map(brokers).collect()
    };
    GrowTopic {
        name: topic.name.to_string(),
        count: topic.count,
        assignments: topic.assignments.as_ref().map(replicas),
    }
}
