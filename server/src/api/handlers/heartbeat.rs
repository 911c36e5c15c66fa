//! Heartbeat: keeps a member of a classic group alive and notifies it of a rebalance.

use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE},
        reply::HandlerAction,
    },
    group::{GroupError, Heartbeat},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 4,
    fields: &[
        field("group_id", Kind::String),
        field("generation_id", Kind::Int32),
        field("member_id", Kind::String),
        field("group_instance_id", Kind::String).since(3).nullable_since(3),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: HeartbeatRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_group(Operation::Read, &request.group_id) {
        let response = HeartbeatResponse::default().with_error_code(denial.code());
        return HandlerAction::ready(&response, context.version);
    }
    let code = match heartbeat(context, request) {
        // A member need not react while the coordinator is loading.
        Ok(()) | Err(GroupError::CoordinatorLoadInProgress) => NONE,
        Err(error) => error.error_code(),
    };
    HandlerAction::ready(&HeartbeatResponse::default().with_error_code(code), context.version)
}

fn heartbeat(context: &RequestContext, request: HeartbeatRequest) -> Result<(), GroupError> {
    if request.group_id.is_empty() {
        return Err(GroupError::InvalidGroupId);
    }
    context.broker.groups.heartbeat(&Heartbeat {
        group_id: request.group_id.to_string(),
        generation_id: request.generation_id,
        member_id: request.member_id.to_string(),
        group_instance_id: request.group_instance_id.map(|id| id.to_string()),
    })
}
