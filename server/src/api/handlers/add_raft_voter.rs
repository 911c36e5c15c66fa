//! AddRaftVoter (KIP-853): makes an observer of the metadata log a voter. The address comes from the broker's
//! registration, and the request's listeners are ignored.

use std::time::Duration;

use kafka_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE, denial_text},
        reply::HandlerAction,
        topic::text,
    },
    controller::VoterKey,
    metadata::Operation,
};

/// The longest wait for the new voter to catch up, regardless of the request's timeout.
const CATCH_UP_MS_MAX: i32 = 60_000;

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[
        field("cluster_id", Kind::String).nullable_since(0),
        field("timeout_ms", Kind::Int32),
        field("voter_id", Kind::Int32),
        field("voter_directory_id", Kind::Uuid),
        field(
            "listeners",
            Kind::Array(&[field("name", Kind::String), field("host", Kind::String), field("port", Kind::Uint16)]),
        ),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: AddRaftVoterRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_cluster(Operation::Alter) {
        let response =
            AddRaftVoterResponse::default().with_error_code(denial.code()).with_error_message(denial_text(denial));
        return HandlerAction::ready(&response, context.version);
    }
    let (context, controller) = (context.clone(), context.broker.controller.clone());
    let voter = VoterKey {
        cluster_id: request.cluster_id.map(|id| id.to_string()),
        broker_id: request.voter_id,
        directory_id: request.voter_directory_id,
    };
    let within = Duration::from_millis(request.timeout_ms.clamp(0, CATCH_UP_MS_MAX).unsigned_abs().into());
    HandlerAction::decided(context.version, async move {
        let outcome = controller.add_voter(&voter, within).await;
        match outcome.inspect(|()| context.audit("voter added", voter.broker_id)) {
            Ok(()) => AddRaftVoterResponse::default().with_error_code(NONE).with_error_message(None),
            Err(error) => AddRaftVoterResponse::default()
                .with_error_code(error.error_code())
                .with_error_message(Some(text(&error.to_string()))),
        }
    })
}
