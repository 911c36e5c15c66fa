//! LeaveGroup (KIP-345): removes one member from a classic group, or several from version 3.

use kafka_protocol::{
    messages::{
        LeaveGroupRequest, LeaveGroupResponse, leave_group_request::MemberIdentity,
        leave_group_response::MemberResponse,
    },
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE},
        reply::HandlerAction,
    },
    group::{GroupError, LeavingMember, LeftMember},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 4,
    fields: &[
        field("group_id", Kind::String),
        field("member_id", Kind::String).until(2),
        field(
            "members",
            Kind::Array(&[
                field("member_id", Kind::String),
                field("group_instance_id", Kind::String).nullable_since(0),
                field("reason", Kind::String).since(5).nullable_since(5),
            ]),
        )
        .since(3),
    ],
};

/// The first version with a list of members.
const MEMBERS_SINCE: i16 = 3;

pub(in crate::api) fn handle(context: &RequestContext, request: LeaveGroupRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_group(Operation::Read, &request.group_id) {
        let response = LeaveGroupResponse::default().with_error_code(denial.code());
        return HandlerAction::ready(&response, context.version);
    }
    let version = context.version;
    let members = match version {
        ..MEMBERS_SINCE => vec![MemberIdentity::default().with_member_id(request.member_id)],
        _ => request.members,
    };
    let left = match request.group_id.is_empty() {
        true => Err(GroupError::InvalidGroupId),
        false => context.broker.groups.leave(&request.group_id, members.into_iter().map(leaving).collect()),
    };
    let response = match left {
        Err(error) => LeaveGroupResponse::default().with_error_code(error.error_code()),
        Ok(left) if version < MEMBERS_SINCE => {
            LeaveGroupResponse::default().with_error_code(left.first().map_or(NONE, code))
        }
        Ok(left) => LeaveGroupResponse::default().with_members(left.into_iter().map(member).collect()),
    };
    HandlerAction::ready(&response, version)
}

fn leaving(member: MemberIdentity) -> LeavingMember {
    let owned = |text: Option<StrBytes>| text.map(|text| text.to_string());
    LeavingMember {
        member_id: member.member_id.to_string(),
        group_instance_id: owned(member.group_instance_id),
        reason: owned(member.reason),
    }
}

fn code(left: &LeftMember) -> i16 {
    left.error.map_or(NONE, |error| error.error_code())
}

fn member(left: LeftMember) -> MemberResponse {
    let code = code(&left);
    MemberResponse::default()
        .with_member_id(left.member_id.into())
        .with_group_instance_id(left.group_instance_id.map(StrBytes::from))
        .with_error_code(code)
}
