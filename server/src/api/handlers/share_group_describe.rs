//! ShareGroupDescribe (KIP-932): describes share groups with their members.

use kafka_protocol::messages::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse, TopicName,
    share_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions},
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        HandlerAction, RequestContext,
        access::OPERATIONS_NOT_REQUESTED,
        share::{self, ShareError},
        topic::text,
    },
    group::ShareMember,
    metadata::{Operation, ResourceType},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[field("group_ids", Kind::List(&Kind::String)), field("include_authorized_operations", Kind::Bool)],
};

pub(in crate::api) fn handle(context: &RequestContext, request: ShareGroupDescribeRequest) -> HandlerAction {
    let refused = |error: ShareError| {
        DescribedGroup::default().with_error_code(error.error_code).with_error_message(error.text())
    };
    let groups = request.group_ids.into_iter().map(|group_id| {
        describe(context, &group_id, request.include_authorized_operations)
            .unwrap_or_else(refused)
            .with_group_id(group_id)
    });
    HandlerAction::ready(&ShareGroupDescribeResponse::default().with_groups(groups.collect()), context.version)
}

fn describe(context: &RequestContext, group_id: &str, with_operations: bool) -> Result<DescribedGroup, ShareError> {
    share::authorize(context, Operation::Describe, group_id)?;
    let (state, epoch, members) = context.broker.groups.describe_share_group(group_id)?;
    let operations = if with_operations {
        context.authorized_operations(ResourceType::Group, group_id)
    } else {
        OPERATIONS_NOT_REQUESTED
    };
    Ok(DescribedGroup::default()
        .with_group_state(state.into())
        .with_group_epoch(epoch)
        .with_assignment_epoch(epoch)
        .with_assignor_name("simple".into())
        .with_members(members.into_iter().map(|one| member(context, one)).collect::<Result<_, _>>()?)
        .with_authorized_operations(operations))
}

/// The description names all assigned topics, so the client must be allowed to describe each of them.
fn member(context: &RequestContext, member: ShareMember) -> Result<Member, ShareError> {
    let (image, mut topics) = (context.broker.controller.image(), Vec::new());
    for (topic_id, partitions) in member.assigned {
        let Some(topic) = image.topic_by_id(topic_id) else { continue };
        context.authorize_topic(Operation::Describe, &topic.name)?;
        topics.push(
            TopicPartitions::default()
                .with_topic_id(topic_id)
                .with_topic_name(TopicName(text(&topic.name)))
                .with_partitions(partitions),
        );
    }
    Ok(Member::default()
        .with_member_id(member.id.into())
        .with_rack_id(member.rack_id.map(Into::into))
        .with_member_epoch(member.epoch)
        .with_client_id(member.client_id.into())
        .with_client_host(member.client_host.into())
        .with_subscribed_topic_names(member.topics.iter().map(|name| TopicName(text(name))).collect())
        .with_assignment(Assignment::default().with_topic_partitions(topics)))
}
