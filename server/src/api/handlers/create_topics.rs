//! CreateTopics: creates topics on the controller. From version 5, the response includes their settings.

use std::collections::HashSet;

use kafka_protocol::{
    error::ResponseError,
    messages::{
        CreateTopicsRequest, CreateTopicsResponse, TopicName,
        create_topics_request::CreatableTopic,
        create_topics_response::{CreatableTopicConfigs, CreatableTopicResult},
    },
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        await_leaders::{await_leaders, check_created},
        config_entry::{ConfigEntry, TopicEntries},
        context::RequestContext,
        error_code::NONE,
        reply::HandlerAction,
        resource::{self, ResourceError},
        throttle::MutationCharge,
        topic::text,
    },
    controller::{CreatedTopic, NewTopic},
    metadata::{Operation, ResourceType},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 5,
    fields: &[
        field(
            "topics",
            Kind::Array(&[
                field("name", Kind::String),
                field("num_partitions", Kind::Int32),
                field("replication_factor", Kind::Int16),
                field(
                    "assignments",
                    Kind::Array(&[
                        field("partition_index", Kind::Int32),
                        field("broker_ids", Kind::List(&Kind::Int32)),
                    ]),
                ),
                field(
                    "configs",
                    Kind::Array(&[field("name", Kind::String), field("value", Kind::String).nullable_since(0)]),
                ),
            ]),
        ),
        field("timeout_ms", Kind::Int32),
        field("validate_only", Kind::Bool),
    ],
};

/// The first version whose clients understand THROTTLING_QUOTA_EXCEEDED.
const QUOTA_ERROR_SINCE: i16 = 6;

pub(in crate::api) fn handle(context: &RequestContext, request: CreateTopicsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        let (controller, topics) = (&context.broker.controller, &request.topics);
        let mut charge = MutationCharge::new(&context, context.version >= QUOTA_ERROR_SINCE);
        let checked = topics.iter().map(new_topic).map(|topic| {
            context
                .authorize_cluster_or_topic(Operation::Create, &topic.name)
                .map_err(|denial| context.explain(denial))?;
            if !request.validate_only && controller.image().topic(&topic.name).is_none() {
                charge.admit(&topic.name, controller.requested_partitions(std::slice::from_ref(&topic)))?;
            }
            Ok(topic)
        });
        let create = |topics: Vec<_>| async move { controller.create_topics(&topics, request.validate_only).await };
        let created = resource::decided(checked.collect(), create).await;
        let names: Vec<&str> = topics
            .iter()
            .zip(&created)
            .filter(|(_, created)| created.is_ok())
            .map(|(topic, _)| topic.name.as_str())
            .collect();
        let throttle_ms = charge.settle(&names);
        await_leaders(controller, &names, if request.validate_only { 0 } else { request.timeout_ms }).await;
        let created = topics
            .iter()
            .zip(created)
            .map(|(topic, created)| created.and_then(|created| check_created(&context, &topic.name).map(|()| created)));
        let created: Vec<_> = created.collect();
        // A repeated name gets one error.
        let mut seen = HashSet::new();
        let entries = TopicEntries::new(controller);
        let results = request
            .topics
            .into_iter()
            .zip(created)
            .filter(|(topic, _)| seen.insert(topic.name.clone()))
            .map(|(topic, created)| result(&context, topic.name, created, &entries));
        CreateTopicsResponse::default().with_topics(results.collect()).with_throttle_time_ms(throttle_ms)
    })
}

fn new_topic(topic: &CreatableTopic) -> NewTopic {
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic
            .assignments
            .iter()
            .map(|assignment| {
                (assignment.partition_index, assignment.broker_ids.iter().map(|broker| broker.0).collect())
            })
            .collect(),
        configs: topic
            .configs
            .iter()
            .map(|config| (config.name.to_string(), config.value.as_ref().map(ToString::to_string)))
            .collect(),
    }
}

fn result(
    context: &RequestContext,
    name: TopicName,
    created: Result<CreatedTopic, ResourceError>,
    entries: &TopicEntries,
) -> CreatableTopicResult {
    let result = CreatableTopicResult::default().with_name(name);
    match created {
        Ok(topic) if !context.may(Operation::DescribeConfigs, ResourceType::Topic, &result.name) => result
            .with_topic_id(topic.id)
            .with_error_message(None)
            .with_topic_config_error_code(ResponseError::TopicAuthorizationFailed.code()),
        Ok(topic) => result
            .with_topic_id(topic.id)
            .with_error_code(NONE)
            .with_error_message(None)
            .with_num_partitions(topic.partitions)
            .with_replication_factor(topic.replication_factor)
            .with_configs(Some(entries.of(&topic.configs).map(config).collect())),
        Err(error) => result.with_error_code(error.code).with_error_message(Some(error.message.into())),
    }
}

fn config(entry: ConfigEntry) -> CreatableTopicConfigs {
    CreatableTopicConfigs::default()
        .with_name(text(&entry.name))
        .with_value(entry.value.as_deref().map(text))
        .with_read_only(entry.read_only)
        .with_config_source(entry.source as i8)
        .with_is_sensitive(entry.sensitive)
}
