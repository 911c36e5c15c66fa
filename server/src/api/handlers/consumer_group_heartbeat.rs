//! ConsumerGroupHeartbeat (KIP-848): receives a consumer's subscription and returns the assignment that `group`
//! computes.

use kafka_protocol::{
    error::ResponseError,
    messages::{
        ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
        consumer_group_heartbeat_response::{Assignment, TopicPartitions},
    },
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE, denial_text},
        reply::{HandlerAction, Reply},
        topic::text,
    },
    group::{Assignor, ConsumerHeartbeat, ConsumerHeartbeatResponse, LEAVES, LEAVES_FOR_NOW, Partitions},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[
        field("group_id", Kind::String),
        field("member_id", Kind::String),
        field("member_epoch", Kind::Int32),
        field("instance_id", Kind::String).nullable_since(0),
        field("rack_id", Kind::String).nullable_since(0),
        field("rebalance_timeout_ms", Kind::Int32),
        field("subscribed_topic_names", Kind::List(&Kind::String)).nullable_since(0),
        field("subscribed_topic_regex", Kind::String).since(1).nullable_since(1),
        field("server_assignor", Kind::String).nullable_since(0),
        field(
            "topic_partitions",
            Kind::Array(&[field("topic_id", Kind::Uuid), field("partitions", Kind::List(&Kind::Int32))]),
        )
        .nullable_since(0),
    ],
};

/// The first version whose members choose their ids.
const MEMBER_ID_SINCE: i16 = 1;
/// The value for an unchanged timeout.
const NO_TIMEOUT: i32 = -1;

pub(in crate::api) fn handle(context: &RequestContext, request: ConsumerGroupHeartbeatRequest) -> HandlerAction {
    if let Err(denial) = authorize(context, &request) {
        let response = ConsumerGroupHeartbeatResponse::default()
            .with_error_code(denial.code())
            .with_error_message(denial_text(denial));
        return HandlerAction::ready(&response, context.version);
    }
    let version = context.version;
    let groups = context.broker.groups.clone();
    let refused = match check(&request, version) {
        _ if !context.broker.serves_consumer_protocol() => Some((ResponseError::UnsupportedVersion, None)),
        Err(message) => Some((ResponseError::InvalidRequest, Some(message.to_owned()))),
        Ok(()) => unsupported_assignor(&request, &groups.config().consumer.assignors),
    };
    if let Some((error, message)) = refused {
        let response = ConsumerGroupHeartbeatResponse::default().with_error_code(error.code());
        return HandlerAction::ready(&response.with_error_message(message.map(StrBytes::from)), version);
    }
    let heartbeat = heartbeat(context, request);
    HandlerAction::Exclusive(Box::pin(async move {
        let response = match groups.consumer_heartbeat(heartbeat).await {
            Ok(response) => answered(response),
            Err(error) => ConsumerGroupHeartbeatResponse::default()
                .with_error_code(error.error_code())
                .with_error_message(Some(text(&error.to_string()))),
        };
        Reply::encode(&response, version)
    }))
}

fn authorize(context: &RequestContext, request: &ConsumerGroupHeartbeatRequest) -> Result<(), ResponseError> {
    context.authorize_group(Operation::Read, &request.group_id)?;
    request
        .subscribed_topic_names
        .iter()
        .flatten()
        .try_for_each(|name| context.authorize_topic(Operation::Describe, name))
}

/// Validates the request, in the same order as Kafka.
fn check(request: &ConsumerGroupHeartbeatRequest, version: i16) -> Result<(), &'static str> {
    let is_blank = |text: &str| text.trim().is_empty();
    let epoch = request.member_epoch;
    match () {
        () if (version >= MEMBER_ID_SINCE || epoch > 0 || epoch == LEAVES) && is_blank(&request.member_id) => {
            Err("MemberId can't be empty.")
        }
        () if is_blank(&request.group_id) => Err("GroupId can't be empty."),
        () if request.instance_id.as_deref().is_some_and(is_blank) => Err("InstanceId can't be empty."),
        () if request.rack_id.as_deref().is_some_and(is_blank) => Err("RackId can't be empty."),
        () if epoch == 0 && request.rebalance_timeout_ms == NO_TIMEOUT => {
            Err("RebalanceTimeoutMs must be provided in first request.")
        }
        () if epoch == 0 && request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) => {
            Err("TopicPartitions must be empty when (re-)joining.")
        }
        () if epoch == 0 && request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() => {
            Err("Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.")
        }
        () if epoch == LEAVES_FOR_NOW && request.instance_id.is_none() => Err("InstanceId can't be null."),
        () if epoch < LEAVES_FOR_NOW => Err("MemberEpoch is invalid."),
        () => Ok(()),
    }
}

fn unsupported_assignor(
    request: &ConsumerGroupHeartbeatRequest,
    supported: &[Assignor],
) -> Option<(ResponseError, Option<String>)> {
    let name = request.server_assignor.as_deref()?;
    let supported: Vec<&str> = supported.iter().map(|assignor| assignor.name()).collect();
    let message = || format!("ServerAssignor {name} is not supported. Supported assignors: {}.", supported.join(", "));
    (!supported.contains(&name)).then(|| (ResponseError::UnsupportedAssignor, Some(message())))
}

fn heartbeat(context: &RequestContext, request: ConsumerGroupHeartbeatRequest) -> ConsumerHeartbeat {
    let owned = request.topic_partitions.map(|topics| {
        let mut owned = Partitions::new();
        for topic in topics {
            owned.entry(topic.topic_id).or_default().extend(topic.partitions);
        }
        owned
    });
    let text = |text: StrBytes| text.to_string();
    ConsumerHeartbeat {
        group_id: request.group_id.to_string(),
        member_id: request.member_id.to_string(),
        member_epoch: request.member_epoch,
        instance_id: request.instance_id.map(text),
        rack_id: request.rack_id.map(text),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms != NO_TIMEOUT),
        topics: request.subscribed_topic_names.map(|names| names.iter().map(|name| name.to_string()).collect()),
        regex: request.subscribed_topic_regex.map(text),
        assignor: request.server_assignor.map(text),
        owned,
        describable_topics: context.describable_topics(),
        client_id: context.client_id.as_deref().unwrap_or_default().to_owned(),
        client_host: format!("/{}", context.connection.peer),
    }
}

fn answered(response: ConsumerHeartbeatResponse) -> ConsumerGroupHeartbeatResponse {
    let assignment = response.assignment.map(|partitions| {
        let topics = partitions.into_iter().map(|(topic_id, partitions)| {
            TopicPartitions::default().with_topic_id(topic_id).with_partitions(partitions.into_iter().collect())
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });
    ConsumerGroupHeartbeatResponse::default()
        .with_error_code(NONE)
        .with_member_id(Some(response.member_id.into()))
        .with_member_epoch(response.member_epoch)
        .with_heartbeat_interval_ms(response.heartbeat_interval_ms)
        .with_assignment(assignment)
}
