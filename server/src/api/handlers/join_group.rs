//! JoinGroup (KIP-345 static members, KIP-394 member ids, KIP-814 skipped assignments): waits until `group` starts the
//! next generation.

use kafka_protocol::{
    messages::{JoinGroupRequest, JoinGroupResponse, join_group_response::JoinGroupResponseMember},
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE},
        reply::{HandlerAction, Reply},
        topic::text,
    },
    group::{GroupError, JoinError, JoinGroup, JoinResponse, JoinedMember},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 6,
    fields: &[
        field("group_id", Kind::String),
        field("session_timeout_ms", Kind::Int32),
        field("rebalance_timeout_ms", Kind::Int32).since(1),
        field("member_id", Kind::String),
        field("group_instance_id", Kind::String).since(5).nullable_since(5),
        field("protocol_type", Kind::String),
        field("protocols", Kind::Array(&[field("name", Kind::String), field("metadata", Kind::Bytes)])),
        field("reason", Kind::String).since(8).nullable_since(8),
    ],
};

/// The first version in which a new member must rejoin with the id that it was given.
const MEMBER_ID_REQUIRED_SINCE: i16 = 4;
/// The first version in which the protocol name may be null.
const NULL_PROTOCOL_SINCE: i16 = 7;
/// The first version in which the leader can be instructed to skip the assignment.
const SKIP_ASSIGNMENT_SINCE: i16 = 9;

pub(in crate::api) fn handle(context: &RequestContext, request: JoinGroupRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_group(Operation::Read, &request.group_id) {
        let response = JoinGroupResponse::default()
            .with_error_code(denial.code())
            .with_protocol_name(protocol_name(None, context.version));
        return HandlerAction::ready(&response, context.version);
    }
    let version = context.version;
    if request.group_id.is_empty() {
        let (error, member_id) = (GroupError::InvalidGroupId, request.member_id.to_string());
        return HandlerAction::ready(&refused(JoinError { error, member_id }, version), version);
    }
    let (groups, join) = (context.broker.groups.clone(), join_group(context, request));
    HandlerAction::Exclusive(Box::pin(async move {
        let response = match groups.join(join).await {
            Ok(member) => joined(member, version),
            Err(refusal) => refused(refusal, version),
        };
        Reply::encode(&response, version)
    }))
}

fn join_group(context: &RequestContext, request: JoinGroupRequest) -> JoinGroup {
    let version = context.version;
    let rebalance_timeout_ms = if version == 0 { request.session_timeout_ms } else { request.rebalance_timeout_ms };
    let is_static = request.group_instance_id.is_some();
    JoinGroup {
        group_id: request.group_id.to_string(),
        member_id: request.member_id.to_string(),
        group_instance_id: request.group_instance_id.as_deref().map(str::to_owned),
        client_id: context.client_id.as_deref().unwrap_or_default().to_owned(),
        client_host: format!("/{}", context.connection.peer),
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms,
        protocol_type: request.protocol_type.to_string(),
        protocols: request.protocols.into_iter().map(|known| (known.name.to_string(), known.metadata)).collect(),
        reason: request.reason.as_deref().map(str::to_owned),
        requires_known_member_id: version >= MEMBER_ID_REQUIRED_SINCE && !is_static,
        supports_skipping_assignment: version >= SKIP_ASSIGNMENT_SINCE,
    }
}

fn joined(member: JoinResponse, version: i16) -> JoinGroupResponse {
    let members = member.members.into_iter().map(|JoinedMember { member_id, group_instance_id, metadata }| {
        JoinGroupResponseMember::default()
            .with_member_id(member_id.into())
            .with_group_instance_id(group_instance_id.map(StrBytes::from))
            .with_metadata(metadata)
    });
    JoinGroupResponse::default()
        .with_error_code(NONE)
        .with_generation_id(member.generation_id)
        .with_protocol_type(member.protocol_type.map(StrBytes::from))
        .with_protocol_name(protocol_name(member.protocol_name, version))
        .with_leader(member.leader.into())
        .with_skip_assignment(member.skip_assignment)
        .with_member_id(member.member_id.into())
        .with_members(members.collect())
}

fn refused(JoinError { error, member_id }: JoinError, version: i16) -> JoinGroupResponse {
    JoinGroupResponse::default()
        .with_error_code(error.error_code())
        .with_generation_id(-1)
        .with_protocol_name(protocol_name(None, version))
        .with_member_id(text(&member_id))
}

fn protocol_name(name: Option<String>, version: i16) -> Option<StrBytes> {
    match name {
        None if version < NULL_PROTOCOL_SINCE => Some(StrBytes::new()),
        name => name.map(StrBytes::from),
    }
}
