//! UnregisterBroker (KIP-631): removes the registration of a broker that has left permanently.

use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE, denial_text},
        reply::HandlerAction,
        topic::text,
    },
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape { flexible_since: 0, fields: &[field("broker_id", Kind::Int32)] };

pub(in crate::api) fn handle(context: &RequestContext, request: UnregisterBrokerRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_cluster(Operation::Alter) {
        let response =
            UnregisterBrokerResponse::default().with_error_code(denial.code()).with_error_message(denial_text(denial));
        return HandlerAction::ready(&response, context.version);
    }
    let (context, controller) = (context.clone(), context.broker.controller.clone());
    HandlerAction::decided(context.version, async move {
        let outcome = controller.unregister_broker(request.broker_id.0).await;
        match outcome.inspect(|()| context.audit("broker unregistered", request.broker_id.0)) {
            Ok(()) => UnregisterBrokerResponse::default().with_error_code(NONE),
            Err(error) => UnregisterBrokerResponse::default()
                .with_error_code(error.error_code())
                .with_error_message(Some(text(&error.to_string()))),
        }
    })
}
