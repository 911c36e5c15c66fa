//! ContinueCopy, a Tidemark request: declares a break of a copy, or stores its offset maps. The controller handles it.

use kafka_protocol::ResponseError;
use tidemark_wire::{
    continuation::{BREAK, Continuation, ContinueCopyRequest, ContinueCopyResponse, RESUME},
    shape::Shape,
};

use crate::{
    api::{context::RequestContext, reply::HandlerAction, resource::ResourceError},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = ContinueCopyRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: ContinueCopyRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        match change(&context, &request).await {
            Ok(continuation) => ContinueCopyResponse { continuation, ..Default::default() },
            Err(error) => ContinueCopyResponse {
                error_code: error.code,
                error_message: Some(error.message),
                ..Default::default()
            },
        }
    })
}

async fn change(context: &RequestContext, request: &ContinueCopyRequest) -> Result<Continuation, ResourceError> {
    context.authorize_topic(Operation::Alter, &request.topic)?;
    // An operator's break has no limit and reports no loss.
    if request.action == RESUME && context.is_of_edge() {
        return Err(ResponseError::TopicAuthorizationFailed.into());
    }
    let continuation = context.broker.controller.continue_copy(request).await?;
    if matches!(request.action, BREAK | RESUME) {
        context.audit("copy continued after a break", &request.topic);
    }
    Ok(continuation)
}
