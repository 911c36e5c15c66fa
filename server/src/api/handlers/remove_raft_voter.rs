//! RemoveRaftVoter (KIP-853): turns a voter of the metadata log into an observer.

use kafka_protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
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

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[
        field("cluster_id", Kind::String).nullable_since(0),
        field("voter_id", Kind::Int32),
        field("voter_directory_id", Kind::Uuid),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: RemoveRaftVoterRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_cluster(Operation::Alter) {
        let response =
            RemoveRaftVoterResponse::default().with_error_code(denial.code()).with_error_message(denial_text(denial));
        return HandlerAction::ready(&response, context.version);
    }
    let (context, controller) = (context.clone(), context.broker.controller.clone());
    let voter = VoterKey {
        cluster_id: request.cluster_id.map(|id| id.to_string()),
        broker_id: request.voter_id,
        directory_id: request.voter_directory_id,
    };
    HandlerAction::decided(context.version, async move {
        let outcome = controller.remove_voter(&voter).await;
        match outcome.inspect(|()| context.audit("voter removed", voter.broker_id)) {
            Ok(()) => RemoveRaftVoterResponse::default().with_error_code(NONE).with_error_message(None),
            Err(error) => RemoveRaftVoterResponse::default()
                .with_error_code(error.error_code())
                .with_error_message(Some(text(&error.to_string()))),
        }
    })
}
