//! ConsumerGroupDescribe (KIP-848): describes consumer groups with their members' current and target assignments.
//! `describe_groups` handles classic groups.

use kafka_protocol::{
    error::ResponseError,
    messages::{
        ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId, TopicName,
        consumer_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions},
    },
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        access::OPERATIONS_NOT_REQUESTED,
        context::RequestContext,
        error_code::{ErrorCode, NONE, denial_text},
        reply::HandlerAction,
        topic::text,
    },
    group::{ConsumerGroupDescription, ConsumerMemberDescription, GroupError, NamedPartitions},
    metadata::{Operation, ResourceType},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[field("group_ids", Kind::List(&Kind::String)), field("include_authorized_operations", Kind::Bool)],
};

/// The first version that reports each member's protocol.
const MEMBER_TYPE_SINCE: i16 = 1;
const CLASSIC: i8 = 0;
const CONSUMER: i8 = 1;
const UNKNOWN: i8 = -1;

pub(in crate::api) fn handle(context: &RequestContext, request: ConsumerGroupDescribeRequest) -> HandlerAction {
    let version = context.version;
    let is_enabled = context.broker.serves_consumer_protocol();
    let groups = request.group_ids.into_iter().map(|group_id| {
        if let Err(denial) = context.authorize_group(Operation::Describe, &group_id) {
            return DescribedGroup::default().with_group_id(group_id).with_error_code(denial.code());
        }
        let described = match context.broker.groups.describe_consumer_group(&group_id) {
            _ if !is_enabled => DescribedGroup::default()
                .with_group_id(group_id)
                .with_error_code(ResponseError::UnsupportedVersion.code()),
            Ok(group) => match authorize_assignments(context, &group) {
                Ok(()) => describe(group, version),
                Err(denial) => DescribedGroup::default()
                    .with_group_id(group_id)
                    .with_error_code(denial.code())
                    .with_error_message(denial_text(denial)),
            },
            Err(error) => refused(group_id, error),
        };
        match request.include_authorized_operations && described.error_code == NONE {
            true => {
                let operations = context.authorized_operations(ResourceType::Group, &described.group_id);
                described.with_authorized_operations(operations)
            }
            false => described.with_authorized_operations(OPERATIONS_NOT_REQUESTED),
        }
    });
    HandlerAction::ready(&ConsumerGroupDescribeResponse::default().with_groups(groups.collect()), version)
}

/// The description names all assigned topics, so the client must be allowed to describe each of them.
fn authorize_assignments(context: &RequestContext, group: &ConsumerGroupDescription) -> Result<(), ResponseError> {
    let mut topics = group.members.iter().flat_map(|member| member.assigned.iter().chain(&member.target));
    topics.try_for_each(|(_, name, _)| context.authorize_topic(Operation::Describe, name))
}

fn describe(group: ConsumerGroupDescription, version: i16) -> DescribedGroup {
    DescribedGroup::default()
        .with_error_code(NONE)
        .with_group_id(GroupId(group.group_id.into()))
        .with_group_state(group.state.name().into())
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.assignment_epoch)
        .with_assignor_name(group.assignor.into())
        .with_members(group.members.into_iter().map(|described| member(described, version)).collect())
}

fn member(member: ConsumerMemberDescription, version: i16) -> Member {
    let member_type = match member.is_classic {
        _ if version < MEMBER_TYPE_SINCE => UNKNOWN,
        true => CLASSIC,
        false => CONSUMER,
    };
    Member::default()
        .with_member_id(member.member_id.into())
        .with_instance_id(member.instance_id.map(StrBytes::from))
        .with_rack_id(member.rack_id.map(StrBytes::from))
        .with_member_epoch(member.epoch)
        .with_client_id(member.client_id.into())
        .with_client_host(member.client_host.into())
        .with_subscribed_topic_names(member.topics.into_iter().map(|name| TopicName(name.into())).collect())
        .with_subscribed_topic_regex(member.regex.map(StrBytes::from))
        .with_assignment(assignment(member.assigned))
        .with_target_assignment(assignment(member.target))
        .with_member_type(member_type)
}

fn assignment(partitions: Vec<NamedPartitions>) -> Assignment {
    let topics = partitions.into_iter().map(|(topic_id, name, partitions)| {
        TopicPartitions::default()
            .with_topic_id(topic_id)
            .with_topic_name(TopicName(name.into()))
            .with_partitions(partitions)
    });
    Assignment::default().with_topic_partitions(topics.collect())
}

fn refused(group_id: GroupId, error: GroupError) -> DescribedGroup {
    let message = (error == GroupError::GroupIdNotFound).then(|| text(&format!("Group {} not found.", *group_id)));
    DescribedGroup::default().with_group_id(group_id).with_error_code(error.error_code()).with_error_message(message)
}
