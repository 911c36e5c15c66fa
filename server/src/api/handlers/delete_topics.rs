//! DeleteTopics, by name or (from version 6) by id.

use std::collections::HashSet;

use kafka_protocol::{
    error::ResponseError,
    messages::{
        DeleteTopicsRequest, DeleteTopicsResponse, TopicName, delete_topics_request::DeleteTopicState,
        delete_topics_response::DeletableTopicResult,
    },
};
use tidemark_wire::{
    lifetime::TOPIC_DELETION,
    shape::{Kind, Shape, field},
};
use uuid::Uuid;

use crate::{
    api::{
        context::RequestContext,
        error_code::NONE,
        reply::HandlerAction,
        resource::{self, ResourceError},
        throttle::MutationCharge,
        topic::text,
    },
    controller::{ControllerError, TopicRef},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 4,
    fields: &[
        field("topics", Kind::Array(&[field("name", Kind::String).nullable_since(6), field("topic_id", Kind::Uuid)]))
            .since(6),
        field("topic_names", Kind::List(&Kind::String)).until(5),
        field("timeout_ms", Kind::Int32),
    ],
};

/// The first version whose clients understand THROTTLING_QUOTA_EXCEEDED.
const QUOTA_ERROR_SINCE: i16 = 5;

pub(in crate::api) fn handle(context: &RequestContext, request: DeleteTopicsRequest) -> HandlerAction {
    let named = |name| DeleteTopicState::default().with_name(Some(name));
    let requested: Vec<DeleteTopicState> = match context.version {
        ..=5 => request.topic_names.into_iter().map(named).collect(),
        _ => request.topics,
    };
    if !is_enabled(context) {
        let error =
            if context.version < 3 { ResponseError::InvalidRequest } else { ResponseError::TopicDeletionDisabled };
        let results = requested.into_iter().map(|topic| refused(topic, error.code(), "Topic deletion is disabled."));
        return HandlerAction::ready(
            &DeleteTopicsResponse::default().with_responses(results.collect()),
            context.version,
        );
    }
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        // A repeated topic gets one error.
        let mut seen = HashSet::new();
        let (mut requested, again): (Vec<_>, Vec<_>) =
            requested.into_iter().partition(|topic| seen.insert(identity(topic)));
        let again: HashSet<Identity> = again.iter().map(identity).collect();
        let mut charge = MutationCharge::new(&context, context.version >= QUOTA_ERROR_SINCE);
        let checked = requested.iter_mut().map(|topic| {
            let target = parse(topic, again.contains(&identity(topic)))?;
            admit(&context, &mut charge, &target, topic).map(|()| target)
        });
        let controller = &context.broker.controller;
        let delete = |topics: Vec<_>| async move { controller.delete_topics(&topics).await };
        let deleted = resource::decided(checked.collect(), delete).await;
        let throttle_ms = charge.settle(&deleted.iter().flatten().map(|(name, _)| name.as_str()).collect::<Vec<_>>());
        deleted.iter().flatten().for_each(|(name, _)| context.audit("topic deleted", name));
        let results = requested.into_iter().zip(deleted).map(|(topic, deleted)| match deleted {
            Ok((name, id)) => gone(name, id),
            Err(error) => refused(topic, error.code, &error.message),
        });
        DeleteTopicsResponse::default().with_responses(results.collect()).with_throttle_time_ms(throttle_ms)
    })
}

/// Whether `delete.topic.enable` is on, both here and in the cluster.
pub(super) fn is_enabled(context: &RequestContext) -> bool {
    let controller = &context.broker.controller;
    context.broker.config.delete_topics
        && controller.default_of(&controller.image(), &TOPIC_DELETION).text.eq_ignore_ascii_case("true")
}

/// Checks the permission and the quota for one topic. If the client may describe the topic, this adds the name to
/// `entry`, from which an error result is built.
fn admit(
    context: &RequestContext,
    charge: &mut MutationCharge<'_>,
    target: &TopicRef,
    entry: &mut DeleteTopicState,
) -> Result<(), ResourceError> {
    let image = context.broker.controller.image();
    let name = match target {
        TopicRef::Name(name) => name,
        TopicRef::Id(id) => match image.topic_by_id(*id) {
            Some(topic) => &topic.name,
            None if context.may_on_cluster(Operation::Delete) => return Ok(()),
            None => return Err(ControllerError::UnknownTopicId.into()),
        },
    };
    let topic = image.topic(name);
    if let Err(denial) = context.authorize_cluster_or_topic(Operation::Delete, name) {
        if context.may_describe_topic(name) {
            topic.ok_or(ControllerError::UnknownTopic)?;
            entry.name = Some(TopicName(text(name)));
        }
        return Err(context.explain(denial));
    }
    Ok(charge.admit(name, topic.map_or(0, |topic| topic.partitions.len()))?)
}

/// The fields by which duplicate entries are detected.
type Identity = (Option<TopicName>, Uuid);

fn identity(topic: &DeleteTopicState) -> Identity {
    (topic.name.clone(), topic.topic_id)
}

fn parse(topic: &DeleteTopicState, doubled: bool) -> Result<TopicRef, ControllerError> {
    let refuse = |what: &str| Err(ControllerError::InvalidRequest(what.into()));
    match (&topic.name, topic.topic_id.is_nil()) {
        (Some(_), true) if doubled => refuse("Duplicate topic name."),
        (None, false) if doubled => refuse("Duplicate topic id."),
        (Some(name), true) => Ok(TopicRef::Name(name.to_string())),
        (None, false) => Ok(TopicRef::Id(topic.topic_id)),
        (Some(_), false) => refuse("You may not specify both topic name and topic id."),
        (None, true) => refuse("Neither topic name nor id were specified."),
    }
}

fn gone(name: String, id: Uuid) -> DeletableTopicResult {
    DeletableTopicResult::default()
        .with_name(Some(TopicName(name.into())))
        .with_topic_id(id)
        .with_error_code(NONE)
        .with_error_message(None)
}

fn refused(topic: DeleteTopicState, code: i16, message: &str) -> DeletableTopicResult {
    DeletableTopicResult::default()
        .with_name(topic.name)
        .with_topic_id(topic.topic_id)
        .with_error_code(code)
        .with_error_message(Some(text(message)))
}
