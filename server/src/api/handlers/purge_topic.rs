//! PurgeTopic, a Tidemark request: deletes for good what was set aside of a topic. The controller handles it.

use tidemark_wire::{
    shape::Shape,
    undo::{PurgeTopicRequest, PurgeTopicResponse},
};

use crate::{
    api::{context::RequestContext, propagation, reply::HandlerAction, resource::ResourceError},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = PurgeTopicRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: PurgeTopicRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        purge(&context, &request).await.unwrap_or_else(|error| PurgeTopicResponse {
            error_code: error.code,
            error_message: Some(error.message),
            ..Default::default()
        })
    })
}

async fn purge(context: &RequestContext, request: &PurgeTopicRequest) -> Result<PurgeTopicResponse, ResourceError> {
    context.authorize_cluster_or_topic(Operation::Delete, &request.name).map_err(|denial| context.explain(denial))?;
    let topics = context.broker.controller.purge_topic(&request.name, request.is_deleted).await?;
    context.audit("topic purged", &request.name);
    propagation::await_all_brokers(&context.broker).await;
    Ok(PurgeTopicResponse { topics: topics as i32, ..Default::default() })
}
