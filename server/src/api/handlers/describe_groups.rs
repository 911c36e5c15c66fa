//! DescribeGroups: describes classic groups and their members. An unknown group has the state Dead, and from version 6
//! also an error.

use kafka_protocol::{
    messages::{
        DescribeGroupsRequest, DescribeGroupsResponse, GroupId,
        describe_groups_response::{DescribedGroup, DescribedGroupMember},
    },
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        access::OPERATIONS_NOT_REQUESTED,
        context::RequestContext,
        error_code::{ErrorCode, NONE},
        reply::HandlerAction,
        topic::text,
    },
    group::{GroupDescription, GroupError, GroupState, MemberDescription},
    metadata::{Operation, ResourceType},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 5,
    fields: &[field("groups", Kind::List(&Kind::String)), field("include_authorized_operations", Kind::Bool).since(3)],
};

/// The first version with an error for an unknown group.
const NOT_FOUND_SINCE: i16 = 6;

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeGroupsRequest) -> HandlerAction {
    let version = context.version;
    let groups = request.groups.into_iter().map(|group_id| {
        if let Err(denial) = context.authorize_group(Operation::Describe, &group_id) {
            return DescribedGroup::default().with_group_id(group_id).with_error_code(denial.code());
        }
        let described = match context.broker.groups.describe(&group_id) {
            Ok(group) => describe(group),
            Err(error) => refused(group_id, error, version),
        };
        match request.include_authorized_operations && described.error_code == NONE {
            true => {
                let operations = context.authorized_operations(ResourceType::Group, &described.group_id);
                described.with_authorized_operations(operations)
            }
            false => described.with_authorized_operations(OPERATIONS_NOT_REQUESTED),
        }
    });
    HandlerAction::ready(&DescribeGroupsResponse::default().with_groups(groups.collect()), version)
}

fn describe(group: GroupDescription) -> DescribedGroup {
    DescribedGroup::default()
        .with_error_code(NONE)
        .with_group_id(GroupId(group.group_id.into()))
        .with_group_state(group.state.name().into())
        .with_protocol_type(group.protocol_type.into())
        .with_protocol_data(group.protocol_name.into())
        .with_members(group.members.into_iter().map(member).collect())
}

fn member(member: MemberDescription) -> DescribedGroupMember {
    DescribedGroupMember::default()
        .with_member_id(member.member_id.into())
        .with_group_instance_id(member.group_instance_id.map(StrBytes::from))
        .with_client_id(member.client_id.into())
        .with_client_host(member.client_host.into())
        .with_member_metadata(member.metadata)
        .with_member_assignment(member.assignment)
}

fn refused(group_id: GroupId, error: GroupError, version: i16) -> DescribedGroup {
    let name = group_id.to_string();
    let described = DescribedGroup::default().with_group_id(group_id);
    let dead = GroupState::Dead.name();
    match error {
        GroupError::GroupIdNotFound if version < NOT_FOUND_SINCE => described.with_group_state(dead.into()),
        GroupError::GroupIdNotFound => described
            .with_group_state(dead.into())
            .with_error_code(error.error_code())
            .with_error_message(Some(text(&format!("Group {name} not found.")))),
        error => described.with_error_code(error.error_code()),
    }
}
