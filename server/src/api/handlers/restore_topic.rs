//! RestoreTopic, a Tidemark request: plans, begins or finishes the restore of one topic, in the controller.

use kafka_protocol::ResponseError;
use tidemark_wire::{
    shape::Shape,
    undo::{BEGIN, PLAN, RestoreTopicRequest, RestoreTopicResponse},
};

use crate::{
    api::{context::RequestContext, propagation, reply::HandlerAction, resource::ResourceError},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = RestoreTopicRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: RestoreTopicRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        restore(&context, &request).await.unwrap_or_else(|error| RestoreTopicResponse {
            error_code: error.code,
            error_message: Some(error.message),
            ..Default::default()
        })
    })
}

async fn restore(
    context: &RequestContext,
    request: &RestoreTopicRequest,
) -> Result<RestoreTopicResponse, ResourceError> {
    context.authorize_cluster(Operation::Alter)?;
    if !request.replaced_id.is_nil() && !super::delete_topics::is_enabled(context) {
        return Err(ResourceError::new(
            ResponseError::TopicDeletionDisabled,
            "Topic deletion is disabled, so restore under another name.",
        ));
    }
    let response = context.broker.controller.restore_topic(request).await?;
    if request.step != PLAN {
        context
            .audit(if request.step == BEGIN { "topic restore begun" } else { "topic restore finished" }, &request.name);
        propagation::await_all_brokers(&context.broker).await;
    }
    Ok(response)
}
