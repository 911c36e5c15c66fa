//! ShareGroupHeartbeat (KIP-932): receives a member's subscription, and returns its assignment.

use kafka_protocol::messages::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    share_group_heartbeat_response::{Assignment, TopicPartitions},
};
use tidemark_wire::{
    TOPIC_NAME_LEN_MAX,
    shape::{Kind, Shape, field},
};

use crate::{
    api::{
        HandlerAction, Reply, RequestContext,
        share::{self, MEMBER_ID_LEN_MAX, ShareError},
    },
    group::{LEAVES, ShareHeartbeat},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[
        field("group_id", Kind::String),
        field("member_id", Kind::String),
        field("member_epoch", Kind::Int32),
        field("rack_id", Kind::String).nullable_since(0),
        field("subscribed_topic_names", Kind::List(&Kind::String)).nullable_since(0),
    ],
};

/// The longest subscription, so that a member fits into one batch with its group.
const SUBSCRIPTION_BYTES_MAX: usize = 100_000;

pub(in crate::api) fn handle(context: &RequestContext, request: ShareGroupHeartbeatRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let refused = |error: ShareError| {
            ShareGroupHeartbeatResponse::default().with_error_code(error.error_code).with_error_message(error.text())
        };
        Reply::encode(&heartbeat(&context, request).await.unwrap_or_else(refused), context.version)
    })
}

async fn heartbeat(
    context: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, ShareError> {
    let (group_id, groups) = (request.group_id.as_str(), &context.broker.groups);
    share::authorize(context, Operation::Read, group_id)?;
    let mut topics: Option<Vec<String>> =
        request.subscribed_topic_names.as_ref().map(|names| names.iter().map(|name| name.to_string()).collect());
    if let Some(names) = &mut topics {
        names.sort_unstable();
        names.dedup();
        names.iter().try_for_each(|name| context.authorize_topic(Operation::Describe, name))?;
    }
    check(&request, topics.as_deref().unwrap_or_default()).map_err(ShareError::invalid)?;
    let heartbeat = ShareHeartbeat {
        member_id: request.member_id.to_string(),
        member_epoch: request.member_epoch,
        rack_id: request.rack_id.map(|rack| rack.to_string()),
        topics,
        client_id: context.client_id.as_deref().unwrap_or_default().to_owned(),
        client_host: format!("/{}", context.connection.peer),
    };
    let (epoch, assigned) = groups.share_heartbeat(group_id, heartbeat).await?;
    if let Some(assigned) = &assigned {
        // The start offsets are fixed now, so that a member which stops before its first fetch loses no later record.
        let starts = groups.share_starts(group_id)?;
        let ids = assigned
            .iter()
            .flat_map(|(topic_id, partitions)| partitions.iter().map(|partition| (*topic_id, *partition)));
        let new: Vec<_> = ids.filter(|id| starts.binary_search_by_key(id, |start| start.id).is_err()).collect();
        share::ask_leaders(&context.broker, group_id, &new, true).await;
    }
    let topic = |(topic_id, partitions)| TopicPartitions::default().with_topic_id(topic_id).with_partitions(partitions);
    Ok(ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(request.member_id))
        .with_member_epoch(epoch)
        .with_heartbeat_interval_ms(if epoch == LEAVES {
            0
        } else {
            groups.share_settings(group_id).numbers.heartbeat_interval_ms
        })
        .with_assignment(
            assigned.map(|topics| Assignment::default().with_topic_partitions(topics.into_iter().map(topic).collect())),
        ))
}

fn check(request: &ShareGroupHeartbeatRequest, topics: &[String]) -> Result<(), &'static str> {
    let is_unfit = |text: &str, len_max: usize| text.trim().is_empty() || text.len() > len_max;
    match () {
        () if is_unfit(&request.member_id, MEMBER_ID_LEN_MAX) => Err("a member id must have 1 to 36 characters"),
        () if is_unfit(&request.group_id, usize::MAX) => Err("the group id is empty"),
        () if request.rack_id.as_deref().is_some_and(|rack| is_unfit(rack, 1000)) => {
            Err("a rack id must have 1 to 1,000 characters")
        }
        () if request.member_epoch == 0 && topics.is_empty() => Err("a member must name its topics when it joins"),
        () if request.member_epoch < LEAVES => Err("the member epoch is below -1"),
        () if topics.iter().any(|name| name.len() > TOPIC_NAME_LEN_MAX) => {
            Err("a topic's name has over 249 characters")
        }
        () if topics.iter().map(String::len).sum::<usize>() > SUBSCRIPTION_BYTES_MAX => {
            Err("the subscription has over 100,000 characters")
        }
        () => Ok(()),
    }
}
