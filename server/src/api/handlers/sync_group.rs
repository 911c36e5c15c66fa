//! SyncGroup: receives a generation's assignment from the group's leader and returns each member's part. `group` keeps
//! the state.

use kafka_protocol::{
    messages::{SyncGroupRequest, SyncGroupResponse},
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE},
        reply::{HandlerAction, Reply},
    },
    group::{GroupError, SyncGroup, SyncResponse},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 4,
    fields: &[
        field("group_id", Kind::String),
        field("generation_id", Kind::Int32),
        field("member_id", Kind::String),
        field("group_instance_id", Kind::String).since(3).nullable_since(3),
        field("protocol_type", Kind::String).since(5).nullable_since(5),
        field("protocol_name", Kind::String).since(5).nullable_since(5),
        field("assignments", Kind::Array(&[field("member_id", Kind::String), field("assignment", Kind::Bytes)])),
    ],
};

/// The first version that must name the protocol.
const PROTOCOL_SINCE: i16 = 5;

pub(in crate::api) fn handle(context: &RequestContext, request: SyncGroupRequest) -> HandlerAction {
    let version = context.version;
    let names_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
    if version >= PROTOCOL_SINCE && !names_protocol {
        return HandlerAction::ready(&refused(GroupError::InconsistentGroupProtocol), version);
    }
    if let Err(denial) = context.authorize_group(Operation::Read, &request.group_id) {
        let response = SyncGroupResponse::default().with_error_code(denial.code());
        return HandlerAction::ready(&response, context.version);
    }
    if request.group_id.is_empty() {
        return HandlerAction::ready(&refused(GroupError::InvalidGroupId), version);
    }
    let (groups, sync) = (context.broker.groups.clone(), sync_group(request));
    HandlerAction::Exclusive(Box::pin(async move {
        Reply::encode(&groups.sync(sync).await.map_or_else(refused, synced), version)
    }))
}

fn sync_group(request: SyncGroupRequest) -> SyncGroup {
    let owned = |text: Option<StrBytes>| text.map(|text| text.to_string());
    SyncGroup {
        group_id: request.group_id.to_string(),
        generation_id: request.generation_id,
        member_id: request.member_id.to_string(),
        group_instance_id: owned(request.group_instance_id),
        protocol_type: owned(request.protocol_type),
        protocol_name: owned(request.protocol_name),
        assignments: request
            .assignments
            .into_iter()
            .map(|part| (part.member_id.to_string(), part.assignment))
            .collect(),
    }
}

fn synced(SyncResponse { protocol_type, protocol_name, assignment }: SyncResponse) -> SyncGroupResponse {
    SyncGroupResponse::default()
        .with_error_code(NONE)
        .with_protocol_type(protocol_type.map(StrBytes::from))
        .with_protocol_name(protocol_name.map(StrBytes::from))
        .with_assignment(assignment)
}

fn refused(error: GroupError) -> SyncGroupResponse {
    SyncGroupResponse::default().with_error_code(error.error_code())
}
